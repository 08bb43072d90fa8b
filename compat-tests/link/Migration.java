import java.io.FileReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;

/** The clients of scripts/test-link.sh and test-compat.sh. Arguments: a command, a client properties file, and the command's own. */
public class Migration {
    static final int KEYS = 50;
    static final Properties CLUSTER = new Properties();

    public static void main(String[] args) throws Exception {
        try (var file = new FileReader(args[1])) {
            CLUSTER.load(file);
        }
        BooleanSupplier isStopped = () -> Files.exists(Path.of(args[0] + ".stop"));
        switch (args[0]) {
            case "load" -> load(isStopped);
            case "more" -> more(Long.parseLong(args[2]), Long.parseLong(args[3]));
            case "streams" -> streams(isStopped);
            case "read" -> read(false);
            case "resume" -> read(true);
            case "digest" -> digest(args[2]);
            case "check" -> check(Long.parseLong(args[2]));
            default -> throw new IllegalArgumentException(args[0]);
        }
    }

    static Properties with(Map<String, ?> settings) {
        var all = new Properties();
        all.putAll(CLUSTER);
        all.putAll(settings);
        return all;
    }

    static KafkaProducer<String, String> producer(Map<String, ?> settings) {
        var all = with(settings);
        all.putAll(Map.of("delivery.timeout.ms", 400_000, "max.block.ms", 200_000));
        return new KafkaProducer<>(all, new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(Map<String, ?> settings) {
        return new KafkaConsumer<>(with(settings), new StringDeserializer(), new StringDeserializer());
    }

    /** Writes the events from one number to another, each exactly once. */
    static void send(KafkaProducer<String, String> producer, long from, long to) {
        var failure = new AtomicReference<Exception>();
        for (long event = from; event < to; event++) {
            producer.send(new ProducerRecord<>("events", "e" + event, "" + event), (metadata, error) -> failure.compareAndSet(null, error));
        }
        producer.flush();
        if (failure.get() != null) {
            throw new IllegalStateException(failure.get());
        }
    }

    static void more(long from, long to) {
        try (var producer = producer(Map.of())) {
            send(producer, from, to);
        }
    }

    /** Writes events, a compacted topic with tombstones, and transactions. Prints the number of events after each round. */
    static void load(BooleanSupplier isStopped) throws Exception {
        KafkaProducer<String, String> ledger = null;
        try (var producer = producer(Map.of("compression.type", "lz4"))) {
            for (long round = 0; !isStopped.getAsBoolean(); round++) {
                for (long key = round % 3; key < 10; key += 3) {
                    producer.send(new ProducerRecord<>("state", "k" + (round % 7 == 0 ? round : key), round % 5 == 0 ? null : "" + round));
                }
                send(producer, round * 20, round * 20 + 20);
                try {
                    if (ledger == null) {
                        ledger = producer(Map.of("transactional.id", "ledger"));
                        ledger.initTransactions();
                    }
                    ledger.beginTransaction();
                    for (int partition = 0; partition < 3; partition++) {
                        ledger.send(new ProducerRecord<>("ledger", partition, null, "" + round));
                    }
                    ledger.flush();
                    if (round % 4 == 0) {
                        ledger.abortTransaction();
                    } else {
                        ledger.commitTransaction();
                    }
                } catch (KafkaException error) {
                    error.printStackTrace();
                    ledger.close(Duration.ZERO);
                    ledger = null;
                }
                System.out.println(round * 20 + 20);
                Thread.sleep(100);
            }
        }
        if (ledger != null) {
            ledger.close();
        }
    }

    /** Counts and sums the events by remainder, through a repartition topic and a changelog. Every run begins without local state. */
    static void streams(BooleanSupplier isStopped) throws Exception {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("events")
                .groupBy((key, event) -> "" + Long.parseLong(event) % KEYS)
                .aggregate(() -> "0 0", (key, event, total) -> {
                    var parts = total.split(" ");
                    return (Long.parseLong(parts[0]) + 1) + " " + (Long.parseLong(parts[1]) + Long.parseLong(event));
                })
                .toStream()
                .to("totals");
        var settings = with(Map.of(
                "application.id", "totals",
                "processing.guarantee", "exactly_once_v2",
                "statestore.cache.max.bytes", 0,
                "commit.interval.ms", 500,
                "session.timeout.ms", 15_000,
                "repartition.purge.interval.ms", 5_000,
                "state.dir", Files.createTempDirectory(Path.of("."), "state").toString(),
                "default.key.serde", Serdes.StringSerde.class,
                "default.value.serde", Serdes.StringSerde.class));
        try (var streams = new KafkaStreams(builder.build(), settings)) {
            streams.setUncaughtExceptionHandler(error -> StreamThreadExceptionResponse.REPLACE_THREAD);
            streams.setStateListener((state, before) -> {
                if (state == KafkaStreams.State.RUNNING) {
                    System.out.println(state);
                }
            });
            streams.start();
            while (!isStopped.getAsBoolean()) {
                Thread.sleep(100);
            }
        }
    }

    /** Reads events as a group. At first it prints where it has committed; when it resumes, the first offset that it gets. */
    static void read(boolean resumes) {
        var offsets = new TreeMap<Integer, Long>();
        try (var consumer = consumer(Map.of("group.id", "readers", "enable.auto.commit", false, "auto.offset.reset", resumes ? "none" : "earliest"))) {
            consumer.subscribe(List.of("events"));
            while (offsets.size() < 3) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    offsets.merge(record.partition(), resumes ? record.offset() : record.offset() + 1, resumes ? Math::min : Math::max);
                }
            }
            consumer.commitSync();
        }
        System.out.println(offsets);
    }

