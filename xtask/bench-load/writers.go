package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// Parts of a batch's head that a producer fills in.
const (
	checksumAt   = 17
	attributesAt = 21
	producerAt   = 43
	epochAt      = 51
	sequenceAt   = 53
)

// distinctBatches is a prime, so that neighbours in a partition differ: a mirror that recompresses must not find repeats.
const distinctBatches = 61

// writers are idempotent producers of prebuilt batches, one for each connection.
type writers struct {
	*load
	prebuilt [][]byte
	perBatch int64
	all      []*writer
	// claimed counts the records of all requests that were due, acknowledged those that are stored.
	claimed, acknowledged atomic.Int64
	stopped               atomic.Bool
}

type writer struct {
	*connection
	leader    *leader
	producer  *kmsg.InitProducerIDResponse
	sequences offsets
	turn      int
	frame     []byte
}

// connectWriters spreads the connections over the leaders.
func (l *load) connectWriters(ctx context.Context, client *kgo.Client, leaders []*leader) (*writers, error) {
	perBatch := max(1, l.batch/(l.size+8))
	w := &writers{load: l, perBatch: int64(perBatch)}
	for values := range slices.Chunk(payloads(distinctBatches*perBatch, l.size), perBatch) {
		batch, err := l.encodeBatch(values)
		if err != nil {
			return nil, err
		}
		w.prebuilt = append(w.prebuilt, batch)
	}
	var connecting errgroup.Group
	connecting.SetLimit(16)
	for i := range l.connections {
		one := &writer{leader: leaders[i%len(leaders)], sequences: make(offsets, l.partitions), turn: i * l.spread}
		w.all = append(w.all, one)
		connecting.Go(func() (err error) {
			if one.connection, err = l.dial(ctx, one.leader.address); err != nil {
				return err
			}
			// The broker has accepted the connection once it responds.
			if err := one.call(&kmsg.ApiVersionsRequest{}, &kmsg.ApiVersionsResponse{}); err != nil {
				return err
			}
			return retry(ctx, func() (err error) {
				if one.producer, err = kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, client); err != nil {
					return err
				}
				return kerr.ErrorForCode(one.producer.ErrorCode)
			})
		})
	}
	return w, connecting.Wait()
}

// run writes until the records are sent, the time is up or the writers are stopped, and waits for all responses.
func (w *writers) run() error {
	var tasks errgroup.Group
	started := time.Now()
	for _, one := range w.all {
		// The receiver holds one more than the channel does.
		inFlight := make(chan struct{}, w.inflight-1)
		sentAt := make(chan time.Time, w.inflight)
		tasks.Go(func() error {
			defer close(inFlight)
			for w.awaitTurn(started, w.perBatch*int64(w.batchesPerRequest(one))) {
				inFlight <- struct{}{}
				if w.isTimed {
					sentAt <- time.Now()
				}
				if err := w.send(one); err != nil {
					return err
				}
			}
			return nil
		})
		tasks.Go(func() (failed error) {
			for range inFlight {
				if failed == nil {
					failed = w.receive(one)
				}
				if w.isTimed {
					failed = cmp.Or(failed, w.latencies.record(time.Since(<-sentAt)))
				}
			}
			return failed
		})
	}
	return tasks.Wait()
}

func (w *writers) batchesPerRequest(one *writer) int {
	return min(w.spread, len(one.leader.partitions))
}

// awaitTurn claims the next records of the common schedule and sleeps until they are due.
func (w *writers) awaitTurn(started time.Time, records int64) bool {
	first := w.claimed.Add(records) - records
	if w.records > 0 && first >= w.records {
		return false
	}
	if w.rate > 0 {
		due := time.Duration(float64(first) * float64(w.size) / w.rate * float64(time.Second))
		time.Sleep(time.Until(started.Add(due)))
	}
	return !w.stopped.Load() && time.Since(started).Seconds() < w.seconds
}

// send encodes a Produce request by hand, so that each batch is copied once and then numbered in place.
func (w *writers) send(one *writer) error {
	frame := kbin.AppendInt32(one.frame[:0], 0) // length
	frame = kbin.AppendInt16(frame, produceKey)
	frame = kbin.AppendInt16(frame, produceVersionMax)
	frame = kbin.AppendInt32(frame, 0) // correlation id
	frame = kbin.AppendString(frame, clientID)
	frame = append(frame, 0, 0)             // no tagged fields, no transactional id
	frame = kbin.AppendInt16(frame, -1)     // acks
	frame = kbin.AppendInt32(frame, 30_000) // timeout
	frame = kbin.AppendCompactArrayLen(frame, 1)
	frame = kbin.AppendCompactString(frame, w.topic)
	frame = kbin.AppendCompactArrayLen(frame, w.batchesPerRequest(one))
	for range w.batchesPerRequest(one) {
		one.turn++
		partition := one.leader.partitions[one.turn%len(one.leader.partitions)]
		prebuilt := w.prebuilt[one.turn%distinctBatches]
		frame = kbin.AppendInt32(frame, partition)
		frame = kbin.AppendCompactBytes(frame, prebuilt)
		batch := frame[len(frame)-len(prebuilt):]
		binary.BigEndian.PutUint64(batch[producerAt:], uint64(one.producer.ProducerID))
		binary.BigEndian.PutUint16(batch[epochAt:], uint16(one.producer.ProducerEpoch))
		binary.BigEndian.PutUint32(batch[sequenceAt:], uint32(one.sequences[partition]))
		binary.BigEndian.PutUint32(batch[checksumAt:], crc32.Checksum(batch[attributesAt:], castagnoli))
		one.sequences[partition] += w.perBatch
		frame = append(frame, 0) // no tagged fields
	}
	one.frame = append(frame, 0, 0) // none of the topic or the request either
	binary.BigEndian.PutUint32(one.frame, uint32(len(one.frame)-4))
	_, err := one.Write(one.frame)
	return err
}

// receive reads one response. After an error nothing more is sent.
func (w *writers) receive(one *writer) (err error) {
	defer func() {
		if err != nil {
			w.stopped.Store(true)
		}
	}()
	response := kmsg.ProduceResponse{Version: produceVersionMax}
	if err := one.receive(&response); err != nil {
		return err
	}
	for _, partition := range response.Topics[0].Partitions {
		if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
			return fmt.Errorf("produce to partition %d: %w", partition.Partition, err)
		}
		w.acknowledged.Add(w.perBatch)
	}
	return nil
}
