// Command bench-load drives a Kafka broker for `cargo xtask bench`: it costs as little as it can,
// because it shares the processor with the broker it measures. Each command prints one JSON line.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// load is what all commands share.
type load struct {
	brokers     string
	topic       string
	partitions  int
	size        int
	batch       int
	seconds     float64
	records     int64
	rate        float64
	acks        string
	codec       string
	inflight    int
	idempotent  bool
	spread      int
	producers   int
	replicas    int
	without     int
	connections int
	groups      int
	sharers     int
	percent     int
	isTailed    bool
	isTimed     bool
	isSplit     bool
	quota       float64
	secure      string
	certificate string
	user        string
	password    string
	compressor  kgo.Compressor
	program     []string
	// latencies is set if requests are timed.
	latencies *latencies
}

type command struct {
	about string
	run   func(context.Context, *load) (*report, error)
}

var commands = map[string]command{
	"create":   {"create the topic and wait until every partition is served", create},
	"delete":   {"delete the topic", remove},
	"produce":  {"produce as fast as possible through the client's own producer", produce},
	"batches":  {"produce pre-encoded batches as fast as possible", produceBatches},
	"fetch":    {"read the topic again and again, without decoding records", fetch},
	"sync":     {"produce one record at a time, waiting for each", produceSync},
	"crowded":  {"produce one record at a time, alone and then beside 1,000 slow clients", crowded},
	"latency":  {"produce at a fixed rate, measure from the planned time to the consumer", latency},
	"trickle":  {"produce at a fixed rate with a linger time, round robin over the partitions", trickle},
	"transact": {"commit small transactions, one record in every partition", transact},
	"formed":   {"wait until three nodes that start are a cluster, and write to it", formed},
	"lead":     {"report the leader of a partition as soon as its replicas are in sync", lead},
	"wait":     {"write while nodes are lost, and tell how long that took", wait},
	"led":      {"wait until other nodes lead all that one of three led", led},
	"compact":  {"update few keys, then wait until the topic is compacted", compact},
	"beside":   {"produce to a second topic at a fixed rate, before and while the first one is compacted", beside},
	"during":   {"produce at a fixed rate while the program after the flags runs", during},
	"fill":     {"write prebuilt batches", fill},
	"lockstep": {"write prebuilt batches, and wait for the responses after each step", lockstep},
	"stream":   {"write prebuilt batches on many connections, and read them in groups or afterwards", stream},
	"catch-up": {"read the topic once while more is written", catchUp},
	"resume":   {"stop a group, write a backlog, and read it from the committed offsets", resume},
	"noisy":    {"measure a quiet producer and consumer beside the load that is named after the flags", noisy},
	"mirrored": {"wait until the topic has so many records, and read the new ones", mirrored},
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench-load:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 0 {
		return fmt.Errorf("which command: %s?", strings.Join(slices.Sorted(maps.Keys(commands)), ", "))
	}
	chosen, ok := commands[args[0]]
	if !ok {
		return fmt.Errorf("no command %q", args[0])
	}
	var l load
	flags := flag.NewFlagSet(args[0], flag.ContinueOnError)
	flags.StringVar(&l.brokers, "brokers", "127.0.0.1:9092", "bootstrap address")
	flags.StringVar(&l.topic, "topic", "bench", "topic")
	flags.IntVar(&l.partitions, "partitions", 16, "partitions of the topic")
	flags.IntVar(&l.size, "size", 1024, "bytes of a record's value")
	flags.IntVar(&l.batch, "batch", 16384, "bytes of a batch before compression")
	flags.Float64Var(&l.seconds, "seconds", 5, "how long")
	flags.Int64Var(&l.records, "records", 0, "how many records, 0: as many as fit the time")
	flags.Float64Var(&l.rate, "rate", 10e6, "bytes per second of an open loop; 0 lets prebuilt batches go unthrottled")
	flags.StringVar(&l.acks, "acks", "all", "all, 1 or 0")
	flags.StringVar(&l.codec, "codec", "none", "none, gzip, snappy, lz4 or zstd")
	flags.IntVar(&l.inflight, "inflight", 5, "requests in flight on a connection, where writes are not idempotent")
	flags.BoolVar(&l.idempotent, "idempotent", true, "idempotent writes (with acks=all)")
	flags.IntVar(&l.spread, "spread", 16, "partitions per request of pre-encoded batches")
	flags.IntVar(&l.producers, "producers", 8, "transactional producers")
	flags.IntVar(&l.replicas, "replicas", 1, "replicas of each partition of a topic that is created")
	flags.IntVar(&l.without, "without", 0, "the node that is to lead nothing")
	flags.IntVar(&l.connections, "connections", 0, "connections that write prebuilt batches")
	flags.IntVar(&l.groups, "groups", 0, "consumer groups that read a stream")
	flags.IntVar(&l.sharers, "sharers", 0, "members of a share group that reads a stream")
	flags.IntVar(&l.percent, "percent", 100, "size of a noisy load")
	flags.BoolVar(&l.isTailed, "tail", false, "one consumer reads all partitions in lockstep")
	flags.BoolVar(&l.isTimed, "timed", false, "a stream reports the latency of its requests")
	flags.BoolVar(&l.isSplit, "split", false, "each partition of a stream has a consumer on a connection of its own")
	flags.Float64Var(&l.quota, "quota", 0, "producer_byte_rate of the SASL user; 0 sets none")
	flags.StringVar(&l.secure, "secure", "", "address of a single broker's SASL_SSL listener, which then carries the records")
	flags.StringVar(&l.certificate, "certificate", "", "PEM file with that listener's certificate")
	flags.StringVar(&l.user, "user", "", "SASL/PLAIN user of that listener")
	flags.StringVar(&l.password, "password", "", "the user's password")
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	l.program = flags.Args()
	if l.isTimed {
		l.latencies = &latencies{histogram: newHistogram()}
	}
	limit := time.Duration(l.seconds*float64(time.Second))*4 + time.Minute
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	answer, err := chosen.run(ctx, &l)
	if err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	return json.NewEncoder(os.Stdout).Encode(answer)
}

