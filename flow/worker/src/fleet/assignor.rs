//! Divides jobs evenly among workers, and chooses the workers that keep copies of their state.
//!
//! A job without a worker goes to one that has a copy. A running job moves only for balance, and
//! only when its target has a warm copy.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flow_state::to_json;
use serde::{Deserialize, Serialize};
use thalweg_client::GroupProtocol;
use tokio::sync::watch;

pub(super) type Names = BTreeSet<String>;
/// The jobs whose changelogs a worker follows.
pub(super) type Copies = BTreeMap<String, Warmth>;

/// The jobs that should run, as of an offset of the jobs topic.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Runnable {
    pub(super) offset: i64,
    pub(super) jobs: Names,
}

/// How close a copy is to the end of its changelog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Warmth {
    Behind,
    Warm,
}

/// Why a worker follows a job's changelog. A job has at most one worker in each role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    /// It takes over if the job's worker goes away.
    Standby,
    /// It takes over as soon as its copy is warm.
    Target,
}

impl Role {
    pub(crate) const ALL: [Self; 2] = [Self::Standby, Self::Target];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Standby => "standby",
            Self::Target => "target",
        }
    }
}

/// What one worker has told the group about its jobs and its copies of state.
#[derive(Default, Serialize, Deserialize)]
struct Member {
    runnable: Runnable,
    owned: Names,
    copies: Copies,
    keeps_standbys: bool,
    /// The releases up to 0.6.0 leave it out.
    #[serde(default)]
    is_current: bool,
}

impl Member {
    /// A worker of an earlier release may be too old for the pool's jobs. Only one that has shown
    /// that it can run or follow them gets any.
    fn is_eligible(&self) -> bool {
        self.is_current || !self.owned.is_empty() || !self.copies.is_empty()
    }

    fn warmth(&self, job: &str) -> Option<Warmth> {
        self.copies.get(job).copied()
    }
}

/// What one worker should do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Assignment {
    pub(super) jobs: Names,
    pub(super) followed: BTreeMap<String, Role>,
}

impl Assignment {
    /// What is empty or not understood holds no job.
    pub(super) fn decode(bytes: &Bytes) -> Self {
        serde_json::from_slice(bytes).unwrap_or_default()
    }
}

/// The assignment strategy of the workers' group.
#[derive(Clone)]
pub(super) struct Assignor {
    pub(super) runnable: watch::Receiver<Runnable>,
    pub(super) copies: watch::Receiver<Copies>,
    pub(super) keeps_standbys: bool,
}

impl GroupProtocol for Assignor {
    fn metadata(&self, assignment: Option<&Bytes>) -> Bytes {
        to_json(&Member {
            runnable: self.runnable.borrow().clone(),
            owned: assignment.map(Assignment::decode).unwrap_or_default().jobs,
            copies: self.copies.borrow().clone(),
            keeps_standbys: self.keeps_standbys,
            is_current: true,
        })
        .into()
    }

    fn assign(&self, members: &BTreeMap<String, Bytes>) -> BTreeMap<String, Bytes> {
        let (mut ids, mut parsed, mut assigned) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (id, metadata) in members {
            let member: Member = serde_json::from_slice(metadata).unwrap_or_default();
            if member.is_eligible() {
                ids.push(id.clone());
                parsed.push(member);
            } else {
                tracing::warn!("worker {id} has an earlier release, and gets no jobs; upgrade it");
                assigned.insert(id.clone(), to_json(&Assignment::default()).into());
            }
        }
        let newest = parsed
            .iter()
            .map(|member| &member.runnable)
            .max_by_key(|runnable| runnable.offset)
            .cloned()
            .unwrap_or_default();

        let shares = divide(&newest.jobs, &parsed);
        let encoded = shares.iter().map(|share| to_json(share).into());
        assigned.extend(ids.into_iter().zip(encoded));
        assigned
    }
}

/// The assignment of each member.
fn divide(jobs: &Names, members: &[Member]) -> Vec<Assignment> {
    let mut shares = place(jobs.clone(), members);
    balance(&mut shares, members);
    for job in jobs {
        add_standby(job, &mut shares, members);
    }
    shares
}

