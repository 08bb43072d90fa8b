package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
	"golang.org/x/sync/errgroup"
)

// quietInterval is the time between two records of the quiet producer.
const quietInterval = 10 * time.Millisecond

// noisyLimit is the time after which a load and its preparation have failed.
const noisyLimit = 15 * time.Minute

// noisy prepares a load and prints a line. After a line on its input, it runs that load beside a
// quiet producer and consumer, and reports the latency from the one to the other.
func noisy(ctx context.Context, l *load) (*report, error) {
	if len(l.program) != 1 || noises[l.program[0]] == nil {
		return nil, fmt.Errorf("no load %q", l.program)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), noisyLimit)
	defer cancel()
	if err := retry(ctx, func() error { _, err := create(ctx, l); return err }); err != nil {
		return nil, err
	}
	// Later versions of OffsetCommit need topic ids.
	admin, err := l.client(kgo.MaxVersions(kversion.V3_7_0()), kgo.RequestTimeoutOverhead(2*time.Minute))
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	n := &neighbour{load: *l, admin: admin}
	n.topic = "noise"
	disturb, err := noises[l.program[0]](n, ctx)
	if err != nil {
		return nil, err
	}
	fmt.Println("prepared")
	if _, err := bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
		return nil, err
	}
	return l.quietBeside(ctx, disturb)
}

// quietBeside passes records at a fixed rate until disturb returns. It fails if one is repeated or
// missing.
func (l *load) quietBeside(ctx context.Context, disturb func() error) (*report, error) {
	consumer, err := l.tail()
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	producer, err := l.producer()
	if err != nil {
		return nil, err
	}
	defer producer.Close()
	if err := l.settle(ctx, producer, consumer); err != nil {
		return nil, err
	}

	tasks, ctx := errgroup.WithContext(ctx)
	started, histogram, ended := time.Now(), newHistogram(), make(chan struct{})
	var sent int64
	tasks.Go(func() error {
		defer close(ended)
		return disturb()
	})
	tasks.Go(func() error {
		for ; ; sent++ {
			due := time.Duration(sent) * quietInterval
			select {
			case <-time.After(due - time.Since(started)):
				stamp := binary.BigEndian.AppendUint64(nil, uint64(due))
				producer.Produce(ctx, &kgo.Record{Topic: l.topic, Partition: int32(sent % int64(l.partitions)), Value: stamp}, nil)
			case <-ended:
				// A record without a value ends each partition.
				for partition := range l.partitions {
					producer.Produce(ctx, &kgo.Record{Topic: l.topic, Partition: int32(partition)}, nil)
				}
				return producer.Flush(ctx)
			}
		}
	})
	tasks.Go(func() error {
		for open := l.partitions; open > 0; {
			fetches := consumer.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return err
			}
			for _, one := range fetches.Records() {
				if one.Value == nil {
					open--
				} else if err := record(histogram, time.Since(started)-time.Duration(binary.BigEndian.Uint64(one.Value))); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err := tasks.Wait(); err != nil {
		return nil, err
	}
	if histogram.TotalCount() != sent {
		return nil, fmt.Errorf("the quiet consumer got %d of %d records", histogram.TotalCount(), sent)
	}
	return &report{Records: sent, Seconds: time.Since(started).Seconds(), LatencyMicro: spreadOf(histogram)}, nil
}
