//! Validation of new topic names.

use thalweg_model::defect::{self, Defect};
use thalweg_model::{AUDIT_TOPIC, ErrorCode, check_topic_name};

use super::{Controller, Refusal};

impl Controller<'_> {
    /// Checks the name of a new topic against Kafka's rules and the topics that exist.
    pub(super) fn check_new_name(&self, name: &str) -> Result<(), Refusal> {
        check_topic_name(name)?;
        if self.image.topic(name).is_some() && !defect::is_on(Defect::TopicMadeTwice) {
            let message = format!("Topic '{name}' already exists.");
            return Err(Refusal::new(ErrorCode::TopicAlreadyExists, message));
        }
        // A similar name must not keep the audit topic from being created.
        match self.colliding(name).filter(|_| name != AUDIT_TOPIC) {
            Some(existing) => Err(Refusal::new(
                ErrorCode::InvalidTopicException,
                format!("Topic '{name}' collides with existing topic: {existing}"),
            )),
            None => Ok(()),
        }
    }

    /// Finds a topic whose metric name would collide: metrics treat `.` and `_` as the same.
    fn colliding(&self, name: &str) -> Option<&str> {
        // These are the spellings of the name so far with which some topic begins.
        let mut parts = name.split(['.', '_']);
        let mut prefixes = vec![parts.next()?.to_owned()];
        for part in parts {
            let longer = prefixes
                .iter()
                .flat_map(|it| [format!("{it}.{part}"), format!("{it}_{part}")]);
            prefixes = longer
                .filter(|prefix| self.image.has_topic_prefix(prefix))
                .collect();
        }
        let found = prefixes.iter().find_map(|name| self.image.topic(name));
        found
            .filter(|_| name.contains(['.', '_']))
            .map(|topic| &*topic.name)
    }
}
