//! Divides jobs evenly among workers and moves as few as possible, since a move costs a restore.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thalweg_client::GroupProtocol;
use tokio::sync::watch;

use crate::state::to_json;

pub(super) type Names = BTreeSet<String>;

/// The jobs that should run, as of an offset of the jobs topic.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Runnable {
    pub(super) offset: i64,
    pub(super) jobs: Names,
}

#[derive(Default, Serialize, Deserialize)]
struct Member {
    runnable: Runnable,
    owned: Names,
}

pub(super) struct Assignor(pub(super) watch::Receiver<Runnable>);

/// An assignment that is empty or not understood holds no job.
pub(super) fn assigned_jobs(assignment: &Bytes) -> Names {
    serde_json::from_slice(assignment).unwrap_or_default()
}

impl GroupProtocol for Assignor {
    fn metadata(&self, assignment: Option<&Bytes>) -> Bytes {
        to_json(&Member {
            runnable: self.0.borrow().clone(),
            owned: assignment.map(assigned_jobs).unwrap_or_default(),
        })
        .into()
    }

    fn assign(&self, members: &BTreeMap<String, Bytes>) -> BTreeMap<String, Bytes> {
        let parsed: Vec<Member> = members
            .values()
            .map(|metadata| serde_json::from_slice(metadata).unwrap_or_default())
            .collect();
        let newest = parsed
            .iter()
            .map(|member| &member.runnable)
            .max_by_key(|runnable| runnable.offset)
            .cloned()
            .unwrap_or_default();
        let shares = balance(
            newest.jobs,
            parsed.into_iter().map(|member| member.owned).collect(),
        );
        members
            .keys()
            .cloned()
            .zip(shares.iter().map(|share| to_json(share).into()))
            .collect()
    }
}

fn balance(mut unassigned: Names, mut shares: Vec<Names>) -> Vec<Names> {
    let (jobs, workers) = (unassigned.len(), shares.len());
    for share in &mut shares {
        share.retain(|job| unassigned.remove(job));
    }
    // The busiest workers come first: they get the larger quotas, and give up their excess before the others fill up.
    let mut by_load: Vec<&mut Names> = shares.iter_mut().collect();
    by_load.sort_by_key(|share| Reverse(share.len()));
    for (rank, share) in by_load.into_iter().enumerate() {
        let quota = jobs / workers + usize::from(rank < jobs % workers);
        while share.len() > quota {
            unassigned.extend(share.pop_last());
        }
        share.extend((share.len()..quota).map_while(|_| unassigned.pop_first()));
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_job_gets_one_worker_and_a_balanced_assignment_stays() {
        let mut rng = fastrand::Rng::with_seed(1);
        for workers in (1..6).cycle().take(2000) {
            let mut names = || {
                (0..rng.usize(..12))
                    .map(|_| rng.u8(..15).to_string())
                    .collect::<Names>()
            };
            let jobs = names();
            let shares = balance(jobs.clone(), (0..workers).map(|_| names()).collect());
            let mut assigned: Vec<_> = shares.iter().flatten().collect();
            assigned.sort();
            assert!(assigned.into_iter().eq(&jobs));
            assert!(shares.iter().all(|share| {
                (jobs.len() / workers..=jobs.len().div_ceil(workers)).contains(&share.len())
            }));
            assert_eq!(balance(jobs, shares.clone()), shares);
        }
    }
}
