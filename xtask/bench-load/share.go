package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"
)

const (
	groupResource = 32
	primeInterval = 100 * time.Millisecond
)

// shareGroup is a share group whose members accept every record.
type shareGroup struct {
	members []*kgo.Client
	// served says of each member whether it has received a record.
	served   []bool
	lock     sync.Mutex
	seen     [][]bool
	distinct atomic.Int64
	rejected atomic.Pointer[error]
}

func (l *load) connectShareGroup(ctx context.Context, admin *kgo.Client) (*shareGroup, error) {
	if err := alter(ctx, admin, groupResource, l.topic, map[string]string{"share.auto.offset.reset": "earliest"}); err != nil {
		return nil, err
	}
	g := &shareGroup{served: make([]bool, l.sharers), seen: make([][]bool, l.partitions)}
	acknowledged := kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
		if err := results.Error(); err != nil {
			g.rejected.Store(&err)
		}
	})
	for range l.sharers {
		member, err := l.client(kgo.ShareGroup(l.topic), kgo.ConsumeTopics(l.topic), kgo.FetchMaxWait(fetchWait), acknowledged)
		if err != nil {
			return nil, err
		}
		g.members = append(g.members, member)
	}
	return g, nil
}

// prime writes a few batches until every member has its assignment and all of them are read.
func (g *shareGroup) prime(ctx context.Context, w *writers) error {
	for ctx.Err() == nil && !g.allServed() {
		if err := errors.Join(w.send(w.all[0]), w.receive(w.all[0])); err != nil {
			return err
		}
		time.Sleep(primeInterval)
	}
	return awaitCount(ctx, g, w.acknowledged.Load())
}

func (g *shareGroup) allServed() bool {
	g.lock.Lock()
	defer g.lock.Unlock()
	return !slices.Contains(g.served, false)
}

func (g *shareGroup) count() int64 { return g.distinct.Load() }

func (g *shareGroup) run(ctx context.Context) error {
	tasks, ctx := errgroup.WithContext(ctx)
	for index, member := range g.members {
		tasks.Go(func() error {
			for {
				fetches := member.PollFetches(ctx)
				if err := fetches.Err(); err != nil {
					return err
				}
				member.MarkAcks(kgo.AckAccept)
				g.note(index, fetches)
			}
		})
	}
	return tasks.Wait()
}

func (g *shareGroup) note(member int, fetches kgo.Fetches) {
	g.lock.Lock()
	defer g.lock.Unlock()
	fetches.EachRecord(func(record *kgo.Record) {
		g.served[member] = true
		seen := &g.seen[record.Partition]
		for int64(len(*seen)) <= record.Offset {
			*seen = append(*seen, false)
		}
		if !(*seen)[record.Offset] {
			(*seen)[record.Offset] = true
			g.distinct.Add(1)
		}
	})
}

// finish is not timed: an acknowledgement waits behind the member's last, empty fetch.
func (g *shareGroup) finish(ctx context.Context) error {
	for _, member := range g.members {
		if err := member.FlushAcks(ctx); err != nil {
			return err
		}
	}
	if err := g.rejected.Load(); err != nil {
		return *err
	}
	return nil
}
