//! Keeps a process that was frozen from overwriting the documents of its successor.
//!
//! It reads the versions of the documents, confirms that it still owns the job, and writes on the
//! condition that the versions are the same. A successor can only have written after that reading.
//! External versions would save the reading, but an update that merges cannot have one.

use std::collections::HashSet;
use std::rc::Rc;

use flow_connector_api::sink::Ownership;
use flow_connector_api::{Error, Result};

use super::{Client, Outcome};
use crate::bulk::actions::{Action, Verb};
use crate::bulk::folding::{Change, fold};

const EMPTY_UPDATE: &[&[u8]] = &[br#"{"doc":{}}"#];

/// What the cluster has of a document.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stored {
    Nothing,
    Version {
        sequence: i64,
        term: i64,
    },
    /// The cluster does not tell, as when the user may not update.
    Unknown,
}

impl Stored {
    /// No document has this version.
    const IMPOSSIBLE: Self = Self::Version {
        sequence: 0,
        term: i64::MAX,
    };

    fn of(outcome: &Outcome) -> Self {
        match (outcome.status, outcome.sequence, outcome.term) {
            (404, ..) => Self::Nothing,
            (200..300, Some(sequence @ 0..), Some(term)) => Self::Version { sequence, term },
            (409, ..) => outcome
                .reason()
                .and_then(Self::in_conflict)
                .unwrap_or(Self::Unknown),
            _ => Self::Unknown,
        }
    }

    /// The message starts with the document's id, so only its end counts.
    fn in_conflict(reason: &str) -> Option<Self> {
        let (_, version) = reason
            .strip_suffix(']')?
            .rsplit_once("current document has seqNo [")?;
        let (sequence, term) = version.split_once("] and primary term [")?;
        Some(Self::Version {
            sequence: sequence.parse().ok()?,
            term: term.parse().ok()?,
        })
    }
}

/// The lines of a bulk request.
#[derive(Default)]
struct Request {
    lines: Vec<u8>,
    count: usize,
}

