//! Drives a journal alongside a model of what recovery must return.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_log::disk::SimDisk;
use thalweg_log::disk::sim::PowerCut;
use thalweg_log::journal::{BlockSequence, BlockWrite, GrowJob, Journal, JournalError, Replay};

use super::fixture::{append, disk, open, payload};

/// The power or the device failed.
#[derive(Debug)]
pub(crate) struct DiskFailed;

/// A journal on a simulated disk with a model of it.
pub(crate) struct JournalModel {
    pub(crate) disk: SimDisk,
    journal: Option<Journal<SimDisk>>,
    in_flight: Vec<BlockWrite<SimDisk>>,
    erasure: Option<GrowJob<SimDisk>>,
    /// The index and payload length of each entry, by block, in the surviving history.
    planned: BTreeMap<u64, Vec<(u64, usize)>>,
    /// The last block reported as durable.
    acknowledged: u64,
    /// The checkpoint that a manifest would hold.
    checkpoint: u64,
    next_index: u64,
}

impl JournalModel {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            disk: disk(seed),
            journal: None,
            in_flight: Vec::new(),
            erasure: None,
            planned: BTreeMap::new(),
            acknowledged: 0,
            checkpoint: 0,
            next_index: 0,
        }
    }

    fn journal(&mut self) -> &mut Journal<SimDisk> {
        self.journal.as_mut().expect("the journal is open")
    }

    /// Opens the journal and compares its replay with the model. Each earlier failed attempt may
    /// have left one block.
    pub(crate) fn open(&mut self, failed_openings: u64) -> Result<(), DiskFailed> {
        self.erasure = None;
        let opened = open(&self.disk, self.checkpoint);
        let (journal, replay) = match opened {
            Ok(opened) => opened,
            Err(JournalError::Io { .. }) => return Err(DiskFailed),
            Err(error) => panic!("no damage was done: {error}"),
        };
        let opening = journal.durable().0;
        self.check_replay(&journal, &replay, opening - 1, failed_openings);
        self.planned.insert(opening, Vec::new());
        self.acknowledged = opening;
        self.journal = Some(journal);
        Ok(())
    }

    /// Checks a replay that reaches up to the block `tail`, and makes it the history.
    fn check_replay(
        &mut self,
        journal: &Journal<SimDisk>,
        replay: &Replay,
        tail: u64,
        failed_openings: u64,
    ) {
        let mut found: BTreeMap<u64, Vec<(u64, usize)>> = BTreeMap::new();
        for entry in &replay.entries {
            let len = usize::try_from(entry.payload_bytes).unwrap();
            let index = entry.index.0;
            let read = journal.payloads().read(&entry.location.unwrap()).unwrap();
            assert_eq!(read, payload(index, len).concat());
            let block = found.entry(entry.sequence.0).or_default();
            block.push((index, len));
        }

        let mut matching = self.checkpoint;
        while matching < tail
            && self.planned.get(&(matching + 1)) == Some(found.entry(matching + 1).or_default())
        {
            matching += 1;
        }

        assert!(
            matching >= self.acknowledged,
            "acknowledged blocks are there"
        );
        let extra_blocks = found.range(matching + 1..);
        assert!(extra_blocks.clone().all(|(_, entries)| entries.is_empty()));
        assert!(
            tail - matching <= failed_openings,
            "no block of another history"
        );

        self.planned.retain(|sequence, _| *sequence <= matching);
        self.planned
            .extend((matching + 1..=tail).map(|sequence| (sequence, Vec::new())));
    }

    /// Seals a block with entries of these sizes, if the journal takes one.
    pub(crate) fn plan(&mut self, sizes: &[usize]) {
        let idle = self.in_flight.is_empty();
        let Some(mut builder) = self.journal().begin_block() else {
            let wants_checkpoint = self.journal().wants_checkpoint();
            assert!(
                !idle || wants_checkpoint,
                "a stuck journal requests a checkpoint"
            );
            return;
        };

        let mut entries = Vec::new();
        for &size in sizes {
            if !builder.fits(size) {
                break;
            }
            let index = self.next_index + u64::try_from(entries.len()).unwrap();
            let pieces: Vec<Bytes> = payload(index, size);
            builder.push(&append(index, &pieces));
            entries.push((index, size));
        }

        self.next_index += u64::try_from(entries.len()).unwrap();
        let write = self.journal().seal(builder);
        self.planned.insert(write.sequence.0, entries);
        self.in_flight.push(write);
    }

    /// Performs one of the writes in flight and reports it.
    pub(crate) fn complete(&mut self, pick: usize) -> Result<(), DiskFailed> {
        if self.in_flight.is_empty() {
            return Ok(());
        }
        let write = self.in_flight.remove(pick % self.in_flight.len());
        let (sequence, buffer, result) = write.perform();
        result.map_err(|_error| DiskFailed)?;
        self.journal().recycle(buffer);
        if let Some(durable) = self.journal().completed(sequence) {
            assert!(durable.0 > self.acknowledged);
            self.acknowledged = durable.0;
        }
        Ok(())
    }

    pub(crate) fn complete_all(&mut self) -> Result<(), DiskFailed> {
        while !self.in_flight.is_empty() {
            self.complete(0)?;
        }
        Ok(())
    }

    /// Checkpoints all acknowledged blocks. The journal is notified only if `release` is set.
    pub(crate) fn checkpoint(&mut self, release: bool) {
        self.checkpoint = self.acknowledged;
        if release {
            let checkpoint = BlockSequence(self.checkpoint);
            self.journal().release(checkpoint);
        }
    }

    pub(crate) fn grow(&mut self) -> Result<(), DiskFailed> {
        if let Some(job) = self.journal().wants_growth() {
            let grown = job.perform();
            self.journal().grown(grown).map_err(|_error| DiskFailed)?;
        }
        Ok(())
    }

    pub(crate) fn schedule_erasure(&mut self) {
        self.journal().schedule_erasure();
    }

    /// Performs the erasure in flight and starts the next. Returns whether there is one.
    pub(crate) fn erase(&mut self) -> Result<bool, DiskFailed> {
        if let Some(job) = self.erasure.take() {
            let erased = job.perform();
            self.journal().grown(erased).map_err(|_error| DiskFailed)?;
        }
        self.erasure = self.journal().wants_erasure();
        Ok(self.erasure.is_some())
    }

    /// Does what an idle shard does in the two checkpoints after erasure is scheduled.
    pub(crate) fn erase_all(&mut self) -> Result<(), DiskFailed> {
        self.schedule_erasure();
        for _ in 0..2 {
            self.complete_all()?;
            self.checkpoint(true);
            while self.erase()? {}
            if self.journal().wants_roll() {
                self.plan(&[]);
            }
        }
        Ok(())
    }

    /// Kills the process. The writes in flight with a bit set in `completed` reach the disk.
    pub(crate) fn kill_process(&mut self, completed: u64) {
        for (number, write) in self.in_flight.drain(..).enumerate() {
            if completed >> number & 1 == 1 {
                write.perform().2.unwrap();
            }
        }
        self.journal = None;
        self.disk.restart(PowerCut::KeepsUnsynced);
    }

    /// Cuts the power. The writes in flight with a bit set in `torn` are torn.
    pub(crate) fn lose_power(&mut self, torn: u64, seed: u64) {
        if !self.disk.is_off() {
            self.disk.cut_power_after(0);
        }
        for (number, write) in self.in_flight.drain(..).enumerate() {
            if torn >> number & 1 == 1 {
                write.perform().2.unwrap_err();
            }
        }
        self.journal = None;
        self.disk.crash(seed);
    }

    /// Cuts the power and drops all unsynced data.
    pub(crate) fn lose_all_unsynced(&mut self) {
        self.in_flight.clear();
        self.journal = None;
        self.disk.restart(PowerCut::LosesUnsynced);
    }

    /// A copy of the disk and the model, without the journal that is open.
    pub(crate) fn fork(&self) -> Self {
        Self {
            disk: self.disk.fork(),
            journal: None,
            in_flight: Vec::new(),
            erasure: None,
            planned: self.planned.clone(),
            ..*self
        }
    }

    /// Opens after corruption. Either that fails, or all entries are replayed and each payload is
    /// correct or rejected. Returns whether corruption was detected.
    pub(crate) fn open_damaged(&self) -> bool {
        let (journal, replay) = match open(&self.disk, self.checkpoint) {
            Ok(opened) => opened,
            Err(JournalError::Corrupt { .. } | JournalError::CutOff { .. }) => return true,
            Err(error) => panic!("damage is not {error}"),
        };

        let expected: Vec<(u64, usize)> = self
            .planned
            .range(self.checkpoint + 1..)
            .flat_map(|(_, entries)| entries.iter().copied())
            .collect();
        assert_eq!(expected.len(), replay.entries.len(), "nothing is missing");
        let mut detected = false;
        for (entry, (index, len)) in replay.entries.iter().zip(expected) {
            assert_eq!(entry.index.0, index);
            match journal.payloads().read(&entry.location.unwrap()) {
                Ok(read) => assert_eq!(read, payload(index, len).concat()),
                Err(error) => {
                    assert_eq!(error.kind(), std::io::ErrorKind::InvalidData);
                    detected = true;
                }
            }
        }
        detected
    }
}
