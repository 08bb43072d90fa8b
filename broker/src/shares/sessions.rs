//! Share sessions: what a member reads is named once, and its requests follow each other by number.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_coordinator::share::ShareKey;
use thalweg_coordinator::{GroupId, MemberId};
use thalweg_model::{ErrorCode, Uuid};

use crate::limits::SHARED_PARTITIONS_MAX;
use crate::net::ConnectionId;

/// A member of a group.
pub(crate) type SessionKey = (GroupId, MemberId);

/// A partition by its topic's id.
type Named = (Uuid, i32);

/// What a request says of its session.
#[derive(Debug, Default)]
pub(crate) struct Wish {
    /// 0 begins a session, -1 ends it.
    pub(crate) epoch: i32,
    pub(crate) named: Vec<Named>,
    pub(crate) forgotten: Vec<Named>,
}

#[derive(Debug, Default)]
struct Session {
    next_epoch: i32,
    partitions: BTreeSet<Named>,
    /// The partitions whose loaded state this session has compared with the coordinator's.
    checked: BTreeSet<Named>,
    /// The one that came first the last time.
    first: Option<Named>,
    /// Where it was last heard of.
    connection: Option<ConnectionId>,
}

/// The sessions of a node.
#[derive(Debug, Default)]
pub(super) struct Sessions(BTreeMap<SessionKey, Session>);

impl Sessions {
    /// Finds out what a member wants to read. A session that ends has nothing more.
    pub(super) fn open(
        &mut self,
        key: &SessionKey,
        wish: Wish,
        connection: ConnectionId,
        sessions_max: usize,
    ) -> Result<Vec<Named>, ErrorCode> {
        if wish.epoch == 0 {
            self.0.remove(key);
            if self.0.len() >= sessions_max {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            self.0.insert(key.clone(), Session::default());
        }
        let session = self.0.get_mut(key);
        let session = session.ok_or(ErrorCode::ShareSessionNotFound)?;
        if wish.epoch < 0 {
            return Ok(Vec::new());
        }
        if wish.epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.next_epoch = wish.epoch.checked_add(1).unwrap_or(1);
        session.connection = Some(connection);
        let partitions = &mut session.partitions;
        // One that is both is named for what is said of its records.
        partitions.extend(wish.named);
        for partition in &wish.forgotten {
            partitions.remove(partition);
            session.checked.remove(partition);
        }
        if partitions.len() > SHARED_PARTITIONS_MAX {
            self.0.remove(key);
            return Err(ErrorCode::InvalidRequest);
        }
        // Another one comes first each time.
        let (before, behind): (Vec<Named>, Vec<Named>) = match session.first {
            Some(first) => partitions.iter().partition(|of| **of <= first),
            None => (Vec::new(), partitions.iter().copied().collect()),
        };
        let in_turn: Vec<Named> = behind.into_iter().chain(before).collect();
        session.first = in_turn.first().copied();
        Ok(in_turn)
    }

    /// Whether some member reads a partition for its group.
    pub(super) fn read(&self, key: &ShareKey) -> bool {
        let mut sessions = self.0.iter();
        sessions.any(|((group, _), session)| {
            *group == key.group && session.partitions.contains(&(key.topic, key.partition))
        })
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

    /// Ends a session.
    pub(super) fn end(&mut self, key: &SessionKey) {
        self.0.remove(key);
    }

    /// Ends the sessions of a connection that is gone: whose they were.
    pub(super) fn end_of(&mut self, connection: ConnectionId) -> Vec<SessionKey> {
        let is_theirs = |of: &Session| of.connection == Some(connection);
        let ended = self.0.extract_if(.., |_, session| is_theirs(session));
        ended.map(|(key, _)| key).collect()
    }
}
