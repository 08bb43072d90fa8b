//! Share sessions, which remember a member's partitions and order its requests by epoch.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_coordinator::share::ShareKey;
use thalweg_coordinator::{GroupId, MemberId};
use thalweg_model::{ErrorCode, Uuid};

use crate::limits::SHARE_SESSION_PARTITIONS_MAX;
use crate::net::ConnectionId;

/// A member of a group.
pub(crate) type SessionKey = (GroupId, MemberId);

/// A partition by its topic's id.
type PartitionId = (Uuid, i32);

/// The fields of a request that concern its session.
#[derive(Debug, Default)]
pub(crate) struct SessionRequest {
    /// 0 begins a session, -1 ends it.
    pub(crate) epoch: i32,
    pub(crate) named: Vec<PartitionId>,
    pub(crate) forgotten: Vec<PartitionId>,
}

#[derive(Debug, Default)]
struct Session {
    next_epoch: i32,
    partitions: BTreeSet<PartitionId>,
    /// The partitions whose loaded state this session has compared with the coordinator's.
    checked: BTreeSet<PartitionId>,
    /// The partition that was served first in the previous request.
    first: Option<PartitionId>,
    /// The connection of the latest request.
    connection: Option<ConnectionId>,
}

/// The sessions of a node.
#[derive(Debug, Default)]
pub(super) struct Sessions(BTreeMap<SessionKey, Session>);

impl Sessions {
    /// Updates a session and returns its partitions. A closing session has none.
    pub(super) fn open(
        &mut self,
        key: &SessionKey,
        request: SessionRequest,
        connection: ConnectionId,
        sessions_max: usize,
    ) -> Result<Vec<PartitionId>, ErrorCode> {
        if request.epoch == 0 {
            self.0.remove(key);
            if self.0.len() >= sessions_max {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            self.0.insert(key.clone(), Session::default());
        }
        let session = self.0.get_mut(key);
        let session = session.ok_or(ErrorCode::ShareSessionNotFound)?;
        if request.epoch < 0 {
            return Ok(Vec::new());
        }
        if request.epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.next_epoch = request.epoch.checked_add(1).unwrap_or(1);
        session.connection = Some(connection);
        let partitions = &mut session.partitions;
        // A partition that is both named and forgotten is named only for its acknowledgements.
        partitions.extend(request.named);
        for partition in &request.forgotten {
            partitions.remove(partition);
            session.checked.remove(partition);
        }
        if partitions.len() > SHARE_SESSION_PARTITIONS_MAX {
            self.0.remove(key);
            return Err(ErrorCode::InvalidRequest);
        }
        // Rotate the partitions, so that none of them starves.
        let (before, behind): (Vec<PartitionId>, Vec<PartitionId>) = match session.first {
            Some(first) => partitions.iter().partition(|of| **of <= first),
            None => (Vec::new(), partitions.iter().copied().collect()),
        };
        let in_turn: Vec<PartitionId> = behind.into_iter().chain(before).collect();
        session.first = in_turn.first().copied();
        Ok(in_turn)
    }

    /// Whether some member reads a partition for its group.
    pub(super) fn read(&self, key: &ShareKey) -> bool {
        let first = (key.group.clone(), MemberId::from(""));
        self.0
            .range(first..)
            .take_while(|((group, _), _)| *group == key.group)
            .any(|(_, session)| session.partitions.contains(&(key.topic, key.partition)))
    }

    /// Whether a session has checked a partition for an offset reset.
    pub(super) fn is_checked(&self, session: &SessionKey, key: &ShareKey) -> bool {
        let session = self.0.get(session);
        session.is_some_and(|session| session.checked.contains(&(key.topic, key.partition)))
    }

    /// Records a successful check for an offset reset.
    pub(super) fn mark_checked(&mut self, session: &SessionKey, key: &ShareKey) {
        if let Some(session) = self.0.get_mut(session) {
            session.checked.insert((key.topic, key.partition));
        }
    }

    pub(super) fn end(&mut self, key: &SessionKey) {
        self.0.remove(key);
    }

    /// Ends the sessions of a closed connection, and returns their members.
    pub(super) fn end_of(&mut self, connection: ConnectionId) -> Vec<SessionKey> {
        let is_theirs = |session: &Session| session.connection == Some(connection);
        let ended = self.0.extract_if(.., |_, session| is_theirs(session));
        ended.map(|(key, _)| key).collect()
    }
}
