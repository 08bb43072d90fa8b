//! What a change would do, as users see it.

use std::collections::BTreeSet;

use flow_connector_api::Secrets;
use flow_state::Result;
use serde::Serialize;

/// Returns the start of each refusal.
pub(crate) fn refusal_of(job: &str) -> String {
    format!("job '{job}' cannot be changed:")
}

/// The steps of a change, or why it is refused.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ChangePlan {
    /// What happens to each state, then to each source and sink that is concerned.
    pub steps: Vec<Step>,
    /// The most records that are read again from topics.
    pub input_records: u64,
    /// Whether the new version is prepared beside the old one before it runs.
    pub replays: bool,
    /// Whether it is refused because a sink cannot hold the rows of both versions.
    pub needs_new_table: bool,
    /// What differs in that sink, such as "the key of `t`".
    #[serde(skip)]
    pub conflict: Option<String>,
    /// What the user should know although the change is accepted.
    pub warnings: Vec<String>,
    /// The causes of the refusal, with their remedies.
    pub refusal: Option<String>,
    /// Those remedies that only need the user's consent.
    #[serde(skip)]
    pub consents: BTreeSet<Consent>,
    /// Whether `--allow-inexact` or `--reset` is among the remedies.
    #[serde(skip)]
    pub has_other_flag: bool,
}

/// A flag of `deploy` that accepts a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Consent {
    /// `--allow-drop`.
    AllowDrop,
    /// `--no-replay`.
    NoReplay,
    /// `--other-rows delete`.
    DeleteOtherRows,
    /// `--other-rows keep`.
    KeepOtherRows,
}

impl Consent {
    pub(super) const OTHER_ROWS: [Self; 2] = [Self::DeleteOtherRows, Self::KeepOtherRows];
}

/// One line of a plan.
#[derive(Clone, Debug, Serialize)]
pub struct Step {
    /// A verb, such as `keep`, `rebuild` or `drop`.
    pub action: &'static str,
    /// The state, source or sink.
    pub subject: String,
}

impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:<8}{}", self.action, self.subject)
    }
}

impl ChangePlan {
    /// Logs the warnings, and fails if the change is refused.
    pub fn check(&self) -> Result<()> {
        if let Some(refusal) = &self.refusal {
            return Err(refusal.clone().into());
        }
        for warning in &self.warnings {
            tracing::warn!("{warning}");
        }
        Ok(())
    }

    /// Hides the secrets that the error of a server may have quoted.
    pub(super) fn redact(&mut self, secrets: &Secrets) {
        for text in self.warnings.iter_mut().chain(&mut self.refusal) {
            *text = secrets.redact(text);
        }
    }

    pub(super) fn add_repair(&mut self, table: &str, deletes: bool) {
        let mut subject = format!("`{table}`: changed rows are written");
        if deletes {
            subject += ", and all others that the script does not produce are deleted";
        }
        self.add("repair", subject);
    }

    pub(super) fn add(&mut self, action: &'static str, subject: String) {
        self.steps.push(Step { action, subject });
    }

    /// Adds a cause, with its remedy, to the refusal.
    pub fn refuse(&mut self, job: &str, cause: &str) {
        let text = self.refusal.get_or_insert_with(|| refusal_of(job));
        *text += &format!("\n- {cause}");
    }

    /// Refuses the change for these doubts, or warns of them if they `are_allowed`. Returns whether
    /// it has refused.
    pub(super) fn settle(
        &mut self,
        job: &str,
        doubts: Vec<String>,
        are_allowed: bool,
        remedy: &str,
    ) -> bool {
        let refuses = !are_allowed && !doubts.is_empty();
        if are_allowed {
            self.warnings.extend(doubts);
        } else if refuses {
            self.refuse(job, &format!("{}\n  {remedy}", doubts.join("\n- ")));
        }
        refuses
    }
}
