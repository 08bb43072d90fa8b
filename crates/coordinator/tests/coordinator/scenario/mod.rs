//! A shard with its log and its clock, driven by lines of text.

mod command;
mod print;

use std::collections::VecDeque;
use std::fmt::Write as _;

use bytes::Bytes;
use thalweg_coordinator::stored::Record;
use thalweg_coordinator::{Append, AppendFailure, Effects, GroupConfig, GroupShard, ShardLoader};
use thalweg_model::{Now, Tick, Timestamp};

use command::Command;

/// Runs scenario commands against a shard.
pub(super) struct Harness {
    shard: GroupShard,
    config: GroupConfig,
    /// The log as stored, so that every scenario also tests the formats.
    log: Vec<(Bytes, Option<Bytes>)>,
    in_flight: VecDeque<Append>,
    now_ms: u64,
    /// Whether appends are committed at once.
    auto_commit: bool,
    ids: u8,
    out: String,
}

impl Harness {
    pub(super) fn new() -> Self {
        let config = GroupConfig {
            session_timeout_ms_min: 10,
            initial_rebalance_delay_ms: 0,
            ..GroupConfig::default()
        };
        let (shard, effects) = ShardLoader::default().finish(Now::default(), config.clone());
        assert!(effects.appends.is_empty());
        Self {
            shard,
            config,
            log: Vec::new(),
            in_flight: VecDeque::new(),
            now_ms: 0,
            auto_commit: true,
            ids: 0,
            out: String::new(),
        }
    }

    /// Runs one command and returns its output.
    pub(super) fn run(&mut self, line: &str) -> String {
        self.out.clear();
        let command = Command::parse(line);

        match command.verb() {
            "config" => self.configure(&command),
            "auto" => self.auto_commit = command.has("on"),
            "tick" => self.tick(command.number(0)),
            "committed" => self.commit_oldest(command.count()),
            "failed" => self.fail_oldest(command.failure()),
            "failed-last" => self.fail_last(command.failure()),
            "reload" => self.reload(),
            "unload" => self.unload(),
            "heartbeat" => {
                let outcome = self.shard.heartbeat(self.now(), &command.heartbeat(), &());
                let code = outcome.err().unwrap_or(thalweg_model::ErrorCode::None);
                self.print_line(&format!("heartbeat {code}"));
            }
            "describe" => {
                let description = self.shard.describe(&command.group());
                self.print_line(&print::description(&description));
            }
            "list" => {
                for listing in self.shard.list(&command.filter()) {
                    self.print_line(&print::listing(&listing));
                }
            }
            _ => {
                let effects = self.request(&command);
                self.apply(effects);
            }
        }

        print::shorten(&self.out)
    }

    fn request(&mut self, command: &Command<'_>) -> Effects {
        let (now, token) = (self.now(), command.token());
        match command.verb() {
            "join" => {
                self.ids += 1;
                self.shard.join(now, token, &command.join(self.ids), &())
            }
            "sync" => self.shard.sync(now, token, &command.sync(), &()),
            "leave" => self.shard.leave(now, token, &command.leave(), &()),
            "commit" => self.shard.commit_offsets(now, token, &command.commit()),
            "fetch" => self.shard.fetch_offsets(now, token, command.fetch()),
            "delete-offsets" => self
                .shard
                .delete_offsets(now, token, &command.delete_offsets()),
            "delete-groups" => self.shard.delete_groups(now, token, &command.groups()),
            "topics-deleted" => self.shard.topics_deleted(now, &command.deleted_topics()),
            verb => panic!("no such command: {verb}"),
        }
    }

    fn now(&self) -> Now {
        Now {
            tick: Tick(self.now_ms * 1_000),
            wall: Timestamp(i64::try_from(self.now_ms).unwrap()),
        }
    }

    fn print_line(&mut self, line: &str) {
        for line in line.lines() {
            writeln!(self.out, "{}", line.trim_end()).unwrap();
        }
    }

    fn apply(&mut self, effects: Effects) {
        for append in effects.appends {
            self.print_line(&print::append(&append));
            self.in_flight.push_back(append);
        }
        for (token, reply) in &effects.replies {
            self.print_line(&print::reply(*token, reply));
        }
        if self.auto_commit {
            self.commit_oldest(usize::MAX);
        }
    }

    fn commit_oldest(&mut self, count: usize) {
        for _ in 0..count {
            let Some(append) = self.in_flight.pop_front() else {
                return;
            };
            for record in &*append.records {
                let (key, value) = record.encode().unwrap();
                let read = Record::decode(Some(&key), value.as_deref()).unwrap();
                assert_eq!(read.as_ref(), Some(record), "stored records are read back");
                self.log.push((key, value));
            }
            let effects = self.shard.committed(self.now(), append.id);
            self.apply(effects);
        }
    }

    fn fail_oldest(&mut self, failure: AppendFailure) {
        let append = self.in_flight.pop_front().expect("an append is in flight");
        let effects = self.shard.failed(self.now(), append.id, failure);
        self.apply(effects);
    }

    fn fail_last(&mut self, failure: AppendFailure) {
        let append = self.in_flight.pop_back().expect("an append is in flight");
        let effects = self.shard.failed(self.now(), append.id, failure);
        self.apply(effects);
    }

    /// Advances the clock, stopping at each deadline.
    fn tick(&mut self, millis: u64) {
        let end = self.now_ms + millis;
        for _ in 0..1_000 {
            let due = self
                .shard
                .next_deadline()
                .map(|tick| tick.0.div_ceil(1_000));
            let Some(due) = due.filter(|due| *due <= end) else {
                self.now_ms = end;
                return;
            };
            self.now_ms = self.now_ms.max(due);
            let effects = self.shard.on_tick(self.now(), self.now().wall);
            if !effects.appends.is_empty() || !effects.replies.is_empty() {
                self.print_line(&format!("at {} ms", self.now_ms));
            }
            self.apply(effects);
        }
        panic!("timers keep firing without reaching the end time");
    }

    fn reload(&mut self) {
        let mut loader = ShardLoader::default();
        for (key, value) in &self.log {
            if let Some(record) = Record::decode(Some(key), value.as_deref()).unwrap() {
                loader.replay(&record);
            }
        }
        let (shard, effects) = loader.finish(self.now(), self.config.clone());
        assert_eq!(
            shard.durable(),
            self.shard.durable(),
            "live state is the replay of its log"
        );
        self.shard = shard;
        self.in_flight.clear();
        self.apply(effects);
    }

    fn unload(&mut self) {
        let (empty, _) = ShardLoader::default().finish(self.now(), self.config.clone());
        let shard = std::mem::replace(&mut self.shard, empty);
        self.in_flight.clear();
        let effects = shard.unload(self.now());
        self.apply(effects);
    }

    fn configure(&mut self, command: &Command<'_>) {
        command.configure(&mut self.config);
        self.shard.set_config(self.config.clone());
    }
}
