package main

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

const (
	// progressPoll is how often the generator looks at its own counters.
	progressPoll   = time.Millisecond
	commitInterval = time.Second
)

// consumer reads the topic in the background.
type consumer interface {
	// run reads until the context ends.
	run(context.Context) error
	// count is the number of distinct records that it has read.
	count() int64
	// finish commits or acknowledges what is left.
	finish(context.Context) error
}

// skimmer reads every partition with the Java consumer's fetch sizes, and checks only the offsets of batches.
type skimmer struct {
	*load
	sources map[*leader]*connection
	next    []atomic.Int64
	read    atomic.Int64
	// member is the only member of the skimmer's group, if it has one.
	member *kgo.Client
}

func (l *load) connectSkimmer(ctx context.Context, leaders []*leader, from offsets) (*skimmer, error) {
	s := &skimmer{load: l, sources: map[*leader]*connection{}, next: make([]atomic.Int64, l.partitions)}
	for partition, offset := range from {
		s.next[partition].Store(offset)
	}
	for _, one := range leaders {
		source, err := l.dial(ctx, one.address)
		if err != nil {
			return nil, err
		}
		source.response = slices.Grow(source.response, (len(one.partitions)+1)*partitionFetchBytes)
		s.sources[one] = source
	}
	return s, nil
}

// join leaves membership, heartbeats and commits to a client that fetches nothing itself.
func (s *skimmer) join(ctx context.Context, group string) (err error) {
	assigned, signal := context.WithCancel(ctx)
	defer signal()
	s.member, err = s.client(kgo.ConsumerGroup(group), kgo.DisableAutoCommit(),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { signal() }))
	if err != nil {
		return err
	}
	s.member.PauseFetchTopics(s.topic)
	s.member.AddConsumeTopics(s.topic)
	<-assigned.Done()
	return ctx.Err()
}

func (s *skimmer) count() int64 { return s.read.Load() }

func (s *skimmer) run(ctx context.Context) error {
	tasks, ctx := errgroup.WithContext(ctx)
	for one, source := range s.sources {
		context.AfterFunc(ctx, func() { source.Close() })
		tasks.Go(func() error {
			for turn := 0; ; turn++ {
				// The first partition of a request is served first: turn, so that all advance.
				at := turn % len(one.partitions)
				if err := s.fetch(source, slices.Concat(one.partitions[at:], one.partitions[:at])); err != nil {
					return err
				}
			}
		})
	}
	tasks.Go(func() error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(commitInterval):
			}
			if err := s.finish(ctx); err != nil {
				return err
			}
		}
	})
	return tasks.Wait()
}

func (s *skimmer) fetch(source *connection, partitions []int32) error {
	request := s.fetchRequest(partitions, func(partition int32) int64 { return s.next[partition].Load() })
	request.Version = fetchVersionMax
	var response kmsg.FetchResponse
	if err := source.call(request, &response); err != nil {
		return err
	}
	for _, topic := range response.Topics {
		for _, partition := range topic.Partitions {
			position := &s.next[partition.Partition]
			next, records, err := skimPartition(partition, position.Load())
			if err != nil {
				return err
			}
			position.Store(next)
			s.read.Add(records)
		}
	}
	return kerr.ErrorForCode(response.ErrorCode)
}

func (s *skimmer) finish(ctx context.Context) (failed error) {
	if s.member == nil {
		return nil
	}
	positions := map[int32]kgo.EpochOffset{}
	for partition := range s.next {
		positions[int32(partition)] = kgo.EpochOffset{Epoch: -1, Offset: s.next[partition].Load()}
	}
	s.member.CommitOffsetsSync(ctx, map[string]map[int32]kgo.EpochOffset{s.topic: positions},
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, response *kmsg.OffsetCommitResponse, err error) {
			if failed = err; err == nil {
				failed = kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
			}
		})
	return failed
}

// consume starts a consumer; its failure cancels the context.
func consume(ctx context.Context, fail context.CancelCauseFunc, one consumer) {
	go func() { fail(one.run(ctx)) }()
}

// awaitCount waits until a consumer has read at least so many records.
func awaitCount(ctx context.Context, one consumer, records int64) error {
	for one.count() < records {
		if ctx.Err() != nil {
			return fmt.Errorf("read %d of %d records: %w", one.count(), records, context.Cause(ctx))
		}
		time.Sleep(progressPoll)
	}
	return nil
}

// readBack checks that exactly so many records follow these offsets.
func (l *load) readBack(ctx context.Context, leaders []*leader, from offsets, records int64) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	reader, err := l.connectSkimmer(ctx, leaders, from)
	if err != nil {
		return err
	}
	consume(ctx, fail, reader)
	if err := awaitCount(ctx, reader, records); err != nil {
		return err
	}
	return l.verify(leaders, from.sum(), records, reader)
}

// verify compares what was written after the first records with what is stored and what was read.
func (l *load) verify(leaders []*leader, skipped, written int64, one consumer) error {
	ends, err := l.ends(leaders)
	if err != nil {
		return err
	}
	if stored := ends.sum() - skipped; stored != written || one.count() != written {
		return fmt.Errorf("%d records were written, %d are stored and %d were read", written, stored, one.count())
	}
	return nil
}
