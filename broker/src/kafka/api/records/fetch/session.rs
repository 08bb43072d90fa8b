//! Fetch sessions (KIP-227), which let a client list its partitions once instead of in every fetch.

use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_model::{ErrorCode, Tick};
use thalweg_wire::messages::FetchRequest;

use super::idle::IdlePartitions;
use super::requested::{RequestedPartition, take_partitions, update};
use crate::limits::FETCH_SESSION_IDLE;

#[derive(Debug)]
struct Session {
    /// The principal that created the session; no other may use it.
    owner: Rc<str>,
    next_epoch: i32,
    /// Whether its topics are named by their ids. Java's consumer uses names while a topic has no id.
    has_topic_ids: bool,
    requested: Vec<RequestedPartition>,
    idle: Option<IdlePartitions>,
    last_used: Tick,
    /// Whether an in-flight fetch currently holds the partitions.
    in_flight: bool,
}

/// The sessions of a node.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    sessions: BTreeMap<i32, Session>,
    last_id: i32,
}

/// How a fetch relates to sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FetchKind {
    /// The response has every partition; no session is kept.
    Sessionless,
    /// The response has every partition; the next fetch in this session may be incremental.
    Full(i32),
    /// The response has only the partitions that changed.
    Incremental(i32),
}

impl FetchKind {
    /// The session id for the response.
    pub(super) fn id(self) -> i32 {
        match self {
            Self::Sessionless => 0,
            Self::Full(id) | Self::Incremental(id) => id,
        }
    }
}

/// A fetch's partitions, taken from its session or from the request alone.
#[derive(Debug)]
pub(super) struct FetchContext {
    pub(super) kind: FetchKind,
    /// The partitions to read, in order.
    pub(super) requested: Vec<RequestedPartition>,
    pub(super) idle: Option<IdlePartitions>,
}

impl Sessions {
    /// The number of cached sessions.
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Resolves the session and the partitions of a fetch request.
    pub(super) fn open(
        &mut self,
        request: &mut FetchRequest,
        version: i16,
        now: Tick,
        sessions_max: usize,
        principal: &Rc<str>,
    ) -> Result<FetchContext, ErrorCode> {
        let (id, epoch) = (request.session_id, request.session_epoch);
        let has_topic_ids = version >= 13;
        if version < 7 || (id == 0 && epoch == -1) {
            return Ok(FetchContext {
                kind: FetchKind::Sessionless,
                requested: take_partitions(request),
                idle: None,
            });
        }

        if epoch <= 0 {
            // Epoch 0 begins a session, -1 ends it with a last full fetch.
            if self
                .sessions
                .get(&id)
                .is_some_and(|session| session.owner == *principal)
            {
                self.sessions.remove(&id);
            }
            let requested = take_partitions(request);
            let kind = if epoch == 0 {
                self.create(now, sessions_max, principal, has_topic_ids)
            } else {
                FetchKind::Sessionless
            };
            return Ok(FetchContext {
                kind,
                requested,
                idle: None,
            });
        }

        let session = self
            .sessions
            .get_mut(&id)
            .filter(|session| session.owner == *principal)
            .ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.next_epoch != epoch || session.in_flight {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.has_topic_ids != has_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }

        session.next_epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        session.last_used = now;
        session.in_flight = true;
        let mut requested = std::mem::take(&mut session.requested);
        if let Some(idle) = &mut session.idle {
            idle.wake_for((request, version), now, &mut requested);
        }
        update(&mut requested, request);
        Ok(FetchContext {
            kind: FetchKind::Incremental(id),
            requested,
            idle: session.idle.take(),
        })
    }

    /// Returns the partitions to their session. The caller puts those that returned data last, so
    /// that the others are read first next time.
    pub(super) fn close(&mut self, context: FetchContext, now: Tick) {
        let (FetchKind::Full(id) | FetchKind::Incremental(id)) = context.kind else {
            return;
        };
        if let Some(session) = self.sessions.get_mut(&id) {
            (session.requested, session.idle) = (context.requested, context.idle);
            session.in_flight = false;
            session.last_used = now;
        }
    }