    /** Reads a topic from its start until `isDone`, or to its end if that is null. Returns the end offsets. */
    static Map<TopicPartition, Long> scan(String topic, String isolation, Consumer<ConsumerRecord<String, String>> visit, BooleanSupplier isDone) {
        try (var consumer = consumer(Map.of("isolation.level", isolation))) {
            var partitions = consumer.partitionsFor(topic).stream().map(info -> new TopicPartition(topic, info.partition())).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            while (true) {
                consumer.poll(Duration.ofMillis(200)).forEach(visit);
                if (isDone == null || isDone.getAsBoolean()) {
                    var ends = consumer.endOffsets(partitions);
                    if (partitions.stream().allMatch(partition -> consumer.position(partition) >= ends.get(partition))) {
                        return ends;
                    }
                }
            }
        }
    }

    /** Prints the end offset of each partition and a hash of its records with their offsets, for both isolation levels. */
    static void digest(String topic) {
        for (var isolation : List.of("read_committed", "read_uncommitted")) {
            var hashes = new TreeMap<Integer, Long>();
            var ends = scan(topic, isolation, record -> {
                long hash = Objects.hash(record.offset(), record.timestamp(), record.key(), record.value());
                hashes.merge(record.partition(), hash, (all, next) -> all * 1_000_003 + next);
            }, null);
            hashes.forEach((partition, hash) ->
                    System.out.println(topic + " " + isolation + " " + partition + " " + ends.get(new TopicPartition(topic, partition)) + " " + hash));
        }
    }

    /** Every key must count from 1 without a repetition or a gap, and end with the sum of its events. */
    static void check(long events) {
        var expected = new HashMap<String, String>();
        for (int key = 0; key < KEYS; key++) {
            long count = (events - key + KEYS - 1) / KEYS;
            expected.put("" + key, count + " " + (count * key + KEYS * count * (count - 1) / 2));
        }
        var last = new HashMap<String, String>();
        long[] seen = {0};
        scan("totals", "read_committed", record -> {
            var before = Objects.requireNonNullElse(last.put(record.key(), record.value()), "0 0");
            if (Long.parseLong(record.value().split(" ")[0]) != Long.parseLong(before.split(" ")[0]) + 1) {
                throw new IllegalStateException("key " + record.key() + " went from " + before + " to " + record.value());
            }
            seen[0]++;
        }, () -> seen[0] >= events);
        if (!last.equals(expected)) {
            throw new IllegalStateException("expected " + expected + ", found " + last);
        }
        System.out.println("the totals of " + events + " events are exact");
    }
}
