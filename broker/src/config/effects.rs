//! Lists which of Kafka's settings have an effect in Thalweg.

use thalweg_metadata::config::{broker_keys, topic_keys};

use super::BrokerConfig;

/// Settings of the broker that have an effect, beside those that are the defaults of topics.
const EFFECTIVE: &[&str] = &[
    "advertised.listeners",
    "authorizer.class.name",
    "auto.create.topics.enable",
    "auto.leader.rebalance.enable",
    "broker.id",
    "broker.rack",
    "broker.session.timeout.ms",
    "config.providers",
    "connection.failed.authentication.delay.ms",
    "connections.max.idle.ms",
    "connections.max.reauth.ms",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "controller.quota.window.num",
    "controller.quota.window.size.seconds",
    "cordoned.log.dirs",
    "default.replication.factor",
    "delete.topic.enable",
    "delegation.token.expiry.time.ms",
    "delegation.token.max.lifetime.ms",
    "delegation.token.secret.key",
    "errors.deadletterqueue.auto.create.topics.enable",
    "errors.deadletterqueue.topic.name.prefix",
    "fetch.max.bytes",
    "group.consumer.assignment.interval.ms",
    "group.consumer.heartbeat.interval.ms",
    "group.consumer.max.size",
    "group.consumer.migration.policy",
    "group.consumer.session.timeout.ms",
    "group.initial.rebalance.delay.ms",
    "group.max.session.timeout.ms",
    "group.max.size",
    "group.min.session.timeout.ms",
    "group.share.assignment.interval.ms",
    "group.share.delivery.count.limit",
    "group.share.heartbeat.interval.ms",
    "group.share.max.share.sessions",
    "group.share.max.size",
    "group.share.partition.max.record.locks",
    "group.share.record.lock.duration.ms",
    "group.share.session.timeout.ms",
    "group.streams.acceptable.recovery.lag",
    "group.streams.assignment.interval.ms",
    "group.streams.heartbeat.interval.ms",
    "group.streams.initial.rebalance.delay.ms",
    "group.streams.max.size",
    "group.streams.num.standby.replicas",
    "group.streams.rack.aware.assignment.tags",
    "group.streams.session.timeout.ms",
    "group.streams.task.offset.interval.ms",
    "inter.broker.listener.name",
    "leader.imbalance.check.interval.seconds",
    "leader.replication.throttled.rate",
    "listener.security.protocol.map",
    "listeners",
    "log.cleaner.backoff.ms",
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.enable",
    "log.cleaner.io.max.bytes.per.second",
    "log.dir",
    "log.dirs",
    "log.retention.check.interval.ms",
    "max.connection.creation.rate",
    "max.connections",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
    "max.incremental.fetch.session.cache.slots",
    "max.request.partition.size.limit",
    "node.id",
    "num.partitions",
    "offset.metadata.max.bytes",
    "offsets.commit.timeout.ms",
    "offsets.retention.check.interval.ms",
    "offsets.retention.minutes",
    "offsets.topic.num.partitions",
    "offsets.topic.replication.factor",
    "offsets.topic.segment.bytes",
    "process.roles",
    "producer.id.expiration.ms",
    "quota.window.num",
    "quota.window.size.seconds",
    "remote.fetch.max.wait.ms",
    "remote.log.manager.task.interval.ms",
    "remote.log.storage.manager.class.name",
    "remote.log.storage.system.enable",
    "replica.lag.time.max.ms",
    "replica.selector.class",
    "request.timeout.ms",
    "sasl.enabled.mechanisms",
    "sasl.jaas.config",
    "sasl.kerberos.principal.to.local.rules",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "sasl.oauthbearer.allow.unverified.audience",
    "sasl.oauthbearer.allow.unverified.issuer",
    "sasl.oauthbearer.clock.skew.seconds",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.jwks.endpoint.refresh.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.jwt.validator.class",
    "sasl.oauthbearer.scope.claim.name",
    "sasl.oauthbearer.sub.claim.name",
    "sasl.server.max.receive.size",
    "security.inter.broker.protocol",
    "share.coordinator.state.topic.min.isr",
    "share.coordinator.state.topic.num.partitions",
    "share.coordinator.state.topic.replication.factor",
    "share.coordinator.state.topic.segment.bytes",
    "share.coordinator.write.timeout.ms",
    "socket.request.max.bytes",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.principal.mapping.rules",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
    "telemetry.max.bytes",
    "transaction.max.timeout.ms",
    "transaction.remove.expired.transaction.cleanup.interval.ms",
    "transaction.state.log.min.isr",
    "transaction.state.log.num.partitions",
    "transaction.state.log.replication.factor",
    "transaction.state.log.segment.bytes",
    "transactional.id.expiration.ms",
];

/// Topic configs that have no effect: remote copies have no configurable lag, files are deleted
/// immediately, the lz4 library has one level, and only leaders throttle replication.
pub(super) const UNUSED_TOPIC_KEYS: &[&str] = &[
    "compression.lz4.level",
    "file.delete.delay.ms",
    "follower.replication.throttled.replicas",
    "preallocate",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
];

pub(super) fn has_effect(key: &str) -> bool {
    EFFECTIVE.contains(&key) || is_topic_default(key)
}

impl BrokerConfig {
    /// Whether a setting of brokers, or a config of topics, has an effect. Only Kafka's can lack one.
    #[cfg_attr(
        not(feature = "http-api"),
        expect(dead_code, reason = "only the HTTP API asks")
    )]
    pub(crate) fn has_effect(key: &str, is_of_topic: bool) -> bool {
        if is_of_topic {
            !UNUSED_TOPIC_KEYS.contains(&key)
        } else {
            has_effect(key) || broker_keys().get(key).is_none()
        }
    }
}

fn is_topic_default(key: &str) -> bool {
    let topics = topic_keys().iter();
    let mut used = topics.filter(|topic| !UNUSED_TOPIC_KEYS.contains(&topic.name));
    used.any(|topic| topic.synonyms.iter().any(|synonym| synonym.name == key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listed_settings_all_exist() {
        for key in EFFECTIVE {
            assert!(broker_keys().get(key).is_some(), "{key}");
        }
        for key in UNUSED_TOPIC_KEYS {
            assert!(topic_keys().get(key).is_some(), "{key}");
        }
        assert!(has_effect("log.retention.hours") && has_effect("message.max.bytes"));
        assert!(!has_effect("num.io.threads") && !has_effect("log.preallocate"));
        assert!(!has_effect("compression.lz4.level"));
    }
}