impl Request {
    /// Adds an action that requires the `stored` version. `body` has the parts of its second line.
    fn add(&mut self, name: &str, target: &[u8], stored: Stored, body: &[&[u8]]) {
        let condition = match stored {
            Stored::Version { sequence, term } => {
                format!(r#""if_seq_no":{sequence},"if_primary_term":{term},"#)
            }
            Stored::Nothing | Stored::Unknown => String::new(),
        };
        let head: [&[u8]; 6] = [
            b"{\"",
            name.as_bytes(),
            b"\":{",
            condition.as_bytes(),
            &target[1..],
            b"}\n",
        ];
        for part in head.iter().chain(body) {
            self.lines.extend_from_slice(part);
        }
        self.lines.extend((!body.is_empty()).then_some(b'\n'));
        self.count += 1;
    }

    fn add_change(&mut self, change: &Change<'_>, stored: Stored) {
        let document = &*change.document;
        let (name, body): (_, &[&[u8]]) = match (change.verb, stored) {
            (Verb::Delete, _) => ("delete", &[]),
            (_, Stored::Nothing) => ("create", &[document]),
            (Verb::Index, _) => ("index", &[document]),
            (Verb::Merge, Stored::Unknown) => (
                "update",
                &[br#"{"doc_as_upsert":true,"doc":"#, document, b"}"],
            ),
            // Even an update that changes nothing must outdate the version that a predecessor has.
            (Verb::Merge, _) => (
                "update",
                &[br#"{"detect_noop":false,"doc":"#, document, b"}"],
            ),
        };
        self.add(name, change.target, stored, body);
    }

    async fn send(self, client: &mut Client) -> Result<Vec<Outcome>> {
        client.send(self.lines, self.count).await
    }
}

/// Writes the actions of one request.
pub(super) struct Fence<'a> {
    ownership: Rc<dyn Ownership>,
    /// The documents whose folded change was refused. Some of its actions may still be good.
    unfolded: HashSet<&'a [u8]>,
}

impl<'a> Fence<'a> {
    pub(super) fn new(ownership: Rc<dyn Ownership>) -> Self {
        Self {
            ownership,
            unfolded: HashSet::new(),
        }
    }

    /// Makes one change to each document, and removes the actions that are done with.
    pub(super) async fn write(
        &mut self,
        client: &mut Client,
        pending: &mut Vec<Action<'a>>,
        rejected: &mut dyn FnMut(String) -> Result<()>,
    ) -> Result<()> {
        let changes = fold(pending, &self.unfolded);
        let versions = read_versions(client, &changes).await?;
        self.ownership.confirm().await?;

        let (mut is_done, mut result) = (vec![false; pending.len()], Ok(()));
        let mut finish =
            |change: &Change<'_>| change.actions.iter().for_each(|at| is_done[*at] = true);
        let (mut request, mut sent) = (Request::default(), Vec::new());
        let (mut is_unconditional, mut created) = (Vec::new(), Vec::new());
        for (change, stored) in changes.iter().zip(versions) {
            match stored {
                Ok(Stored::Nothing) if change.verb == Verb::Delete => finish(change),
                Ok(stored) => {
                    request.add_change(change, stored);
                    sent.push(change);
                    is_unconditional.push(stored == Stored::Unknown);
                    created.extend((stored == Stored::Nothing).then_some(change.target));
                }
                Err(error) => result = Err(error),
            }
        }

        let outcomes = request.send(client).await;
        if outcomes.is_err() && !created.is_empty() && self.ownership.confirm().await.is_err() {
            warn_of_late_creations("may have created", &created);
        }
        let outcomes = outcomes?;
        self.confirm_creations(client, &sent, &outcomes).await?;
        if outcomes
            .iter()
            .zip(is_unconditional)
            .any(|(it, is_so)| is_so && it.status < 300)
        {
            client.warn_of_missing_version();
        }

        for (change, outcome) in sent.into_iter().zip(outcomes) {
            match outcome.check(change.target, change.verb) {
                Ok(()) => finish(change),
                Err(Error::Rejected(_)) if change.actions.len() > 1 => {
                    self.unfolded.extend([change.target])
                }
                Err(Error::Rejected(cause)) => {
                    rejected(cause)?;
                    finish(change);
                }
                Err(error @ Error::Failed(_)) => return Err(error),
                Err(error @ (Error::Unavailable(_) | Error::Throttled(..))) => result = Err(error),
            }
        }
        let mut is_done = is_done.into_iter();
        pending.retain(|_| is_done.next() == Some(false));
        result
    }

    /// A document that a successor has deleted looks like one that never was. So a process that has
    /// lost the job deletes the documents that it has just created, unless they have changed since.
    async fn confirm_creations(
        &self,
        client: &mut Client,
        changes: &[&Change<'_>],
        outcomes: &[Outcome],
    ) -> Result<()> {
        let created = changes.iter().zip(outcomes);
        let mut created = created
            .filter(|(_, outcome)| outcome.status == 201)
            .peekable();
        if created.peek().is_some()
            && let Err(error) = self.ownership.confirm().await
        {
            let (mut request, mut targets) = (Request::default(), Vec::new());
            for (change, outcome) in created {
                targets.push(change.target);
                if let stored @ Stored::Version { .. } = Stored::of(outcome) {
                    request.add("delete", change.target, stored, &[]);
                }
            }
            warn_of_late_creations("created, and now deletes,", &targets);
            request.send(client).await?;
            return Err(error);
        }
        Ok(())
    }
}

/// Names documents whose state no version can prove: the deletion may fail, and an upsert of the
/// same content by Flink leaves the version as it is.
fn warn_of_late_creations(action: &str, targets: &[&[u8]]) {
    let targets = String::from_utf8_lossy(&targets.join(&b' ')).into_owned();
    tracing::warn!(
        "this process {action} documents while it may no longer own the job; \
        if the job has moved, compare them with its result: {targets}"
    );
}

/// An empty update gives the version on the primary shard, and needs no right to read.
async fn read_versions(client: &mut Client, changes: &[Change<'_>]) -> Result<Vec<Result<Stored>>> {
    let mut request = Request::default();
    for change in changes {
        request.add("update", change.target, Stored::Unknown, EMPTY_UPDATE);
    }
    let mut outcomes = request.send(client).await?;

    // An index without `_source` takes no update, but names the version in a conflict.
    let (mut request, mut refused) = (Request::default(), Vec::new());
    for (change, outcome) in changes.iter().zip(&mut outcomes) {
        if outcome.lacks_source() {
            request.add("update", change.target, Stored::IMPOSSIBLE, EMPTY_UPDATE);
            refused.push(outcome);
        }
    }
    for (outcome, conflict) in refused.into_iter().zip(request.send(client).await?) {
        *outcome = conflict;
    }

    let version = |(change, outcome): (&Change<'_>, Outcome)| match Stored::of(&outcome) {
        Stored::Unknown => match outcome.check(change.target, Verb::Merge) {
            Err(error @ Error::Unavailable(_)) => Err(error),
            // If the cause also concerns the change itself, that will name it.
            _ => Ok(Stored::Unknown),
        },
        known => Ok(known),
    };
    Ok(changes.iter().zip(outcomes).map(version).collect())
}
