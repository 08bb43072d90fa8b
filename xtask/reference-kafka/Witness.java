import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialAlteration;
import org.apache.kafka.clients.admin.UserScramCredentialDeletion;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Fills a broker with all kinds of data, and tells what is there, so that two brokers can be compared. `cargo xtask check import` runs it against
 * Apache Kafka and against a Thalweg that took the data over.
 */
public final class Witness {
    private static final Duration PATIENCE = Duration.ofSeconds(30);

    private final String bootstrap;

    private Witness(String bootstrap) {
        this.bootstrap = bootstrap;
    }

    public static void main(String[] words) throws Exception {
        var witness = new Witness(words[1]);
        switch (words[0]) {
            case "fill" -> witness.fill();
            case "tell" -> witness.tell();
            case "go-on" -> witness.goOn();
            case "log-in" -> witness.logIn();
            default -> throw new IllegalArgumentException(words[0]);
        }
        System.out.flush();
        // The open transaction stays open: nothing is closed.
        Runtime.getRuntime().halt(0);
    }

    private Properties properties(String... pairs) {
        var properties = new Properties();
        properties.put("bootstrap.servers", bootstrap);
        for (int at = 0; at < pairs.length; at += 2) {
            properties.put(pairs[at], pairs[at + 1]);
        }
        return properties;
    }

    private KafkaProducer<String, String> producer(String... pairs) {
        return new KafkaProducer<>(properties(pairs), new StringSerializer(), new StringSerializer());
    }

