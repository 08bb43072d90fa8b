//! The registry's rules, over a topic in memory.

#![expect(clippy::unwrap_used, reason = "tests")]

mod codec;
mod formats;
mod hostile;
mod identity;
mod lenient;
mod lifecycle;
mod mutations;
mod references;
mod settings;
mod takeover;

use serde_json::{Value, json};
use thalweg_registry::{Code, Error, Outcome, Record, Registry, Submission, Version};

#[derive(Default)]
struct Topic {
    registry: Registry,
    records: Vec<Record>,
}

fn submission(body: Value) -> Submission {
    serde_json::from_value(body).unwrap()
}

fn replay(registry: &mut Registry, offset: usize, Record { key, value }: &Record) {
    let value = value.as_deref().map(str::as_bytes);
    registry
        .replay(offset.try_into().unwrap(), Some(0), key.as_bytes(), value)
        .unwrap();
}

impl Topic {
    fn append(&mut self, record: Record) {
        replay(&mut self.registry, self.records.len(), &record);
        self.records.push(record);
    }

    fn apply<T>(
        &mut self,
        decide: impl FnOnce(&Registry) -> Result<Outcome<T>, Error>,
    ) -> Result<T, Error> {
        let Outcome { mut records, reply } = decide(&self.registry)?;
        if !records.is_empty() {
            self.registry.seal(
                &mut records,
                "token",
                self.records.len().try_into().unwrap(),
                None,
            );
        }
        records.into_iter().for_each(|record| self.append(record));
        Ok(reply)
    }

    fn refusal<T: std::fmt::Debug>(
        &mut self,
        decide: impl FnOnce(&Registry) -> Result<Outcome<T>, Error>,
    ) -> Code {
        self.apply(decide).unwrap_err().code
    }

    fn submit(&mut self, subject: &str, body: Value) -> Result<Version, Error> {
        self.apply(|it| it.register(subject, &submission(body), false))
    }

    fn register(&mut self, subject: &str, format: &str, text: &str) -> Result<Version, Error> {
        self.submit(subject, json!({"schemaType": format, "schema": text}))
    }

    fn set_level(&mut self, level: &str) {
        self.configure("", &json!({"compatibility": level}));
    }

    fn configure(&mut self, subject: &str, changes: &Value) {
        self.apply(|it| it.set_config(subject, changes.as_object().unwrap()))
            .unwrap();
    }

    /// Registers each text under its name, and returns the references to them.
    fn references(&mut self, format: &str, files: &[(&str, &str)]) -> Value {
        let reference = |(name, text): &(&str, &str)| {
            let version = self.register(name, format, text).unwrap().version;
            json!({"name": name, "subject": name, "version": version})
        };
        files.iter().map(reference).collect()
    }

    /// Restarts from what compaction leaves: the last record of each key, without tombstones.
    fn compact(&mut self) {
        self.registry = Registry::default();
        for (offset, record) in self.records.iter().enumerate() {
            let is_last = self.records[offset + 1..]
                .iter()
                .all(|it| it.key != record.key);
            if is_last && record.value.is_some() {
                replay(&mut self.registry, offset, record);
            }
        }
    }
}
