package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// neighbour is the application that disturbs the quiet one.
type neighbour struct {
	load
	admin *kgo.Client
}

// noises prepare a load, and return the function that runs it.
var noises = map[string]func(*neighbour, context.Context) (func() error, error){
	"gzip":           (*neighbour).recompression,
	"joins":          (*neighbour).joins,
	"metadata":       (*neighbour).metadataStorm,
	"replay":         (*neighbour).replay,
	"slow-consumers": (*neighbour).slowConsumers,
	"producers":      (*neighbour).shortLivedProducers,
	"requests":       (*neighbour).requestBursts,
	"wide-topic":     (*neighbour).wideTopic,
}

func (n *neighbour) scaled(count int) int { return max(1, count*n.percent/100) }

// inParallel calls act with each number below count, on up to width goroutines.
func inParallel(count, width int, act func(int) error) error {
	var tasks errgroup.Group
	tasks.SetLimit(width)
	for number := range count {
		tasks.Go(func() error { return act(number) })
	}
	return tasks.Wait()
}

// createOwn creates the neighbour's topic, and returns its leaders.
func (n *neighbour) createOwn(ctx context.Context, partitions int) ([]*leader, error) {
	n.partitions = partitions
	if _, err := create(ctx, &n.load); err != nil {
		return nil, err
	}
	leaders, _, err := n.leaders(ctx, n.admin)
	return leaders, err
}

// wideTopic creates a topic with very many partitions, and deletes it once they have leaders.
func (n *neighbour) wideTopic(ctx context.Context) (func() error, error) {
	return func() error {
		if _, err := n.createOwn(ctx, n.scaled(10_000)); err != nil {
			return err
		}
		_, err := remove(ctx, &n.load)
		// The nodes remove the replicas after the response.
		time.Sleep(5 * time.Second)
		return err
	}, nil
}

// unparsedMetadata only notes a response's size. Parsing a thousand of them would take the broker's cores.
type unparsedMetadata struct {
	kmsg.MetadataResponse
	bytes int
}

func (u *unparsedMetadata) ReadFrom(body []byte) error {
	u.bytes = len(body)
	return nil
}

// metadataStorm lets all clients of one node ask for all topics at the same moment.
func (n *neighbour) metadataStorm(ctx context.Context) (func() error, error) {
	const partitionBytesMin = 20
	leaders, err := n.createOwn(ctx, n.scaled(3_000))
	if err != nil {
		return nil, err
	}
	clients := make([]*connection, n.scaled(1_000))
	ask := func(number int) error {
		var response unparsedMetadata
		err := clients[number].call(&kmsg.MetadataRequest{Version: 12}, &response)
		if err == nil && response.bytes < partitionBytesMin*n.partitions {
			err = fmt.Errorf("metadata of %d bytes for %d partitions", response.bytes, n.partitions)
		}
		return err
	}
	connect := func(number int) (err error) {
		if clients[number], err = n.dial(ctx, leaders[0].address); err != nil {
			return err
		}
		return clients[number].call(&kmsg.ApiVersionsRequest{}, &kmsg.ApiVersionsResponse{})
	}
	return func() error {
		// The quiet producer has records in flight when the requests arrive.
		time.Sleep(10 * quietInterval)
		return inParallel(len(clients), len(clients), ask)
	}, inParallel(len(clients), 16, connect)
}

// createMany creates topics of one partition, whose names begin with the prefix.
func (n *neighbour) createMany(ctx context.Context, prefix string, count int) ([]string, error) {
	names := numbered(prefix, count)
	for some := range slices.Chunk(names, 2_000) {
		request := kmsg.CreateTopicsRequest{TimeoutMillis: 120_000}
		for _, name := range some {
			request.Topics = append(request.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: int16(n.replicas)})
		}
		response, err := request.RequestWith(ctx, n.admin)
		if err != nil {
			return nil, err
		}
		for _, topic := range response.Topics {
			if err := kerr.ErrorForCode(topic.ErrorCode); err != nil {
				return nil, err
			}
		}
	}
	return names, nil
}

func numbered(prefix string, count int) []string {
	names := make([]string, count)
	for number := range names {
		names[number] = fmt.Sprintf("%s.%05d", prefix, number)
	}
	return names
}

// write produces records of 2 kB without idempotence, so that a retry shows as a duplicate.
func (n *neighbour) write(ctx context.Context, count int) error {
	plain := n.load
	plain.idempotent, plain.batch = false, 1_000_000
	producer, err := plain.producer()
	if err != nil {
		return err
	}
	defer producer.Close()
	values, records := payloads(512, 2_000), make([]*kgo.Record, count)
	for at := range records {
		records[at] = &kgo.Record{Topic: n.topic, Partition: int32(at % n.partitions), Value: values[at%len(values)]}
	}
	return producer.ProduceSync(ctx, records...).FirstErr()
}

func (n *neighbour) recompression(ctx context.Context) (func() error, error) {
	const producers = 4
	if _, err := n.createOwn(ctx, 1); err != nil {
		return nil, err
	}
	return func() error {
		each := n.scaled(10_000)
		if err := inParallel(producers, producers, func(int) error { return n.write(ctx, each) }); err != nil {
			return err
		}
		_, ends, err := n.leaders(ctx, n.admin)
		if err == nil && ends.sum() != int64(producers*each) {
			err = fmt.Errorf("%d records were stored for %d", ends.sum(), producers*each)
		}
		return err
	}, alter(ctx, n.admin, kmsg.ConfigResourceTypeTopic, n.topic, map[string]string{"compression.type": "gzip"})
}

