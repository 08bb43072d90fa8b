//! What nothing names any more: all that the bucket has of a deleted topic, or what it had of a partition that is not tiered any more. It goes,
//! however long that takes and however often the node is killed meanwhile: a file for each remembers it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use thalweg_log::GroupId;
use thalweg_log::partition::TierList;
use thalweg_model::{LeaderEpoch, TopicPartition, Uuid};
use thalweg_replica::TierStatus;
use tokio::time::sleep;

use super::{TierError, Tiered, names};

/// Where the files are, in the data directory.
const FOLDER: &str = "tiered-removals";

/// Objects that are to go.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Leftover {
    /// What their names begin with.
    folder: String,
    /// The highest id that may go; none if the topic was deleted. It is written before the end of tiering commits, and is no proof of that.
    ended: Option<TierList>,
}

impl Leftover {
    fn text(&self) -> String {
        match self.ended {
            Some(list) => format!("{} {} {}\n", self.folder, list.epoch.value(), list.number),
            None => format!("{}\n", self.folder),
        }
    }

    fn read(text: &str) -> Option<Self> {
        let mut words = text.strip_suffix('\n')?.split(' ');
        let folder = words.next()?.to_owned();
        let ended = match words.next() {
            Some(epoch) => Some(TierList {
                epoch: LeaderEpoch::from_wire(epoch.parse().ok()?)?,
                number: words.next()?.parse().ok()?,
            }),
            None => None,
        };
        folder.ends_with('/').then_some(Self { folder, ended })
    }

    fn has(&self, name: &str) -> bool {
        let is_over = |ended| names::id(name).is_some_and(|id| id <= ended);
        self.ended.is_none_or(is_over)
    }
}

/// Removes what nothing names any more.
pub(crate) async fn keep_removing(tiered: Rc<Tiered>) {
    if tiered.bucket.is_none() {
        return;
    }
    loop {
        let more = tiered.removals.notified();
        let mut is_left = false;
        for (_, leftover) in leftovers(&tiered.removals()) {
            match tiered.remove_leftover(&leftover).await {
                Ok(is_gone) => is_left |= !is_gone,
                Err(error) => {
                    is_left = true;
                    tiered.note_not_removed(&error);
                }
            }
        }
        if is_left {
            sleep(tiered.config.tier_interval()).await;
        } else {
            more.await;
        }
    }
}

/// What is remembered, and where.
fn leftovers(folder: &Path) -> Vec<(PathBuf, Leftover)> {
    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    let read = files.filter_map(|file| {
        let path = file.path();
        let text = fs::read_to_string(&path).ok()?;
        Some((path, Leftover::read(&text)?))
    });
    read.collect()
}

fn note_name(TopicPartition { topic, partition }: TopicPartition) -> String {
    format!("{topic}.{partition}")
}

/// Writes a file whole or not at all.
fn remember(folder: &Path, name: &str, leftover: &Leftover) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    let aside = folder.join(format!("{name}.part"));
    let mut file = File::create(&aside)?;
    file.write_all(leftover.text().as_bytes())?;
    file.sync_all()?;
    fs::rename(&aside, folder.join(name))?;
    File::open(folder)?.sync_all()
}

impl Tiered {
    fn removals(&self) -> PathBuf {
        self.config.data().join(FOLDER)
    }

    /// Replicas go with their topics: notes of what the bucket may have something.
    pub(crate) fn forget_tiers(&self, groups: impl Iterator<Item = GroupId>) {
        let mut topics = Vec::new();
        for status in groups.filter_map(|group| self.partitions.tier(group)) {
            let note = self.removals().join(note_name(status.partition));
            if status.is_copied || status.tier.is_some() || note.exists() {
                topics.push((status.partition.topic, status.topic_name));
            }
        }
        topics.sort_unstable();
        topics.dedup();
        for (id, name) in topics {
            self.forget_tier_of(&name, id);
        }
    }

    fn forget_tier_of(&self, name: &str, id: Uuid) {
        let leftover = Leftover {
            folder: names::topic_folder(name, id),
            ended: None,
        };
        self.remember_leftover(&id.to_string(), &leftover);
    }

