package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// leader is a broker with the partitions of the topic that it leads.
type leader struct {
	address    string
	partitions []int32
	// control asks for end offsets.
	control *connection
}

// offsets has one offset for each partition.
type offsets []int64

func (o offsets) sum() (total int64) {
	for _, offset := range o {
		total += offset
	}
	return total
}

// retry repeats an attempt until it succeeds or the time is up.
func retry(ctx context.Context, attempt func() error) error {
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		case <-time.After(leaderPoll):
		}
	}
}

// leaders waits until every partition is served, and returns the leaders and the end offsets.
func (l *load) leaders(ctx context.Context, client *kgo.Client) (all []*leader, ends offsets, err error) {
	err = retry(ctx, func() error {
		if all, err = l.lookUpLeaders(ctx, client); err != nil {
			return err
		}
		for _, one := range all {
			if one.control, err = l.dial(ctx, one.address); err != nil {
				return err
			}
		}
		if ends, err = l.ends(all); err != nil {
			for _, one := range all {
				one.control.Close()
			}
		}
		return err
	})
	return all, ends, err
}

func (l *load) lookUpLeaders(ctx context.Context, client *kgo.Client) ([]*leader, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &l.topic}}
	response, err := request.RequestWith(ctx, client.SeedBrokers()[0])
	if err != nil {
		return nil, err
	}
	brokers := map[int32]*leader{}
	for _, broker := range response.Brokers {
		brokers[broker.NodeID] = &leader{address: net.JoinHostPort(broker.Host, strconv.Itoa(int(broker.Port)))}
	}
	led := 0
	for _, partition := range response.Topics[0].Partitions {
		if one, ok := brokers[partition.Leader]; ok {
			one.partitions = append(one.partitions, partition.Partition)
			led++
		}
	}
	if led != l.partitions {
		return nil, fmt.Errorf("%d of %d partitions of %s have a leader", led, l.partitions, l.topic)
	}
	isIdle := func(one *leader) bool { return len(one.partitions) == 0 }
	return slices.DeleteFunc(slices.Collect(maps.Values(brokers)), isIdle), nil
}

// ends asks the leaders for their high watermarks.
func (l *load) ends(leaders []*leader) (offsets, error) {
	ends := make(offsets, l.partitions)
	for _, one := range leaders {
		topic := kmsg.ListOffsetsRequestTopic{Topic: l.topic}
		for _, index := range one.partitions {
			partition := kmsg.ListOffsetsRequestTopicPartition{Partition: index, CurrentLeaderEpoch: -1, Timestamp: -1}
			topic.Partitions = append(topic.Partitions, partition)
		}
		request := kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{topic}}
		var response kmsg.ListOffsetsResponse
		if err := one.control.call(&request, &response); err != nil {
			return nil, err
		}
		for _, partition := range response.Topics[0].Partitions {
			if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
				return nil, fmt.Errorf("end of partition %d: %w", partition.Partition, err)
			}
			ends[partition.Partition] = partition.Offset
		}
	}
	return ends, nil
}