    fn create(
        &mut self,
        now: Tick,
        sessions_max: usize,
        owner: &Rc<str>,
        has_topic_ids: bool,
    ) -> FetchKind {
        if self.sessions.len() >= sessions_max {
            let idle = self
                .sessions
                .iter()
                .min_by_key(|(_, session)| session.last_used);
            let idle = idle.map(|(&id, session)| (id, now.since(session.last_used)));
            match idle {
                Some((id, since)) if since >= FETCH_SESSION_IDLE => self.sessions.remove(&id),
                Some(_) | None => return FetchKind::Sessionless,
            };
        }

        self.last_id = if self.last_id == i32::MAX {
            1
        } else {
            self.last_id + 1
        };
        while self.sessions.contains_key(&self.last_id) {
            self.last_id = if self.last_id == i32::MAX {
                1
            } else {
                self.last_id + 1
            };
        }

        let session = Session {
            owner: Rc::clone(owner),
            next_epoch: 1,
            has_topic_ids,
            requested: Vec::new(),
            idle: None,
            last_used: now,
            in_flight: true,
        };
        self.sessions.insert(self.last_id, session);
        FetchKind::Full(self.last_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};

    const SESSIONS_MAX: usize = 10;

    fn request(id: i32, epoch: i32, partitions: &[(i32, i64)]) -> FetchRequest {
        let partitions = partitions
            .iter()
            .map(|&(partition, fetch_offset)| FetchPartition {
                partition,
                fetch_offset,
                ..FetchPartition::default()
            });
        let topic = FetchTopic {
            topic: "t".into(),
            partitions: partitions.collect(),
            ..FetchTopic::default()
        };
        FetchRequest {
            session_id: id,
            session_epoch: epoch,
            topics: if topic.partitions.is_empty() {
                Vec::new()
            } else {
                vec![topic]
            },
            ..FetchRequest::default()
        }
    }

    fn offsets(context: &FetchContext) -> Vec<(i32, i64)> {
        let requested = context.requested.iter();
        requested
            .map(|w| (w.partition.partition, w.partition.fetch_offset))
            .collect()
    }

    #[test]
    fn incremental_fetch_adds_updates_and_forgets_partitions() {
        let mut sessions = Sessions::default();
        let now = Tick(0);
        let context = sessions
            .open(
                &mut request(0, 0, &[(0, 5), (1, 6)]),
                11,
                now,
                SESSIONS_MAX,
                &Rc::from(""),
            )
            .unwrap();
        let id = context.kind.id();
        assert_eq!(context.kind, FetchKind::Full(id));
        sessions.close(context, now);

        let context = sessions
            .open(
                &mut request(id, 1, &[(1, 9), (2, 1)]),
                11,
                now,
                SESSIONS_MAX,
                &Rc::from(""),
            )
            .unwrap();
        assert_eq!(context.kind, FetchKind::Incremental(id));
        assert_eq!(offsets(&context), [(0, 5), (1, 9), (2, 1)]);
        sessions.close(context, now);

        let mut twice = request(id, 2, &[(7, 1), (1, 3), (4, 2), (1, 10), (7, 5)]);
        let context = sessions
            .open(&mut twice, 11, now, SESSIONS_MAX, &Rc::from(""))
            .unwrap();
        let known = [(0, 5), (1, 10), (2, 1), (4, 2), (7, 5)];
        assert_eq!(offsets(&context), known);
        sessions.close(context, now);

        let mut forget = request(id, 3, &[]);
        forget.forgotten_topics_data = vec![ForgottenTopic {
            topic: "t".into(),
            partitions: vec![0],
            ..Default::default()
        }];
        let context = sessions
            .open(&mut forget, 11, now, SESSIONS_MAX, &Rc::from(""))
            .unwrap();
        assert_eq!(offsets(&context), known[1..]);
    }

    #[test]
    fn session_is_usable_only_by_its_principal() {
        let mut sessions = Sessions::default();
        let (alice, bob) = (Rc::from("User:alice"), Rc::from("User:bob"));
        let mut open = |id, epoch, principal| {
            let mut request = request(id, epoch, &[(0, 5)]);
            sessions.open(&mut request, 11, Tick(0), SESSIONS_MAX, principal)
        };
        let id = open(0, 0, &alice).unwrap().kind.id();
        assert_eq!(
            open(id, 1, &bob).err(),
            Some(ErrorCode::FetchSessionIdNotFound)
        );
        assert!(open(id, -1, &bob).is_ok(), "the session stays open");
        assert_eq!(
            open(id, 7, &alice).err(),
            Some(ErrorCode::InvalidFetchSessionEpoch)
        );
    }

    #[test]
    fn wrong_sessions_and_epochs_are_refused() {
        let mut sessions = Sessions::default();
        let context = sessions
            .open(
                &mut request(0, 0, &[(0, 5)]),
                11,
                Tick(0),
                SESSIONS_MAX,
                &Rc::from(""),
            )
            .unwrap();
        let id = context.kind.id();
        sessions.close(context, Tick(0));

        let mut open = |id, epoch| {
            sessions
                .open(
                    &mut request(id, epoch, &[]),
                    11,
                    Tick(0),
                    SESSIONS_MAX,
                    &Rc::from(""),
                )
                .err()
        };
        assert_eq!(open(id + 1, 1), Some(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(open(id, 2), Some(ErrorCode::InvalidFetchSessionEpoch));
        assert_eq!(open(id, -1), None);
        assert_eq!(open(id, 1), Some(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn a_session_cannot_change_between_topic_names_and_ids() {
        let refused = Some(ErrorCode::FetchSessionTopicIdError);
        for (first, second, expected) in [(12, 13, refused), (17, 12, refused), (11, 12, None)] {
            let (mut sessions, owner) = (Sessions::default(), Rc::from(""));
            let mut full = request(0, 0, &[(0, 5)]);
            let context = sessions
                .open(&mut full, first, Tick(0), SESSIONS_MAX, &owner)
                .unwrap();
            let mut next = request(context.kind.id(), 1, &[]);
            sessions.close(context, Tick(0));
            let opened = sessions.open(&mut next, second, Tick(0), SESSIONS_MAX, &owner);
            assert_eq!(opened.err(), expected, "{first} {second}");
        }
    }

    #[test]
    fn full_cache_evicts_only_idle_sessions() {
        let mut sessions = Sessions::default();
        for _ in 0..SESSIONS_MAX {
            sessions
                .open(
                    &mut request(0, 0, &[]),
                    11,
                    Tick(0),
                    SESSIONS_MAX,
                    &Rc::from(""),
                )
                .unwrap();
        }

        let context = sessions
            .open(
                &mut request(0, 0, &[]),
                11,
                Tick(1),
                SESSIONS_MAX,
                &Rc::from(""),
            )
            .unwrap();
        assert_eq!(context.kind, FetchKind::Sessionless);

        let later = Tick(0).after(FETCH_SESSION_IDLE);
        let context = sessions
            .open(
                &mut request(0, 0, &[]),
                11,
                later,
                SESSIONS_MAX,
                &Rc::from(""),
            )
            .unwrap();
        assert!(matches!(context.kind, FetchKind::Full(_)));
    }
}
