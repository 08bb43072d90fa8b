package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"syscall"
	"time"
)

// window runs the measured part of a command, so that connecting and verifying are not charged to the broker. It prints an empty
// line, waits for a line, does the work, prints the report and waits for another line. The end of the input counts as a line.
func (l *load) window(work func() (records int64, err error)) (*report, error) {
	input := bufio.NewScanner(os.Stdin)
	fmt.Println()
	input.Scan()
	started, cpu := time.Now(), cpuSeconds()
	records, err := work()
	if err != nil {
		return nil, err
	}
	done := &report{
		Records: records, Bytes: records * int64(l.size),
		Seconds: time.Since(started).Seconds(), CPUSeconds: cpuSeconds() - cpu,
	}
	if l.latencies != nil {
		done.LatencyMicro = spreadOf(l.latencies.histogram)
	}
	if err := json.NewEncoder(os.Stdout).Encode(done); err != nil {
		return nil, err
	}
	input.Scan()
	return done, nil
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	// This fails only for invalid arguments.
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}
