//! A share group, which must get every record until it accepts it, and never afterwards.
//!
//! The delivery limit excuses no record. The last deliveries of a record come without others, and
//! the check accepts the first record of every response.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use thalweg_model::Uuid;
use thalweg_sim::Random;

use super::routing::{Routes, succeeded};
use super::{Load, Wrong, retry};
use crate::harness::batch;
use crate::shares::{ACCEPT, GROUP, ShareConsumer, heartbeat, id_of, try_start_offsets_and_lag};

/// The topic to which [`heartbeat`] subscribes.
const TOPIC: &str = "t";
const MEMBER: &str = "a";

#[derive(Default)]
pub(super) struct Queue {
    topic: Uuid,
    consumer: Option<ShareConsumer>,
    /// The acknowledged records that the member has not tried to accept, by offset.
    pending: BTreeMap<i64, String>,
    accepted: BTreeSet<i64>,
}

impl Queue {
    pub(super) fn create(routes: &Routes) -> Self {
        routes.create(TOPIC, "").unwrap();
        retry(|| routes.coordinator(0, GROUP).map(drop)).unwrap();
        let client = &mut routes.coordinator(0, GROUP).unwrap();
        succeeded(client.set_config(32, GROUP, "share.auto.offset.reset", "earliest")).unwrap();
        heartbeat(client, MEMBER, 0);
        Self {
            topic: id_of(client, TOPIC),
            ..Self::default()
        }
    }

    /// Fetches once, and keeps the locks of the records that it does not accept. Returns whether
    /// there were records.
    fn consume(&mut self, mut accepts: impl FnMut() -> bool) -> Result<bool> {
        let consumer = self.consumer.as_mut().context("there is no session")?;
        let deliveries = consumer.try_fetch(0)?;
        for (offset, _, value) in &deliveries {
            let came_back = || Wrong(format!("the accepted task {offset} is delivered again"));
            ensure!(!self.accepted.contains(offset), came_back());
            let is_right = self.pending.get(offset).is_none_or(|sent| sent == value);
            ensure!(is_right, Wrong(format!("task {offset} is {value}")));
            if accepts() {
                self.pending.remove(offset);
                let (of_session, of_partition) =
                    consumer.try_acknowledge(*offset, *offset, ACCEPT)?;
                succeeded(of_session)?;
                succeeded(of_partition)?;
                self.accepted.insert(*offset);
            }
        }
        Ok(!deliveries.is_empty())
    }
}

impl Load for Queue {
    fn step(&mut self, routes: &Routes, random: &mut Random) -> Result<()> {
        let tasks = [(); 2].map(|()| random.below(1 << 32).to_string());
        let records = batch(&tasks.clone().map(String::into_bytes), None);
        let (code, first) = routes.leader(TOPIC)?.produce(TOPIC, 0, records)?;
        succeeded(code)?;
        self.pending.extend((first..).zip(tasks));
        self.consume(|| random.percent(70)).map(drop)
    }

    fn check(&mut self, routes: &Routes) -> Result<()> {
        // Closing the old connection releases its records.
        self.consumer = None;
        let leader = routes.leader(TOPIC)?;
        self.consumer = Some(ShareConsumer::over(leader, GROUP, MEMBER, self.topic));
        while self.consume(|| true)? {}
        let pending = &self.pending;
        let Some(&oldest) = pending.keys().next() else {
            return Ok(());
        };

        // A fetch is also empty while a task is locked, or the share coordinator is unavailable.
        let stored = routes.coordinator(0, GROUP);
        let stored = stored.and_then(|mut it| try_start_offsets_and_lag(&mut it, GROUP));
        let text = format!("tasks are not delivered: {pending:?}; start and lag: {stored:?}");
        let is_skipped = stored.iter().flatten().any(|&(start, _)| start > oldest);
        ensure!(!is_skipped, Wrong(text));
        bail!(text)
    }

    fn acknowledged(&self) -> usize {
        self.accepted.len()
    }
}