// client connects with the options every command needs.
func (l *load) client(extra ...kgo.Opt) (*kgo.Client, error) {
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(l.brokers, ",")...),
		kgo.ClientID(clientID),
		// The broker that is measured must not be asked for a push of client metrics.
		kgo.DisableClientMetrics(),
	}
	return kgo.NewClient(append(options, extra...)...)
}

// producer connects with what a measured producer is set to.
func (l *load) producer(extra ...kgo.Opt) (*kgo.Client, error) {
	acks, err := l.requiredAcks()
	if err != nil {
		return nil, err
	}
	codec, err := l.compression()
	if err != nil {
		return nil, err
	}
	options := []kgo.Opt{
		kgo.RequiredAcks(acks),
		kgo.ProducerBatchCompression(codec),
		kgo.ProducerBatchMaxBytes(int32(l.batch)),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MaxBufferedRecords(64 * 1024),
		kgo.MaxBufferedBytes(64 << 20),
		kgo.ProducerLinger(0),
	}
	if !l.idempotent || l.acks != "all" {
		// Idempotent producers have up to five requests in flight by themselves.
		options = append(options, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(l.inflight))
	}
	return l.client(append(options, extra...)...)
}

func (l *load) requiredAcks() (kgo.Acks, error) {
	switch l.acks {
	case "all":
		return kgo.AllISRAcks(), nil
	case "1":
		return kgo.LeaderAck(), nil
	case "0":
		return kgo.NoAck(), nil
	default:
		return kgo.Acks{}, fmt.Errorf("acks %q", l.acks)
	}
}

func (l *load) compression() (kgo.CompressionCodec, error) {
	switch l.codec {
	case "none":
		return kgo.NoCompression(), nil
	case "gzip":
		return kgo.GzipCompression(), nil
	case "snappy":
		return kgo.SnappyCompression(), nil
	case "lz4":
		return kgo.Lz4Compression(), nil
	case "zstd":
		return kgo.ZstdCompression(), nil
	default:
		return kgo.CompressionCodec{}, fmt.Errorf("codec %q", l.codec)
	}
}
