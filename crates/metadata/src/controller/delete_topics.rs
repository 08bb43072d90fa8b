//! Handles `DeleteTopics`.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_model::{ErrorCode, Uuid};

use super::audit::check_not_audit;
use super::{Controller, Outcome, Refusal};
use crate::image::TopicImage;
use crate::record::{MetadataRecord, TopicRemoved};

/// A topic to delete, identified by either name or id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicTarget {
    /// Its name.
    pub name: Option<String>,
    /// Its id.
    pub id: Option<Uuid>,
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The name, if it was given or the topic was there.
    pub name: Option<String>,
    /// The id; nil if it was not given and the topic was not there.
    pub id: Uuid,
    /// Why it was not deleted.
    pub refusal: Option<Refusal>,
}

impl Controller<'_> {
    /// Deletes topics, each independently.
    #[must_use]
    pub fn delete_topics(&self, targets: &[TopicTarget]) -> Outcome<Vec<DeletedTopic>> {
        let mut records = Vec::new();
        let mut removed = BTreeSet::new();
        let mut replies = Vec::new();
        let enabled = self.layers.broker_flag("delete.topic.enable");
        let (unique, duplicates) = split_duplicates(targets);
        let is_being_deleted = |topic: &TopicImage| {
            targets.iter().any(|target| {
                target.id == Some(topic.id) || target.name.as_deref() == Some(&*topic.name)
            })
        };

        for target in unique {
            let found = if enabled {
                self.find(target).and_then(|topic| {
                    if self.is_auditing() {
                        check_not_audit(&topic.name)?;
                    }
                    self.check_no_views(topic, is_being_deleted)?;
                    Ok(topic)
                })
            } else {
                let disabled = Refusal::new(
                    ErrorCode::TopicDeletionDisabled,
                    "Topic deletion is disabled.",
                );
                Err(disabled)
            };

            replies.push(match found {
                Ok(topic) => {
                    let id = topic.id;
                    // A topic may be named once by name and once by id; it is removed once.
                    if removed.insert(id) {
                        records.push(MetadataRecord::TopicRemoved(TopicRemoved { id }));
                    }
                    DeletedTopic {
                        name: Some((*topic.name).to_owned()),
                        id,
                        refusal: None,
                    }
                }
                Err(refusal) => refused(target, refusal),
            });
        }

        replies.extend(duplicates.into_iter().map(|target| {
            let field = if target.name.is_some() { "name" } else { "id" };
            refused(
                target,
                Refusal::invalid_request(format!("Duplicate topic {field}.")),
            )
        }));

        Outcome {
            records,
            reply: replies,
        }
    }

    /// Decides a `command` as if a topic were gone, and deletes that topic in the same step. If the
    /// command changes nothing, the topic stays.
    ///
    /// # Errors
    /// The topic cannot be deleted.
    ///
    /// # Panics
    /// The image contradicts itself.
    pub fn after_deleting<R>(
        &self,
        id: Uuid,
        command: impl FnOnce(&Controller<'_>) -> Outcome<R>,
    ) -> Result<Outcome<R>, Refusal> {
        let target = TopicTarget {
            name: None,
            id: Some(id),
        };
        let deletion = self.delete_topics(&[target]);
        if let Some(refusal) = deletion.reply.into_iter().find_map(|it| it.refusal) {
            return Err(refusal);
        }
        let applied = self.image.apply(&deletion.records);
        let (image, _) = applied.expect("the image has the topic");
        let mut outcome = command(&Controller {
            image: &image,
            ..*self
        });
        if !outcome.records.is_empty() {
            outcome.records.splice(..0, deletion.records);
        }
        Ok(outcome)
    }

    fn find(&self, target: &TopicTarget) -> Result<&Arc<TopicImage>, Refusal> {
        match (&target.name, target.id) {
            (Some(name), None) => self.image.topic(name).ok_or_else(|| {
                Refusal::new(
                    ErrorCode::UnknownTopicOrPartition,
                    "This server does not host this topic-partition.",
                )
            }),
            (None, Some(id)) => self.image.topic_by_id(id).ok_or_else(|| {
                Refusal::new(
                    ErrorCode::UnknownTopicId,
                    "This server does not host this topic ID.",
                )
            }),
            (Some(_), Some(_)) => Err(Refusal::invalid_request(
                "You may not specify both topic name and topic id.",
            )),
            (None, None) => Err(Refusal::invalid_request(
                "Neither topic name nor id were specified.",
            )),
        }
    }
}

fn refused(target: &TopicTarget, refusal: Refusal) -> DeletedTopic {
    DeletedTopic {
        name: target.name.clone(),
        id: target.id.unwrap_or(Uuid::NIL),
        refusal: Some(refusal),
    }
}

/// Returns the unique targets, and one copy of each duplicate. Malformed targets never count as
/// duplicates.
fn split_duplicates(targets: &[TopicTarget]) -> (Vec<&TopicTarget>, Vec<&TopicTarget>) {
    let key = |target: &TopicTarget| (target.name.clone(), target.id);
    let is_valid = |target: &TopicTarget| target.name.is_some() != target.id.is_some();

    let mut seen = BTreeSet::new();
    let mut duplicates = BTreeSet::new();
    for target in targets.iter().filter(|target| is_valid(target)) {
        if !seen.insert(key(target)) {
            duplicates.insert(key(target));
        }
    }

    let mut reported = BTreeSet::new();
    let mut unique = Vec::new();
    let mut duplicate_targets = Vec::new();
    for target in targets {
        if !duplicates.contains(&key(target)) {
            unique.push(target);
        } else if reported.insert(key(target)) {
            duplicate_targets.push(target);
        }
    }

    (unique, duplicate_targets)
}
