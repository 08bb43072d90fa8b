package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// burstConnections is the number of connections that send each request at once.
const burstConnections = 10

// requestBursts fills the cluster. It then sends each request whose cost grows with that to one node.
func (n *neighbour) requestBursts(ctx context.Context) (func() error, error) {
	leaders, err := n.createOwn(ctx, 1)
	if err != nil {
		return nil, err
	}
	topics, err := n.createMany(ctx, "many", n.scaled(10_000))
	if err != nil {
		return nil, err
	}
	groups := numbered("group", n.scaled(50_000))
	if err := n.commitOffsets(ctx, groups, topics); err != nil {
		return nil, err
	}
	if err := n.writeWithNewIDs(ctx, leaders); err != nil {
		return nil, err
	}
	batch, err := n.encodeBatch([][]byte{{1}})
	if err != nil {
		return nil, err
	}
	return func() error {
		for _, request := range n.growingRequests(topics, groups, batch) {
			if err := inParallel(burstConnections, burstConnections, func(int) error {
				socket, err := n.dial(ctx, leaders[0].address)
				if err != nil {
					return err
				}
				defer socket.Close()
				return socket.call(request, request.ResponseKind())
			}); err != nil {
				return fmt.Errorf("%s: %w", kmsg.NameForKey(request.Key()), err)
			}
		}
		return nil
	}, n.grantEach(ctx, groups)
}

func (n *neighbour) commitOffsets(ctx context.Context, groups, topics []string) error {
	return inParallel(len(groups), 100, func(at int) error {
		request := kmsg.NewPtrOffsetCommitRequest()
		request.Group = groups[at]
		partitions := []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}
		request.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topics[at%len(topics)], Partitions: partitions}}
		return retry(ctx, func() error {
			response, err := request.RequestWith(ctx, n.admin)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
		})
	})
}

// grantEach creates an ACL for each group.
func (n *neighbour) grantEach(ctx context.Context, groups []string) error {
	for some := range slices.Chunk(groups, 10_000) {
		var request kmsg.CreateACLsRequest
		for _, group := range some {
			request.Creations = append(request.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: kmsg.ACLResourceTypeGroup, ResourceName: group, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
				Principal: "User:ANONYMOUS", Host: "*", Operation: kmsg.ACLOperationAll, PermissionType: kmsg.ACLPermissionTypeAllow,
			})
		}
		response, err := request.RequestWith(ctx, n.admin)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(response.Results[0].ErrorCode); err != nil {
			return err
		}
	}
	return nil
}

func (n *neighbour) growingRequests(topics, groups []string, batch []byte) []kmsg.Request {
	produce := &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: 60_000}
	fetch := &kmsg.FetchRequest{Version: 6, ReplicaID: -1, MaxBytes: fetchBytes}
	byTime := &kmsg.ListOffsetsRequest{Version: 3, ReplicaID: -1}
	commit := &kmsg.OffsetCommitRequest{Version: 5, Group: groups[0], Generation: -1}
	configs := &kmsg.DescribeConfigsRequest{Version: 4}
	epochs := &kmsg.OffsetForLeaderEpochRequest{Version: 3, ReplicaID: -1}
	trim := &kmsg.DeleteRecordsRequest{Version: 1, TimeoutMillis: 60_000}
	retain := &kmsg.IncrementalAlterConfigsRequest{}
	forget := &kmsg.OffsetDeleteRequest{Group: groups[0]}
	for _, name := range topics {
		epochs.Topics = append(epochs.Topics, kmsg.OffsetForLeaderEpochRequestTopic{Topic: name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}}})
		trim.Topics = append(trim.Topics, kmsg.DeleteRecordsRequestTopic{Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}})
		retain.Resources = append(retain.Resources, kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.bytes", Value: kmsg.StringPtr("1000000000")}},
		})
		forget.Topics = append(forget.Topics, kmsg.OffsetDeleteRequestTopic{Topic: name, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}})
		produce.Topics = append(produce.Topics, kmsg.ProduceRequestTopic{Topic: name, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}})
		fetch.Topics = append(fetch.Topics, kmsg.FetchRequestTopic{Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: partitionFetchBytes}}})
		byTime.Topics = append(byTime.Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: 1}}})
		commit.Topics = append(commit.Topics, kmsg.OffsetCommitRequestTopic{Topic: name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}})
		configs.Resources = append(configs.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
	}
	committed := &kmsg.OffsetFetchRequest{Version: 8}
	for _, name := range groups {
		committed.Groups = append(committed.Groups, kmsg.OffsetFetchRequestGroup{Group: name})
	}
	revoke := &kmsg.DeleteACLsRequest{Version: 2}
	for _, name := range groups[:len(groups)/50] {
		revoke.Filters = append(revoke.Filters, kmsg.DeleteACLsRequestFilter{
			ResourceType: kmsg.ACLResourceTypeGroup, ResourceName: &name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
		})
	}
	return []kmsg.Request{
		&kmsg.MetadataRequest{Version: 9},
		produce, fetch, byTime, commit, committed, configs, epochs, trim, retain, forget,
		&kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: int32(len(topics))},
		&kmsg.ConsumerGroupDescribeRequest{Groups: groups},
		&kmsg.DescribeLogDirsRequest{Version: 2},
		&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: n.topic, Partitions: []int32{0}}}},
		&kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: groups},
		&kmsg.ListGroupsRequest{Version: 4},
		&kmsg.DescribeGroupsRequest{Version: 5, Groups: groups},
		&kmsg.DescribeACLsRequest{
			Version: 2, ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
		},
		&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker,
			Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "log.retention.ms", Value: kmsg.StringPtr("86400000")}},
		}}},
		revoke,
		&kmsg.DeleteTopicsRequest{Version: 4, TimeoutMillis: 60_000, TopicNames: topics},
		&kmsg.DeleteGroupsRequest{Version: 2, Groups: groups},
		&kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{
			{Topic: "wide", NumPartitions: int32(n.scaled(1_000)), ReplicationFactor: int16(n.replicas)},
		}},
	}
}
