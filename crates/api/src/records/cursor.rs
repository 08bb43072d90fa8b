//! Where a reader continues: the next offset of each partition, as a text that fits into a URL.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use thalweg_model::Uuid;

use crate::error::ApiError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) topic: Uuid,
    /// Partitions that are added later are read too.
    pub(super) is_whole_topic: bool,
    pub(super) next: BTreeMap<i32, i64>,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}.{}",
            if self.is_whole_topic { "all" } else { "some" },
            self.topic
        )?;
        self.next
            .iter()
            .try_for_each(|(partition, offset)| write!(f, ".{partition}-{offset}"))
    }
}

impl FromStr for Cursor {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let parse = || {
            let mut parts = text.split('.');
            let is_whole_topic = match parts.next()? {
                "all" => true,
                "some" => false,
                _ => return None,
            };
            let topic = parts.next()?.parse().ok()?;
            let next = parts.map(|part| {
                let (partition, offset) = part.split_once('-')?;
                Some((partition.parse().ok()?, offset.parse().ok()?))
            });
            let next = next.collect::<Option<_>>()?;
            Some(Self {
                topic,
                is_whole_topic,
                next,
            })
        };
        parse()
            .ok_or_else(|| ApiError::invalid("the cursor is not one that a response has returned"))
    }
}
