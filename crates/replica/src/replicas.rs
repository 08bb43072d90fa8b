//! The replicas of a shard by their group ids.
//!
//! Every message looks its replica up a dozen times. Ids are assigned in sequence, so the position in
//! an array can usually be computed, and is otherwise searched among the ids alone.

use std::ops::Index;

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;

use crate::partition::Replica;

/// A map that iterates in the order of the ids.
#[derive(Debug)]
pub(crate) struct Replicas<D: Disk> {
    ids: Vec<GroupId>,
    /// Without the boxes, a removal would move kilobytes for each later replica.
    replicas: Vec<Box<Replica<D>>>,
}

impl<D: Disk> Default for Replicas<D> {
    fn default() -> Self {
        Self {
            ids: Vec::new(),
            replicas: Vec::new(),
        }
    }
}

impl<D: Disk> Replicas<D> {
    /// The position of an id, or else where it would be inserted.
    fn search(&self, group: GroupId) -> Result<usize, usize> {
        let from_end = self.ids.last().and_then(|last| last.0.checked_sub(group.0));
        let from_end = from_end.and_then(|distance| usize::try_from(distance).ok());
        match from_end.and_then(|distance| (self.ids.len() - 1).checked_sub(distance)) {
            Some(at) if self.ids[at] == group => Ok(at),
            Some(_) | None => self.ids.binary_search(&group),
        }
    }

    pub(crate) fn get(&self, &group: &GroupId) -> Option<&Replica<D>> {
        self.search(group).ok().map(|at| &*self.replicas[at])
    }

    pub(crate) fn get_mut(&mut self, &group: &GroupId) -> Option<&mut Replica<D>> {
        self.search(group).ok().map(|at| &mut *self.replicas[at])
    }

    pub(crate) fn contains_key(&self, &group: &GroupId) -> bool {
        self.search(group).is_ok()
    }

    pub(crate) fn insert(&mut self, replica: Replica<D>) {
        let at = self.search(replica.id).expect_err("group ids are unique");
        self.ids.insert(at, replica.id);
        self.replicas.insert(at, Box::new(replica));
    }

    pub(crate) fn remove(&mut self, &group: &GroupId) -> Option<Replica<D>> {
        let at = self.search(group).ok()?;
        self.ids.remove(at);
        Some(*self.replicas.remove(at))
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &GroupId> {
        self.ids.iter()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Replica<D>> + Clone {
        self.values_from(GroupId(0))
    }

    pub(crate) fn values_from(&self, first: GroupId) -> impl Iterator<Item = &Replica<D>> + Clone {
        let start = self.ids.partition_point(|&id| id < first);
        self.replicas[start..].iter().map(AsRef::as_ref)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Replica<D>> {
        self.replicas.iter_mut().map(AsMut::as_mut)
    }
}

impl<D: Disk> Index<&GroupId> for Replicas<D> {
    type Output = Replica<D>;

    fn index(&self, group: &GroupId) -> &Replica<D> {
        self.get(group).expect("the caller knows the replica")
    }
}
