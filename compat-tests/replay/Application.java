import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Utils;

/** The traffic that scripts/test-compat.sh records: transactions, and two consumers in each kind of group. */
public class Application {
    static final int TRANSACTIONS = 12;
    static final int RECORDS = 20;

    public static void main(String[] args) throws Exception {
        if (args[0].endsWith(".properties")) leaveOpen(args[0]);
        var common = Map.<String, Object>of("bootstrap.servers", args[0]);
        try (var admin = Admin.create(common)) {
            var topic = new NewTopic("orders", 3, (short) 2).configs(Map.of("min.insync.replicas", "2"));
            admin.createTopics(List.of(topic)).all().get();
        }
        var consumers = new ArrayList<CompletableFuture<Void>>();
        for (var protocol : List.of("classic", "consumer")) {
            Set<String> seen = ConcurrentHashMap.newKeySet();
            for (int member = 0; member < 2; member++) {
                consumers.add(CompletableFuture.runAsync(() -> consume(common, protocol, seen), task -> new Thread(task).start()));
            }
        }
        produce(common);
        consumers.forEach(CompletableFuture::join);
    }

    /** Leaves an open transaction, a share group and a group config for the assessment. */
    static void leaveOpen(String file) throws Exception {
        var common = Utils.propsToMap(Utils.loadProps(file));
        var timeout = new AlterConfigOp(new ConfigEntry("consumer.session.timeout.ms", "50000"), AlterConfigOp.OpType.SET);
        Admin.create(common).incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, "consumer"), List.of(timeout))).all().get();
        var queue = new KafkaShareConsumer<>(with(common, Map.of("group.id", "queue")), new StringDeserializer(), new StringDeserializer());
        queue.subscribe(List.of("orders"));
        var admin = Admin.create(common);
        while (admin.listGroups().all().get().stream().noneMatch(group -> group.groupId().equals("queue"))) queue.poll(Duration.ofMillis(200));
        var producer = new KafkaProducer<>(with(common, Map.of("transactional.id", "open")), new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        producer.beginTransaction();
        producer.send(new ProducerRecord<>("orders", "open")).get();
        Runtime.getRuntime().halt(0);
    }

    static Properties with(Map<String, Object> common, Map<String, Object> own) {
        var properties = new Properties();
        properties.putAll(common);
        properties.putAll(own);
        return properties;
    }

    /** Aborts every third transaction. */
    static void produce(Map<String, Object> common) {
        var settings = with(common, Map.of("transactional.id", "orders", "compression.type", "lz4"));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                var copier = new KafkaConsumer<>(with(common, Map.of("group.id", "copier")), new StringDeserializer(), new StringDeserializer())) {
            producer.initTransactions();
            for (int transaction = 0; transaction < TRANSACTIONS; transaction++) {
                producer.beginTransaction();
                for (int record = 0; record < RECORDS; record++) {
                    producer.send(new ProducerRecord<>("orders", "key-" + record, "confidential-" + transaction + "-" + record));
                }
                producer.sendOffsetsToTransaction(Map.of(new TopicPartition("orders", 0), new OffsetAndMetadata(transaction)), copier.groupMetadata());
                producer.flush();
                if (transaction % 3 == 0) producer.abortTransaction();
                else producer.commitTransaction();
            }
        }
    }

    static void consume(Map<String, Object> common, String protocol, Set<String> seen) {
        var own = Map.<String, Object>of(
                "group.id", protocol, "group.protocol", protocol, "isolation.level", "read_committed", "auto.offset.reset", "earliest",
                "auto.commit.interval.ms", 500);
        try (var consumer = new KafkaConsumer<>(with(common, own), new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            while (seen.size() < TRANSACTIONS * 2 / 3 * RECORDS) {
                consumer.poll(Duration.ofMillis(200)).forEach(record -> seen.add(record.value()));
            }
        }
    }
}
