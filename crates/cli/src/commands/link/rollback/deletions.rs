//! Finds the keys that were deleted here and whose tombstones compaction has removed.

use std::collections::{BTreeMap, BTreeSet};

use super::Route;
use crate::client::OffsetAt;
use crate::commands::link::scan::{Scan, hash, offset, unreadable};
use crate::failure::Failure;

/// The keys that have a value at the source and no record here.
#[derive(Default)]
pub(super) struct Missed {
    pub(super) keys: Vec<Vec<u8>>,
    /// How many others may have been aborted or never copied instead. After compaction, the logs do not tell.
    pub(super) doubtful: usize,
}

/// The source ends at `source_end` after the copy.
pub(super) async fn missed(route: &Route, source_end: i64) -> Result<Missed, Failure> {
    let (source, local, partition) = (&route.source, &route.local, &route.partition);
    let start = offset(local, partition, OffsetAt::Earliest).await?;
    if start > route.promoted {
        // No key can pass the test of the log start offset at the end.
        return Ok(Missed::default());
    }
    let (mut here, mut present) = (Scan::new(local, partition, start, None), BTreeSet::new());
    while let Some(record) = here.next().await? {
        present.extend(record.key);
    }
    let source_start = offset(source, partition, OffsetAt::Earliest).await?;
    let mut there = Scan::new(source, partition, source_start, Some(source_end));
    let mut absent = BTreeMap::new();
    while let Some(fetched) = there.fetch().await? {
        let visited = fetched.for_each(|record| {
            if let Some(key) = record.key.filter(|key| !present.contains(&hash(key))) {
                match record.value {
                    Some(_) => absent.insert(key.to_vec(), record.offset.value()),
                    None => absent.remove(key),
                };
            }
            Ok(())
        });
        visited.map_err(unreadable)?;
    }
    // Only above the log start offset does a missing key prove a tombstone; below it, retention may be the cause. A record that was
    // copied back had some offset here from the promotion on.
    let start = offset(local, partition, OffsetAt::Earliest).await?;
    absent.retain(|_, offset| route.promoted.min(*offset) >= start);
    let all = absent.len();
    absent.retain(|_, offset| !route.is_forced || *offset >= route.promoted);
    Ok(Missed {
        doubtful: all - absent.len(),
        keys: absent.into_keys().collect(),
    })
}