    /// A partition is not tiered any more: notes that what a list and those before it named is to go.
    pub(super) fn forget_tier_until(&self, status: &TierStatus, ended: TierList) {
        let leftover = Leftover {
            folder: names::folder(&status.topic_name, status.partition),
            ended: Some(ended),
        };
        self.remember_leftover(&note_name(status.partition), &leftover);
    }

    fn remember_leftover(&self, file: &str, leftover: &Leftover) {
        if let Err(error) = remember(&self.removals(), file, leftover) {
            let folder = &leftover.folder;
            tracing::warn!(%error, "cannot schedule the deletion of {folder} in the bucket; delete it manually");
        }
        self.removals.notify_one();
    }

    /// Removes objects; whether there were none any more.
    async fn remove_leftover(self: &Rc<Self>, leftover: &Leftover) -> Result<bool, TierError> {
        self.ownership.require()?;
        let Some(live) = self.objects_to_keep(leftover).await? else {
            return Ok(false);
        };
        let (bucket, of) = (self.bucket()?, leftover.clone());
        let work = move || {
            let mut found = bucket.list(&of.folder)?;
            found.retain(|name| of.has(name) && !live.contains(name));
            for name in &found {
                bucket.remove(name)?;
            }
            Ok::<_, super::BucketError>(found.is_empty())
        };
        // A copy that was given up may arrive late: only a look that finds nothing is the last.
        let is_gone = self.copiers.run(work).await??;
        if is_gone {
            // Read again: a note may have been replaced meanwhile. That of a topic settles those of its partitions.
            for (file, note) in leftovers(&self.removals()) {
                let is_covered =
                    leftover.ended.is_none() && note.folder.starts_with(&leftover.folder);
                if is_covered || note == *leftover {
                    fs::remove_file(file).map_err(|error| TierError::Local(error.to_string()))?;
                }
            }
        }
        Ok(is_gone)
    }

    /// The objects that committed state still names; none while that is unknown or about to change.
    async fn objects_to_keep(
        self: &Rc<Self>,
        leftover: &Leftover,
    ) -> Result<Option<BTreeSet<String>>, TierError> {
        let Some(ended) = leftover.ended else {
            let is_uploading = self.tended.borrow().contains(&leftover.folder);
            return Ok((!is_uploading).then(BTreeSet::new));
        };
        let group = self.partitions.find(|spec| {
            leftover.folder.starts_with(&spec.topic_name)
                && names::folder(&spec.topic_name, spec.topic_partition()) == leftover.folder
        });
        // Only the leader knows all that is committed.
        let is_decided = |group: &GroupId| {
            let led = self.tier_led(*group);
            led.is_ok_and(|(status, _)| status.tier.is_none_or(|tier| tier.list > ended))
        };
        match group.filter(is_decided) {
            Some(group) => self.live_objects(group).await.map(Some),
            None => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_to_go_is_remembered_whole() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join(FOLDER);
        let list = |epoch, number| TierList {
            epoch: LeaderEpoch::from_wire(epoch).unwrap(),
            number,
        };
        let all = Leftover {
            folder: "a.b-x/".to_owned(),
            ended: None,
        };
        let some = Leftover {
            folder: "a.b-x/7/".to_owned(),
            ended: Some(list(3, 9)),
        };
        remember(&folder, "x", &all).unwrap();
        remember(&folder, "x.7", &some).unwrap();
        // What a crash left while a file was written.
        fs::write(folder.join("y.part"), "c-y/4").unwrap();
        let mut found: Vec<_> = leftovers(&folder).into_iter().map(|(_, of)| of).collect();
        found.sort_by_key(|of| of.folder.len());
        assert_eq!(found, [all.clone(), some.clone()]);
        let object = |epoch, number| names::list("a.b-x/7/", list(epoch, number));
        assert!(all.has(&object(4, 0)) && all.has("a.b-x/notes"));
        assert!(some.has(&object(3, 9)) && some.has(&object(2, 10)));
        assert!(!some.has(&object(3, 10)) && !some.has(&object(4, 0)));
    }
}