func (n *neighbour) dialCoordinator(ctx context.Context, group string) (socket *connection, err error) {
	err = retry(ctx, func() error {
		found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: group}).RequestWith(ctx, n.admin)
		if err == nil {
			err = kerr.ErrorForCode(found.ErrorCode)
		}
		if err == nil {
			socket, err = n.dial(ctx, fmt.Sprintf("%s:%d", found.Host, found.Port))
		}
		return err
	})
	return socket, err
}

// joins starts the members within five seconds, and ends when each has its share of the topics.
func (n *neighbour) joins(ctx context.Context) (func() error, error) {
	members, topics := n.scaled(200), n.scaled(500)
	var served atomic.Int64
	member := func(number int) error {
		time.Sleep(5 * time.Second * time.Duration(number) / time.Duration(members))
		socket, err := n.dialCoordinator(ctx, "noise")
		if err != nil {
			return err
		}
		if err := socket.call(&kmsg.MetadataRequest{Version: 9}, new(kmsg.MetadataResponse)); err != nil {
			return err
		}
		// A member that owns nothing has nothing to revoke.
		request := kmsg.ConsumerGroupHeartbeatRequest{
			Version: 1, Group: "noise", MemberID: fmt.Sprint(number), RebalanceTimeoutMillis: 60_000,
			SubscribedTopicRegex: kmsg.StringPtr("many.*"), Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		}
		for isServed := false; served.Load() < int64(members); {
			var response kmsg.ConsumerGroupHeartbeatResponse
			if err := socket.call(&request, &response); err != nil {
				return err
			}
			if response.ErrorCode == kerr.NotCoordinator.Code {
				socket.Close()
				if socket, err = n.dialCoordinator(ctx, request.Group); err != nil {
					return err
				}
			}
			request.MemberEpoch = response.MemberEpoch
			if own := response.Assignment; !isServed && own != nil && len(own.Topics) > 0 && len(own.Topics) <= topics/members+1 {
				isServed = true
				served.Add(1)
			}
			time.Sleep(time.Duration(max(100, response.HeartbeatIntervalMillis)) * time.Millisecond)
		}
		return nil
	}
	// The first lookup creates the coordinators' topic.
	if _, err := n.dialCoordinator(ctx, "noise"); err != nil {
		return nil, err
	}
	_, err := n.createMany(ctx, "many", topics)
	return func() error { return inParallel(members, members, member) }, err
}

func (n *neighbour) replay(ctx context.Context) (func() error, error) {
	leaders, err := n.createOwn(ctx, n.scaled(100))
	if err != nil {
		return nil, err
	}
	records := 1_000 * n.partitions
	return func() error {
		return n.readBack(ctx, leaders, make(offsets, n.partitions), int64(records))
	}, n.write(ctx, records)
}

func (n *neighbour) slowConsumers(ctx context.Context) (func() error, error) {
	leaders, err := n.createOwn(ctx, n.scaled(500))
	if err != nil {
		return nil, err
	}
	fetch := func(number int) error {
		one := leaders[number%len(leaders)]
		consumer, err := n.dial(ctx, one.address)
		if err != nil {
			return err
		}
		defer consumer.Close()
		request := n.fetchRequest(one.partitions, func(int32) int64 { return 0 })
		request.Version = 11
		_, err = consumer.Write(formatter.AppendRequest(nil, request, 0))
		time.Sleep(time.Duration(n.seconds * float64(time.Second)))
		return err
	}
	connections := n.scaled(600) * len(leaders)
	return func() error { return inParallel(connections, connections, fetch) }, n.write(ctx, 12*n.partitions)
}

func (n *neighbour) shortLivedProducers(ctx context.Context) (func() error, error) {
	leaders, err := n.createOwn(ctx, 24)
	return func() error { return n.writeWithNewIDs(ctx, leaders) }, err
}

// writeWithNewIDs writes one record to each partition with each of 50,000 producer ids. A broker may
// refuse some of them for lack of memory.
func (n *neighbour) writeWithNewIDs(ctx context.Context, leaders []*leader) error {
	const connections = 20
	const checksumAt, attributesAt, producerAt, countAt = 17, 21, 43, 57
	plain, err := n.encodeBatch([][]byte{{1}})
	if err != nil {
		return err
	}
	return inParallel(connections, connections, func(int) (err error) {
		sockets, batch := make([]*connection, len(leaders)), slices.Clone(plain)
		for at, one := range leaders {
			if sockets[at], err = n.dial(ctx, one.address); err != nil {
				return err
			}
		}
		for range n.scaled(50_000 / connections) {
			var id kmsg.InitProducerIDResponse
			if err := retry(ctx, func() error {
				if err := sockets[0].call(&kmsg.InitProducerIDRequest{Version: 1}, &id); err != nil {
					return err
				}
				return kerr.ErrorForCode(id.ErrorCode)
			}); err != nil {
				return err
			}
			clear(batch[producerAt:countAt])
			binary.BigEndian.PutUint64(batch[producerAt:], uint64(id.ProducerID))
			binary.BigEndian.PutUint32(batch[checksumAt:], crc32.Checksum(batch[attributesAt:], castagnoli))
			for at, one := range leaders {
				topic := kmsg.ProduceRequestTopic{Topic: n.topic}
				for _, partition := range one.partitions {
					topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: partition, Records: batch})
				}
				request := &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{topic}}
				if err := sockets[at].call(request, new(kmsg.ProduceResponse)); err != nil {
					return err
				}
			}
		}
		return nil
	})
}
