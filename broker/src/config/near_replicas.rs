//! `replica.selector.class`: whether clients that say where they are read from a replica near them (KIP-392).

use thalweg_metadata::start::Settings;

/// Kafka's selector, and the only one there is without Java.
const BY_RACK: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Whether a value of the setting names it.
pub(super) fn is_by_rack(class: &str) -> bool {
    class.trim() == BY_RACK
}

/// What to say of a selector that somebody wrote for Kafka.
pub(super) fn doubt(settings: &Settings) -> Option<String> {
    let class = settings.given("replica.selector.class")?.trim();
    let is_own = !class.is_empty() && !is_by_rack(class);
    is_own.then(|| {
        format!(
            "replica.selector.class: {class} is not supported, so clients fetch from leaders; {BY_RACK} is built in"
        )
    })
}
