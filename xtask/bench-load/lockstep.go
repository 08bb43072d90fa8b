package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
)

// lockstep sends a fixed number of requests on each connection, and waits for their responses before it sends more. So a broker
// gets the same work however fast it runs. With --tail, it also waits until one consumer of all partitions has the records.
func lockstep(ctx context.Context, l *load) (*report, error) {
	s, err := l.open(ctx)
	if err != nil {
		return nil, err
	}
	steps := stepper{writers: s.writers}
	if l.isTailed {
		starts := make(map[int32]kgo.Offset)
		for partition, offset := range s.start {
			starts[int32(partition)] = kgo.NewOffset().At(offset)
		}
		if steps.consumer, err = l.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{l.topic: starts})); err != nil {
			return nil, err
		}
		defer steps.consumer.Close()
	}

	// A producer's first write to a partition has its own cost, and so has a consumer's first fetch.
	spread := l.spread
	l.spread = l.partitions
	if err := steps.step(ctx); err != nil {
		return nil, err
	}
	l.spread = spread

	written := &s.writers.acknowledged
	primed := written.Load()
	done, err := l.window(func() (records int64, err error) {
		for ; err == nil && records < l.records; records = written.Load() - primed {
			err = steps.step(ctx)
		}
		return records, err
	})
	if err != nil {
		return nil, err
	}
	ends, err := l.ends(s.leaders)
	if stored := ends.sum() - s.start.sum(); err == nil && stored != written.Load() {
		err = fmt.Errorf("%d records were acknowledged, and %d are stored", written.Load(), stored)
	}
	return done, err
}

type stepper struct {
	*writers
	consumer *kgo.Client
	consumed int64
}

func (s *stepper) step(ctx context.Context) error {
	for _, phase := range []func(*writer) error{s.send, s.receive} {
		for _, one := range s.all {
			for range s.inflight {
				if err := phase(one); err != nil {
					return err
				}
			}
		}
	}
	for s.consumer != nil && s.consumed < s.acknowledged.Load() {
		fetches := s.consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		s.consumed += int64(fetches.NumRecords())
	}
	return nil
}
