//! Writes the states of a draft to the changelog while the old version still owns that.
//!
//! The entries are outside transactions, under prefixes that only this attempt uses. They count only
//! if the next claim of the job is that of the switch, since any other runner deletes them.

use std::sync::Arc;

use flow_state::epoch::Epoch;
use flow_state::{Error, LocalStore, Result};
use thalweg_client::Producer;
use thalweg_model::compression::Compression;

use super::draft::Setting;
use crate::change::Change;
use crate::state::changelog::{self, Changelog, state_partition};
use crate::state::compacted;

/// The staged states of one attempt.
pub(super) struct Staging<'a> {
    setting: Setting<'a>,
    producer: Producer,
    /// The claim of the old version.
    claim: Option<(u64, i64)>,
    /// The offsets between which all entries are.
    pub(super) offsets: std::ops::Range<i64>,
    /// Whether the store of the old version has got all entries.
    pub(super) is_mirrored: bool,
}

fn overtaken() -> Error {
    Error::Interrupted("its previous version has restarted during the change".to_owned())
}

impl<'a> Staging<'a> {
    pub(super) async fn start(setting: Setting<'a>, change: &mut Change) -> Result<Self> {
        let (client, job) = (&setting.home.client, &setting.job.name);
        let (claim, state) = (
            changelog::read_claims(client, job).await?.latest(),
            state_partition(job),
        );
        let bounds = client.bounds(&state.topic, &[state.partition]).await?;
        let start = bounds.get(&state.partition).map_or(0, |it| it.end);

        change.choose_unique_prefixes();
        let prefixes = change.prepared_states().into_iter().map(|it| it.1);
        let mut producer = Producer::idempotent(Arc::clone(client)).await?;
        changelog::announce_staged(&mut producer, job, &(prefixes.collect(), start)).await?;
        Ok(Self {
            setting,
            producer,
            claim,
            offsets: start..start,
            is_mirrored: true,
        })
    }

    /// `mirror` is the store of the old version, if that runs in this process.
    pub(super) fn send(&mut self, epoch: &Epoch, mirror: Option<&LocalStore>) -> Result<()> {
        let batches = compacted::batches(
            &state_partition(&self.setting.job.name),
            epoch.state(),
            Compression::None,
        );
        self.setting
            .context
            .runtime
            .block_on(self.producer.send(batches))?;
        for receipt in self.producer.take_receipts() {
            match receipt.base_offset {
                Some(offset) if offset < self.offsets.end => return Err(truncated()),
                Some(offset) => self.offsets.end = offset + i64::from(receipt.count),
                None => {}
            }
        }
        self.is_mirrored &= mirror.is_some();
        mirror.map_or(Ok(()), |it| it.write(epoch.state(), None))
    }

    /// Fails if another runner has claimed the job.
    pub(super) async fn check(&self) -> Result<()> {
        let claims =
            changelog::read_claims(&self.setting.home.client, &self.setting.job.name).await?;
        if claims.latest() == self.claim {
            Ok(())
        } else {
            Err(overtaken())
        }
    }

    /// Fails unless the claimed changelog has all entries.
    pub(super) fn check_adopted(&self, changelog: &Changelog) -> Result<()> {
        if changelog.previous_claim != self.claim {
            Err(overtaken())
        } else if changelog.generation().1 <= self.offsets.end {
            Err(truncated())
        } else {
            Ok(())
        }
    }
}

fn truncated() -> Error {
    Error::Interrupted("its changelog was truncated during the change".to_owned())
}
