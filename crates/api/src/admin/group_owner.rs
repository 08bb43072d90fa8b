//! Recognizes the groups of `thalweg-flow` by their names.

use serde::Serialize;
use thalweg_client::Pool;
use utoipa::ToSchema;

/// The job that commits its offsets to a group without joining it, or the workers that form it.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
pub(super) struct Owner {
    pool: String,
    /// Null for the group of the pool's workers.
    job: Option<String>,
}

impl Owner {
    pub(super) fn of(group: &str) -> Option<Self> {
        let pool = Pool::of_topic(group).map_or_else(Pool::default, |(pool, _)| pool);
        let job = group.strip_prefix(&pool.client_id(""));
        (job.is_some() || group == pool.workers_group()).then(|| Self {
            pool: pool.to_string(),
            job: job.map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_groups_of_every_pool_are_recognized() {
        for name in ["default", "sales"] {
            let pool: Pool = name.parse().unwrap();
            let owner = |job: Option<&str>| Owner {
                pool: name.to_owned(),
                job: job.map(str::to_owned),
            };
            assert_eq!(Owner::of(&pool.workers_group()), Some(owner(None)));
            assert_eq!(Owner::of(&pool.client_id("a")), Some(owner(Some("a"))));
        }
        for group in ["billing", "thalweg-flow", "_flow-a", "_flow.sales.readers"] {
            assert_eq!(Owner::of(group), None, "{group}");
        }
    }
}
