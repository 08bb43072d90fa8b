package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// session is what a workload has connected.
type session struct {
	*load
	admin   *kgo.Client
	leaders []*leader
	// start is where the topic ended before this command.
	start   offsets
	writers *writers
}

func (l *load) open(ctx context.Context) (s *session, err error) {
	s = &session{load: l}
	if s.admin, err = l.client(); err != nil {
		return nil, err
	}
	if l.secure != "" {
		if err := l.grant(ctx, s.admin); err != nil {
			return nil, err
		}
	}
	if l.quota > 0 {
		if err := l.limitUser(ctx, s.admin); err != nil {
			return nil, err
		}
	}
	if s.leaders, s.start, err = l.leaders(ctx, s.admin); err != nil {
		return nil, err
	}
	s.writers, err = l.connectWriters(ctx, s.admin, s.leaders)
	return s, err
}

// grant lets the user read and write the topic.
func (l *load) grant(ctx context.Context, admin *kgo.Client) error {
	request := kmsg.NewPtrCreateACLsRequest()
	for _, operation := range []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationWrite} {
		request.Creations = append(request.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: l.topic, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:" + l.user, Host: "*", Operation: operation, PermissionType: kmsg.ACLPermissionTypeAllow,
		})
	}
	response, err := request.RequestWith(ctx, admin)
	if err != nil {
		return err
	}
	return errors.Join(kerr.ErrorForCode(response.Results[0].ErrorCode), kerr.ErrorForCode(response.Results[1].ErrorCode))
}

// limitUser gives the user a quota for its writes.
func (l *load) limitUser(ctx context.Context, admin *kgo.Client) error {
	request := kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &l.user}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: l.quota}},
	}}}
	response, err := request.RequestWith(ctx, admin)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Entries[0].ErrorCode)
}

// fill writes prebuilt batches and reads nothing, so that the broker's caches stay as the writes left them.
func fill(ctx context.Context, l *load) (*report, error) {
	s, err := l.open(ctx)
	if err != nil {
		return nil, err
	}
	err = s.writers.run()
	return &report{Records: s.writers.acknowledged.Load()}, err
}

// stream writes prebuilt batches to a new topic until its groups have read them all. Without groups, they are read afterwards.
func stream(ctx context.Context, l *load) (*report, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s, err := l.open(ctx)
	if err != nil {
		return nil, err
	}
	groups, err := s.startGroups(ctx, fail)
	if err != nil {
		return nil, err
	}
	written := &s.writers.acknowledged
	primed := written.Load()
	done, err := l.window(func() (int64, error) {
		err := s.writers.run()
		for _, group := range groups {
			err = errors.Join(err, awaitCount(ctx, group, written.Load()))
		}
		return written.Load() - primed, err
	})
	if err != nil {
		return nil, err
	}
	if len(groups) == 0 {
		return done, l.readBack(ctx, s.leaders, s.start, written.Load())
	}
	for _, group := range groups {
		err = errors.Join(err, group.finish(ctx), l.verify(s.leaders, s.start.sum(), written.Load(), group))
	}
	return done, err
}

func (s *session) startGroups(ctx context.Context, fail context.CancelCauseFunc) (groups []consumer, err error) {
	for i := range s.groups {
		group, err := s.connectSkimmer(ctx, s.leaders, s.start)
		if err != nil {
			return nil, err
		}
		if err := group.join(ctx, fmt.Sprintf("%s-%d", s.topic, i)); err != nil {
			return nil, err
		}
		consume(ctx, fail, group)
		groups = append(groups, group)
	}
	if s.isSplit {
		consumers, err := s.connectSkimmer(ctx, onePerPartition(s.leaders), s.start)
		if err != nil {
			return nil, err
		}
		consume(ctx, fail, consumers)
		groups = append(groups, consumers)
	}
	if s.sharers == 0 {
		return groups, nil
	}
	group, err := s.connectShareGroup(ctx, s.admin)
	if err != nil {
		return nil, err
	}
	consume(ctx, fail, group)
	return append(groups, group), group.prime(ctx, s.writers)
}

// onePerPartition repeats each leader for each of its partitions, so that a skimmer has a connection for each.
func onePerPartition(leaders []*leader) (split []*leader) {
	for _, one := range leaders {
		for _, partition := range one.partitions {
			split = append(split, &leader{address: one.address, partitions: []int32{partition}})
		}
	}
	return split
}

// catchUp reads as many records as the topic has, from its start, while the connections write more.
func catchUp(ctx context.Context, l *load) (*report, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s, err := l.open(ctx)
	if err != nil {
		return nil, err
	}
	reader, err := l.connectSkimmer(ctx, s.leaders, nil)
	if err != nil {
		return nil, err
	}
	wrote := make(chan error, 1)
	done, err := l.window(func() (int64, error) {
		go func() { wrote <- s.writers.run() }()
		consume(ctx, fail, reader)
		err := awaitCount(ctx, reader, s.start.sum())
		s.writers.stopped.Store(true)
		return reader.count(), err
	})
	if err := errors.Join(err, <-wrote); err != nil {
		return nil, err
	}
	written := s.start.sum() + s.writers.acknowledged.Load()
	return done, errors.Join(awaitCount(ctx, reader, written), l.verify(s.leaders, 0, written, reader))
}

// mirrored waits until a mirror topic has as many records as its source, and then reads those that arrived.
func mirrored(ctx context.Context, l *load) (*report, error) {
	s, err := l.open(ctx)
	if err != nil {
		return nil, err
	}
	done, err := l.window(func() (int64, error) {
		return l.records - s.start.sum(), retry(ctx, func() error {
			ends, err := l.ends(s.leaders)
			if err == nil && ends.sum() < l.records {
				return fmt.Errorf("%d of %d records are mirrored", ends.sum(), l.records)
			}
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return done, l.readBack(ctx, s.leaders, s.start, done.Records)
}