/// Leaves jobs where they run. Each other one goes to its best copy, else to the least busy worker.
fn place(mut unassigned: Names, members: &[Member]) -> Vec<Assignment> {
    let mut shares = vec![Assignment::default(); members.len()];
    for (share, member) in shares.iter_mut().zip(members) {
        share
            .jobs
            .extend(member.owned.iter().filter_map(|job| unassigned.take(job)));
    }

    // Jobs without a copy come last, and even out the others.
    let mut unassigned = Vec::from_iter(unassigned);
    unassigned.sort_by_cached_key(|job| members.iter().all(|it| it.warmth(job).is_none()));
    for job in unassigned {
        let candidates = shares.iter_mut().zip(members);
        let best =
            candidates.min_by_key(|(share, it)| (Reverse(it.warmth(&job)), share.jobs.len()));
        if let Some((share, _)) = best {
            share.jobs.insert(job);
        }
    }
    shares
}

/// Plans the fewest moves that even out the jobs, and makes those that need not wait for a copy.
fn balance(shares: &mut [Assignment], members: &[Member]) {
    let mut planned = Vec::from_iter(shares.iter().map(|share| share.jobs.clone()));
    while let Some(Move { job, from, to }) = next_move(&planned, members) {
        planned[from].remove(&job);
        planned[to].insert(job.clone());

        if members[to].warmth(&job) == Some(Warmth::Warm) {
            shares[from].jobs.remove(&job);
            shares[to].jobs.insert(job);
        } else {
            shares[to].followed.insert(job, Role::Target);
        }
    }
}

/// A planned reassignment of a job from one worker to another.
struct Move {
    job: String,
    from: usize,
    to: usize,
}

/// Of the moves from a busiest to a least busy worker, the one with the best copy at its target.
fn next_move(planned: &[Names], members: &[Member]) -> Option<Move> {
    let loads = || planned.iter().map(Names::len);
    let (least, most) = (loads().min()?, loads().max()?);
    if most <= least + 1 {
        return None;
    }

    let with_load = |load| (0..planned.len()).filter(move |index| planned[*index].len() == load);
    let (job, from, to) = with_load(most)
        .flat_map(|from| planned[from].iter().map(move |job| (job, from)))
        .flat_map(|(job, from)| with_load(least).map(move |to| (job, from, to)))
        .max_by_key(|(job, _, to)| members[*to].warmth(job))?;
    Some(Move {
        job: job.clone(),
        from,
        to,
    })
}

