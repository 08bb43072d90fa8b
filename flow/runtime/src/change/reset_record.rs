//! The form in which a worker sends a planned reset to the command that applies it.

use std::sync::Arc;

use flow_state::Result;
use serde::{Deserialize, Serialize};
use thalweg_client::Client;

use super::{ChangePlan, Reset};
use crate::job::Job;
use crate::result_topics::EarlierResult;
use crate::state::lineage::Lineage;
use crate::state::tables::PublishedTables;

/// A [`Reset`], without the topics that it clears. It has no addresses or credentials.
#[derive(Serialize, Deserialize)]
pub struct ResetRecord {
    steps: Vec<(String, String)>,
    input_records: u64,
    replays: bool,
    needs_new_table: bool,
    warnings: Vec<String>,
    refusal: Option<String>,
    remainder: Lineage,
    published: PublishedTables,
    keeps_keys: bool,
}

impl ResetRecord {
    /// Describes a reset that this process has planned.
    pub fn of(reset: Reset) -> Self {
        let plan = reset.plan;
        Self {
            steps: Vec::from_iter(
                plan.steps
                    .into_iter()
                    .map(|it| (it.action.to_owned(), it.subject)),
            ),
            input_records: plan.input_records,
            replays: plan.replays,
            needs_new_table: plan.needs_new_table,
            warnings: plan.warnings,
            refusal: plan.refusal,
            remainder: reset.remainder,
            published: reset.published,
            keeps_keys: reset.keeps_keys,
        }
    }

    /// Returns the reset. The topics to clear are found here, so that a record cannot name others.
    pub async fn into_reset(self, job: &Job, home: &Arc<Client>) -> Result<Reset> {
        let mut plan = ChangePlan {
            input_records: self.input_records,
            replays: self.replays,
            needs_new_table: self.needs_new_table,
            warnings: self.warnings,
            refusal: self.refusal,
            ..ChangePlan::default()
        };
        for (action, subject) in self.steps {
            // A command reads one record before it exits.
            plan.add(action.leak(), subject);
        }
        Ok(Reset {
            plan,
            job: job.name.clone(),
            results: EarlierResult::find(home, job).await?,
            remainder: self.remainder,
            published: self.published,
            keeps_keys: self.keeps_keys,
        })
    }
}
