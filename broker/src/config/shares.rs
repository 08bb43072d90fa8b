//! Share group settings. A group's overrides take precedence over the broker's values.

use std::time::Duration;

use thalweg_coordinator::share::SharePartitionConfig;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::config::ConfigResource;
use thalweg_replica::Isolation;
use thalweg_text::duration;

use super::BrokerConfig;

/// `share.auto.offset.reset`: where a group starts in a partition that it has never consumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShareOffsetReset {
    Latest,
    Earliest,
    /// This long before the current time.
    ByDuration(Duration),
}

/// The group config that names its dead-letter topic.
pub(crate) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// The group config that puts the records' content into dead letters.
pub(crate) const COPY_RECORDS: &str = "errors.deadletterqueue.copy.record.enable";

/// Where a share group's dead letters go.
#[derive(Debug)]
pub(crate) struct DeadLetterSettings {
    pub(crate) topic: String,
    pub(crate) copies_records: bool,
    /// The broker allows only topics whose names start with this.
    pub(crate) prefix: String,
}

/// A share group's settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareSettings {
    pub(crate) rules: SharePartitionConfig,
    pub(crate) offset_reset: ShareOffsetReset,
    pub(crate) isolation: Isolation,
    pub(crate) may_renew: bool,
    pub(crate) has_dead_letters: bool,
}

impl BrokerConfig {
    /// The settings of a share group, as they are now.
    pub(crate) fn share_group(&self, image: &MetadataImage, group: &str) -> ShareSettings {
        let layers = self.layers(image);
        let overrides = image.configs(&ConfigResource::Group(group.into()));
        let text = |key: &str| overrides.get(key).map(|value| value.trim());
        let number = |key: &str| {
            let overridden = text(key).and_then(|text| text.parse().ok());
            overridden.unwrap_or_else(|| layers.broker_integer(&format!("group.{key}")))
        };
        let positive = |key: &str| u64::try_from(number(key)).unwrap_or(0);
        let deliveries_max = number("share.delivery.count.limit");

        ShareSettings {
            rules: SharePartitionConfig {
                lock_ms: positive("share.record.lock.duration.ms"),
                deliveries_max: i16::try_from(deliveries_max).unwrap_or(i16::MAX),
                in_flight_max: positive("share.partition.max.record.locks"),
            },
            offset_reset: text("share.auto.offset.reset")
                .map_or(ShareOffsetReset::Latest, parse_offset_reset),
            isolation: match text("share.isolation.level") {
                Some("read_committed") => Isolation::Committed,
                Some(_) | None => Isolation::Uncommitted,
            },
            may_renew: parse_may_renew(text("share.renew.acknowledge.enable")),
            has_dead_letters: text(DEAD_LETTER_TOPIC).is_some_and(|topic| !topic.is_empty()),
        }
    }

    /// `None` if the group has no dead-letter topic.
    pub(crate) fn dead_letters(
        &self,
        image: &MetadataImage,
        group: &str,
    ) -> Option<DeadLetterSettings> {
        let overrides = image.configs(&ConfigResource::Group(group.into()));
        let topic = overrides.get(DEAD_LETTER_TOPIC)?.trim();
        let prefix = self
            .layers(image)
            .broker_value("errors.deadletterqueue.topic.name.prefix");
        (!topic.is_empty()).then(|| DeadLetterSettings {
            topic: topic.to_owned(),
            copies_records: overrides
                .get(COPY_RECORDS)
                .is_some_and(|text| is_true(text)),
            prefix: prefix.unwrap_or_default().trim().to_owned(),
        })
    }

    /// `errors.deadletterqueue.auto.create.topics.enable`.
    pub(crate) fn creates_dead_letter_topics(&self, image: &MetadataImage) -> bool {
        self.layers(image)
            .broker_flag("errors.deadletterqueue.auto.create.topics.enable")
    }

    /// `share.coordinator.write.timeout.ms`.
    pub(crate) fn share_write_timeout_ms(&self) -> u64 {
        let millis = self.integer("share.coordinator.write.timeout.ms");
        u64::try_from(millis).unwrap_or(0)
    }

    /// `group.share.max.share.sessions`.
    pub(crate) fn share_sessions_max(&self) -> usize {
        self.unsigned("group.share.max.share.sessions")
    }
}

/// Reads a boolean config.
pub(crate) fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

/// Renewal is on by default. As in Kafka, a boolean may be written in any case.
fn parse_may_renew(text: Option<&str>) -> bool {
    text.is_none_or(|text| !text.eq_ignore_ascii_case("false"))
}

/// Reads a value that was checked when it was set. A stored duration that is not ISO 8601 skips no
/// record.
fn parse_offset_reset(text: &str) -> ShareOffsetReset {
    let text = text.to_ascii_lowercase();
    match text.strip_prefix("by_duration:") {
        Some(age) => {
            ShareOffsetReset::ByDuration(duration::parse_iso(age).unwrap_or(Duration::MAX))
        }
        None if text == "earliest" => ShareOffsetReset::Earliest,
        None => ShareOffsetReset::Latest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_is_disabled_by_false_in_any_case() {
        let values = [None, Some("TRUE"), Some("false"), Some("False")];
        assert_eq!(values.map(parse_may_renew), [true, true, false, false]);
    }

    #[test]
    fn offset_reset_strategies_are_parsed() {
        assert_eq!(parse_offset_reset("latest"), ShareOffsetReset::Latest);
        assert_eq!(parse_offset_reset("Earliest"), ShareOffsetReset::Earliest);
        let before = |seconds| ShareOffsetReset::ByDuration(Duration::from_secs_f64(seconds));
        assert_eq!(parse_offset_reset("by_duration:PT1S"), before(1.0));
        assert_eq!(
            parse_offset_reset("by_duration:P1DT2H3M4.5S"),
            before(93_784.5)
        );
    }
}