    private KafkaConsumer<byte[], byte[]> consumer(String... pairs) {
        return new KafkaConsumer<>(properties(pairs), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    private static NewTopic topic(String name, int partitions, Map<String, String> configs) {
        return new NewTopic(name, partitions, (short) 1).configs(configs);
    }

    private void fill() throws Exception {
        var admin = Admin.create(properties());
        var topics = new ArrayList<NewTopic>();
        topics.add(topic("plain", 3, Map.of("segment.bytes", "1048576", "retention.ms", "-1")));
        for (String codec : List.of("gzip", "snappy", "lz4", "zstd")) {
            topics.add(topic("codec." + codec, 1, Map.of()));
        }
        topics.add(topic("stamped", 1, Map.of("message.timestamp.type", "LogAppendTime")));
        topics.add(topic("deleted", 1, Map.of()));
        topics.add(topic("transactions", 2, Map.of()));
        var compact = Map.of("cleanup.policy", "compact", "segment.bytes", "1048576", "min.cleanable.dirty.ratio", "0.01");
        topics.add(topic("compacted", 1, compact));
        topics.add(topic("UPPER_case-and.dots-0", 1, Map.of()));
        topics.add(topic("n".repeat(249), 1, Map.of()));
        topics.add(topic("empty", 2, Map.of()));
        topics.add(topic("gone", 1, Map.of()));
        admin.createTopics(topics).all().get();
        admin.deleteTopics(List.of("gone")).all().get();

        try (var producer = producer("batch.size", "20000")) {
            for (int i = 0; i < 30_000; i++) {
                var record = new ProducerRecord<>("plain", i % 3, 1_700_000_000_000L + i, "k" + i, "v" + "x".repeat(i % 200));
                record.headers().add("h", "1".getBytes(StandardCharsets.UTF_8)).add("h", null);
                producer.send(record);
            }
            for (int i = 0; i < 5; i++) {
                producer.send(new ProducerRecord<>("UPPER_case-and.dots-0", null, null));
                producer.send(new ProducerRecord<>("n".repeat(249), "k", "v"));
                producer.send(new ProducerRecord<>("stamped", 0, 5L, "k", "v"));
            }
            for (int i = 0; i < 100; i++) {
                producer.send(new ProducerRecord<>("deleted", "k", "v" + i)).get();
            }
        }
        for (String codec : List.of("gzip", "snappy", "lz4", "zstd")) {
            try (var producer = producer("compression.type", codec, "linger.ms", "50")) {
                for (int i = 0; i < 1000; i++) {
                    producer.send(new ProducerRecord<>("codec." + codec, "k" + i, "value " + i));
                }
            }
        }
        var deleted = new TopicPartition("deleted", 0);
        admin.deleteRecords(Map.of(deleted, RecordsToDelete.beforeOffset(40))).all().get();
        transactions();
        compacted();
        groups(admin);
        users(admin);
    }

    private static AclBinding rule(ResourceType type, String name, PatternType pattern, String user, String host, AclOperation operation,
            AclPermissionType permission) {
        return new AclBinding(new ResourcePattern(type, name, pattern), new AccessControlEntry("User:" + user, host, operation, permission));
    }

    private static ClientQuotaAlteration quota(String user, String client, String key, Double value) {
        var entity = new HashMap<String, String>();
        if (!"".equals(user)) {
            entity.put(ClientQuotaEntity.USER, user);
        }
        if (!"".equals(client)) {
            entity.put(ClientQuotaEntity.CLIENT_ID, client);
        }
        return new ClientQuotaAlteration(new ClientQuotaEntity(entity), List.of(new ClientQuotaAlteration.Op(key, value)));
    }

    /** What users may do, log in with and use; some of each is taken back. */
    private void users(Admin admin) throws Exception {
        var allow = AclPermissionType.ALLOW;
        var gone = rule(ResourceType.TOPIC, "gone", PatternType.LITERAL, "eve", "*", AclOperation.ALL, allow);
        admin.createAcls(List.of(
                rule(ResourceType.TOPIC, "codec", PatternType.PREFIXED, "alice", "*", AclOperation.READ, allow),
                rule(ResourceType.TOPIC, "codec.lz4", PatternType.LITERAL, "alice", "127.0.0.1", AclOperation.READ, AclPermissionType.DENY),
                rule(ResourceType.TOPIC, "empty", PatternType.LITERAL, "b,c=", "*", AclOperation.DESCRIBE, allow),
                rule(ResourceType.GROUP, "*", PatternType.LITERAL, "*", "*", AclOperation.READ, allow),
                rule(ResourceType.CLUSTER, "kafka-cluster", PatternType.LITERAL, "carol", "*", AclOperation.ALTER_CONFIGS, allow),
                rule(ResourceType.TRANSACTIONAL_ID, "t", PatternType.PREFIXED, "carol", "10.0.0.1", AclOperation.ALL, allow), gone)).all().get();
        admin.deleteAcls(List.of(gone.toFilter())).all().get();
        var sha256 = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
        var sha512 = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 8192);
        var passwords = List.of(new UserScramCredentialUpsertion("alice", sha256, "old"), new UserScramCredentialUpsertion("eve", sha512, "e"),
                new UserScramCredentialUpsertion("b,c=", sha512, "pässword"));
        admin.alterUserScramCredentials(new ArrayList<UserScramCredentialAlteration>(passwords)).all().get();
        admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion("alice", sha256, "a"),
                new UserScramCredentialDeletion("eve", ScramMechanism.SCRAM_SHA_512))).all().get();
        admin.alterClientQuotas(List.of(quota("alice", "", "producer_byte_rate", 1e9), quota(null, "", "consumer_byte_rate", 2e9),
                quota("alice", null, "consumer_byte_rate", 3e9), quota("", "app", "producer_byte_rate", 4e9),
                quota("eve", "", "producer_byte_rate", 5.0), quota("carol", "", "request_percentage", 50.0))).all().get();
        admin.alterClientQuotas(List.of(quota("eve", "", "producer_byte_rate", null))).all().get();
    }

    /** One that is committed, one that is aborted, one that is left open. */
    private void transactions() throws Exception {
        for (String end : List.of("commit", "abort", "commit", "open")) {
            var producer = producer("transactional.id", end, "transaction.timeout.ms", "900000");
            producer.initTransactions();
            producer.beginTransaction();
            for (int i = 0; i < 10; i++) {
                producer.send(new ProducerRecord<>("transactions", i % 2, end, end + i)).get();
            }
            switch (end) {
                case "commit" -> producer.commitTransaction();
                case "abort" -> producer.abortTransaction();
                default -> { }
            }
        }
    }

    /** Writes until the cleaner has left gaps. */
    private void compacted() throws Exception {
        try (var producer = producer()) {
            for (int round = 0; round < 3; round++) {
                for (int i = 0; i < 3000; i++) {
                    String value = i % 10 == 0 && round == 2 ? null : round + "x".repeat(400);
                    producer.send(new ProducerRecord<>("compacted", "k" + i, value));
                }
                producer.flush();
            }
        }
        var place = new TopicPartition("compacted", 0);
        for (int tries = 0; tries < 60; tries++) {
            if (read(place, "read_uncommitted").size() < 9000) {
                return;
            }
            Thread.sleep(1000);
        }
        throw new IllegalStateException("nothing was compacted");
    }

    private void groups(Admin admin) throws Exception {
        for (String protocol : List.of("classic", "consumer")) {
            try (var consumer = consumer("group.id", "g-" + protocol, "group.protocol", protocol, "auto.offset.reset", "earliest",
                    "enable.auto.commit", "false")) {
                consumer.subscribe(List.of("plain"));
                int seen = 0;
                while (seen < 500) {
                    seen += consumer.poll(Duration.ofSeconds(1)).count();
                }
                consumer.commitSync(PATIENCE);
            }
        }
        var noted = new OffsetAndMetadata(7, "a note");
        admin.alterConsumerGroupOffsets("noted", Map.of(new TopicPartition("deleted", 0), noted)).all().get();
    }

    private List<ConsumerRecord<byte[], byte[]>> read(TopicPartition place, String isolation) {
        try (var consumer = consumer("isolation.level", isolation, "max.poll.records", "10000")) {
            consumer.assign(List.of(place));
            consumer.seekToBeginning(List.of(place));
            long end = consumer.endOffsets(List.of(place)).get(place);
            var records = new ArrayList<ConsumerRecord<byte[], byte[]>>();
            long until = System.currentTimeMillis() + PATIENCE.toMillis();
            while (consumer.position(place) < end) {
                if (System.currentTimeMillis() > until) {
                    throw new IllegalStateException(place + " is not read beyond " + consumer.position(place) + " of " + end);
                }
                consumer.poll(Duration.ofMillis(200)).forEach(records::add);
            }
            return records;
        }
    }

    private static String text(byte[] bytes) {
        return bytes == null ? "null" : new String(bytes, StandardCharsets.ISO_8859_1);
    }

    private static void say(Object... words) {
        System.out.println(Arrays.stream(words).map(String::valueOf).collect(Collectors.joining(" ")));
    }

    private void tell() throws Exception {
        var admin = Admin.create(properties());
        say("cluster", admin.describeCluster().clusterId().get());
        var names = new TreeSet<>(admin.listTopics().names().get());
        var topics = new TreeMap<>(admin.describeTopics(names).allTopicNames().get());
        var resources = names.stream().map(name -> new ConfigResource(ConfigResource.Type.TOPIC, name)).toList();
        var configs = admin.describeConfigs(resources).all().get();
        for (var topic : topics.values()) {
            say("topic", topic.name(), topic.topicId(), topic.partitions().size());
            var own = new TreeMap<String, String>();
            for (var entry : configs.get(new ConfigResource(ConfigResource.Type.TOPIC, topic.name())).entries()) {
                if (entry.source() == ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG) {
                    own.put(entry.name(), entry.value());
                }
            }
            say("settings", topic.name(), own);
            boolean compact = "compact".equals(own.get("cleanup.policy"));
            for (var partition : topic.partitions()) {
                var place = new TopicPartition(topic.name(), partition.partition());
                if (compact) {
                    tellTable(place);
                } else {
                    tell(place);
                }
            }
        }
        groupsOf(admin);
        transactionsOf(admin);
        usersOf(admin);
    }

    private void usersOf(Admin admin) throws Exception {
        var rules = admin.describeAcls(AclBindingFilter.ANY).values().get();
        rules.stream().map(rule -> "rule " + rule).sorted().forEach(Witness::say);
        new TreeMap<>(admin.describeUserScramCredentials().all().get()).values().forEach(Witness::say);
        var quotas = admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get();
        quotas.values().removeIf(Map::isEmpty);
        quotas.entrySet().stream().map(of -> "quota " + new TreeMap<>(of.getKey().entries()) + " " + new TreeMap<>(of.getValue())).sorted()
                .forEach(Witness::say);
    }

    /** What users see who log in with their passwords. */
    private void logIn() throws Exception {
        for (String user : List.of("alice SCRAM-SHA-256 a", "alice SCRAM-SHA-256 old", "b,c= SCRAM-SHA-512 pässword", "eve SCRAM-SHA-512 e")) {
            var words = user.split(" ");
            var module = "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"%s\" password=\"%s\";";
            var login = properties("security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", words[1], "sasl.jaas.config",
                    module.formatted(words[0], words[2]));
            try (var admin = Admin.create(login)) {
                say("user", user, new TreeSet<>(admin.listTopics().names().get()));
            } catch (ExecutionException refused) {
                say("user", user, refused.getCause().getClass());
            }
        }
    }

    private void tell(TopicPartition place) {
        try (var consumer = consumer(); var committed = consumer("isolation.level", "read_committed")) {
            var places = List.of(place);
            say("offsets", place, consumer.beginningOffsets(places).get(place), consumer.endOffsets(places).get(place),
                    committed.endOffsets(places).get(place));
            say("at", place, consumer.offsetsForTimes(Map.of(place, 1_700_000_005_000L)).get(place));
        }
        for (var record : read(place, "read_uncommitted")) {
            say(place, record.offset(), record.timestampType(), record.timestamp(), record.leaderEpoch(), text(record.key()),
                    text(record.value()), record.headers());
        }
        say("committed", place, read(place, "read_committed").stream().map(ConsumerRecord::offset).toList().hashCode());
    }

    /** The last values of the keys: either broker may be compacting. */
    private void tellTable(TopicPartition place) {
        try (var consumer = consumer()) {
            var places = List.of(place);
            say("offsets", place, consumer.beginningOffsets(places).get(place), consumer.endOffsets(places).get(place));
        }
        var table = new TreeMap<String, String>();
        for (var record : read(place, "read_committed")) {
            table.put(text(record.key()), record.offset() + " " + record.timestamp() + " " + text(record.value()));
        }
        table.values().removeIf(value -> value.endsWith(" null"));
        table.forEach((key, value) -> say(place, key, value));
    }

    private void groupsOf(Admin admin) throws Exception {
        for (String group : List.of("g-classic", "g-consumer", "noted")) {
            var offsets = new HashMap<>(admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get());
            var lines = offsets.entrySet().stream().map(entry -> "group " + group + " " + entry).sorted().toList();
            lines.forEach(Witness::say);
        }
    }

    private void transactionsOf(Admin admin) throws Exception {
        Collection<String> ids = List.of("abort", "commit", "open");
        var described = admin.describeTransactions(ids).all().get();
        for (String id : ids) {
            var of = described.get(id);
            say("transaction", id, of.state(), of.producerId(), of.producerEpoch(), of.transactionTimeoutMs(), new TreeSet<>(
                    of.topicPartitions().stream().map(TopicPartition::toString).toList()));
        }
    }

    /** Whoever was there before goes on: groups from their positions, the producer with the open transaction by ending it. */
    private void goOn() throws Exception {
        try (var producer = producer("transactional.id", "open")) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("transactions", 0, "open", "again")).get();
            producer.commitTransaction();
        }
        var place = new TopicPartition("transactions", 0);
        var values = read(place, "read_committed").stream().map(record -> text(record.value())).toList();
        say("committed last", values.get(values.size() - 1), "open ones", values.stream().filter(value -> value.startsWith("open")).count());
        try (var consumer = consumer("group.id", "g-classic", "auto.offset.reset", "none", "enable.auto.commit", "false")) {
            consumer.subscribe(List.of("plain"));
            int seen = 0;
            while (seen < 100) {
                seen += consumer.poll(Duration.ofSeconds(1)).count();
            }
            say("the group goes on");
        }
        try (var producer = producer("transactional.id", "new one")) {
            producer.initTransactions();
            say("a new producer is there");
        }
    }
}
