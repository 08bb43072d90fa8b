//! What is done to the disk of a stopped node: its folders are moved, or it gets recovered metadata.

use std::error::Error;
use std::io;
use std::path::Path;

use thalweg_cluster::metadata_log;
use thalweg_cluster::survivors::StoppedNode;
use thalweg_log::disk::{Disk, DiskFile, OpenMode, SimDisk};
use thalweg_metadata::MetadataImage;
use thalweg_model::Tick;

use super::SimNode;
use super::metadata::random_uuid;
use crate::control_message::ClusterName;

const DATA: &str = "/data";
const AWAY: &str = "/away";

impl SimNode {
    /// The folders whose names have this prefix vanish, as with a volume that is not mounted.
    pub(crate) fn hide_folders(&mut self, prefix: &str) -> io::Result<()> {
        self.may_start_damaged = true;
        self.disk.create_dir_all(Path::new(AWAY))?;
        self.disk.sync_dir(Path::new("/"))?;
        move_folders(&self.disk, prefix, Path::new(DATA), Path::new(AWAY))
    }

    /// The hidden folders return, unless the node has new ones of their names.
    pub(crate) fn return_folders(&mut self) -> io::Result<()> {
        move_folders(&self.disk, "", Path::new(AWAY), Path::new(DATA))
    }

    /// Opens the disk as `thalweg recover` does.
    pub(crate) fn open_stopped(
        &mut self,
        at: Tick,
    ) -> Result<StoppedNode<SimDisk>, Box<dyn Error>> {
        let shard = self.open(&self.disk, 0, self.clock(at))?;
        let profile = self.profile.as_ref().ok_or("it is no member")?;
        let ids = (self.id, profile.directory, random_uuid(&mut self.random));
        Ok(StoppedNode::read(shard, ids, profile.history.clone())?)
    }

    /// Replaces the metadata log with one that has this image.
    pub(crate) fn install(
        &mut self,
        stopped: StoppedNode<SimDisk>,
        image: &MetadataImage,
        at: Tick,
    ) -> Result<(), Box<dyn Error>> {
        let (group, spec) = metadata_log::find(&stopped.shard).ok_or("it has no metadata log")?;
        let name = format!("{}.{}", spec.directory(), random_uuid(&mut self.random));
        let (folder, now) = (Path::new(DATA).join(&name), self.clock(at).wall);
        let log = metadata_log::write(&self.disk, &image.to_records(), &folder, now)?;
        sync_tree(&self.disk, Path::new(DATA))?;
        let voters = stopped.voters_in(image);
        stopped.shard.replace_log(group, (name, log), voters)?;

        let profile = self.profile.as_mut().ok_or("it is no member")?;
        (profile.recovers_without, profile.discarded_replica) = (None, None);
        profile.cluster = ClusterName::of(image);
        Ok(())
    }

    /// Completes the recovery of the quorum that the node has restarted for, if it has.
    pub(super) fn resume_recovery(&mut self, at: Tick) -> Result<(), Box<dyn Error>> {
        let Some(lost) = self
            .profile
            .as_ref()
            .and_then(|it| it.recovers_without.clone())
        else {
            return Ok(());
        };
        let (stopped, now) = (self.open_stopped(at)?, self.clock(at).wall);
        let image = stopped.recovered_image(&[stopped.survivor], |id| lost.contains(&id), now)?;
        self.install(stopped, &image, at)
    }
}

fn move_folders(disk: &SimDisk, prefix: &str, from: &Path, to: &Path) -> io::Result<()> {
    for name in disk.list(from)? {
        let target = to.join(&name);
        if disk.list(&target).is_ok_and(|files| files.is_empty()) {
            disk.remove_dir_all(&target)?;
        }
        if name.to_string_lossy().starts_with(prefix) && disk.list(&target).is_err() {
            disk.rename(&from.join(&name), &target)?;
        }
    }
    disk.sync_dir(from)?;
    disk.sync_dir(to)
}

fn sync_tree(disk: &SimDisk, path: &Path) -> io::Result<()> {
    let Ok(names) = disk.list(path) else {
        return disk.open(path, OpenMode::Write)?.sync_data();
    };
    for name in names {
        sync_tree(disk, &path.join(name))?;
    }
    disk.sync_dir(path)
}