/// Prefers a worker that has the state, from following the job or from running it until now.
fn add_standby(job: &str, shares: &mut [Assignment], members: &[Member]) {
    // A move leaves a copy behind, so no other one is started meanwhile.
    let is_moving = shares.iter().any(|share| share.followed.contains_key(job));
    let candidates = shares.iter_mut().zip(members).filter(|(share, member)| {
        let is_free = !share.jobs.contains(job) && !share.followed.contains_key(job);
        member.keeps_standbys && is_free && (!is_moving || member.warmth(job).is_some())
    });
    let best = candidates.max_by_key(|(share, member)| {
        let load = share.jobs.len() + share.followed.len();
        (
            member.warmth(job),
            member.owned.contains(job),
            Reverse(load),
        )
    });
    if let Some((share, _)) = best {
        share.followed.insert(job.to_owned(), Role::Standby);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(rng: &mut fastrand::Rng) -> Names {
        (0..rng.usize(..12))
            .map(|_| rng.u8(..15).to_string())
            .collect()
    }

    fn member(rng: &mut fastrand::Rng) -> Member {
        let copies = names(rng).into_iter();
        let copies = copies
            .map(|job| (job, [Warmth::Behind, Warmth::Warm][rng.usize(..2)]))
            .collect();
        Member {
            owned: names(rng),
            copies,
            keeps_standbys: rng.bool(),
            ..Member::default()
        }
    }

    /// Rebalances once, checks what always holds, and lets all copies catch up.
    fn rebalance(jobs: &Names, members: &mut [Member]) -> Vec<Assignment> {
        let shares = divide(jobs, members);
        let mut assigned = Vec::from_iter(shares.iter().flat_map(|share| &share.jobs));
        assigned.sort();
        assert!(assigned.into_iter().eq(jobs));

        for (share, member) in shares.iter().zip(&*members) {
            for job in share.jobs.difference(&member.owned) {
                let is_known =
                    |it: &Member| it.owned.contains(job) || it.warmth(job) == Some(Warmth::Warm);
                if members.iter().any(is_known) {
                    assert_eq!(member.warmth(job), Some(Warmth::Warm));
                }
            }
            for (job, role) in &share.followed {
                assert!(!share.jobs.contains(job));
                assert!(member.keeps_standbys || *role == Role::Target);
            }
        }

        for (share, member) in shares.iter().zip(members) {
            member.owned.clone_from(&share.jobs);
            let followed = share.followed.keys();
            member.copies = followed.map(|job| (job.clone(), Warmth::Warm)).collect();
        }
        shares
    }

    #[test]
    fn jobs_move_only_to_warm_copies_and_end_balanced_with_one_standby_each() {
        let mut rng = fastrand::Rng::with_seed(1);
        for workers in (1..6).cycle().take(2000) {
            let jobs = names(&mut rng);
            let mut members = Vec::from_iter((0..workers).map(|_| member(&mut rng)));
            for _ in 0..jobs.len() {
                rebalance(&jobs, &mut members);
            }

            let shares = rebalance(&jobs, &mut members);
            assert_eq!(rebalance(&jobs, &mut members), shares);
            assert!(shares.iter().all(|share| {
                (jobs.len() / workers..=jobs.len().div_ceil(workers)).contains(&share.jobs.len())
            }));
            for job in &jobs {
                let roles = shares.iter().filter_map(|share| share.followed.get(job));
                let is_possible = members
                    .iter()
                    .any(|it| it.keeps_standbys && !it.owned.contains(job));
                assert!(roles.eq(is_possible.then_some(&Role::Standby)));
            }
        }
    }

    #[test]
    fn a_worker_of_0_6_0_keeps_its_jobs() {
        let assignor = Assignor {
            runnable: watch::channel(Runnable::default()).1,
            copies: watch::channel(Copies::new()).1,
            keeps_standbys: true,
        };
        let released = r#"{"runnable":{"offset":2,"jobs":["a","b"]},"owned":["a"],"copies":{},"keeps_standbys":false}"#;
        let current = assignor.metadata(Some(&r#"{"jobs":["b"],"followed":{}}"#.into()));
        let members = [
            ("old".to_owned(), released.into()),
            ("new".to_owned(), current),
        ];

        let assignments = assignor.assign(&members.into());
        assert_eq!(assignments["old"], r#"{"jobs":["a"],"followed":{}}"#);
        assert_eq!(
            assignments["new"],
            r#"{"jobs":["b"],"followed":{"a":"standby"}}"#
        );
    }

    #[test]
    fn an_earlier_release_that_joins_gets_no_jobs_until_it_is_upgraded() {
        let jobs = Names::from(["a", "b", "c", "d"].map(str::to_owned));
        let assignor = Assignor {
            runnable: watch::channel(Runnable { offset: 4, jobs }).1,
            copies: watch::channel(Copies::new()).1,
            keeps_standbys: true,
        };
        let share_of = |metadata: Bytes| {
            let members = [("first", assignor.metadata(None)), ("second", metadata)];
            let assigned = assignor.assign(&members.map(|(id, it)| (id.to_owned(), it)).into());
            Assignment::decode(&assigned["second"])
        };
        let earlier = r#"{"runnable":{"offset":4,"jobs":["a","b","c","d"]},"owned":[],"copies":{},"keeps_standbys":true}"#;
        assert_eq!(share_of(earlier.into()), Assignment::default());
        assert_eq!(share_of(assignor.metadata(None)).jobs.len(), 2);
    }
}
