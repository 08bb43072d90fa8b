//! The registry's contents. In a broker, only [`Registry::replay`] changes them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};

use serde_json::{Map, Value};

use crate::error::{Code, Result};
use crate::foreign::Foreign;
use crate::format::Style;
use crate::parsing::Cache;
use crate::record::{Key, Record, Seal};
use crate::schema::{Version, split_context};

/// How many of the latest writes can be recognized by their token.
const TOKENS_MAX: usize = 4_096;

/// Subjects and version numbers.
type VersionKeys = BTreeSet<(String, i32)>;

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) version: Version,
    /// The hashes of the parsed schema, as it is and normalized; `None` if it cannot be compared.
    pub(crate) hashes: [OnceLock<Option<u64>>; 2],
}

/// The registry's state, built by replaying the records of `_schemas`.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    subjects: BTreeMap<String, BTreeMap<i32, Arc<Entry>>>,
    /// By id and context.
    by_id: BTreeMap<(i32, String), VersionKeys>,
    by_guid: BTreeMap<String, VersionKeys>,
    /// By subject; the global ones under the empty name.
    pub(crate) configs: BTreeMap<String, Map<String, Value>>,
    pub(crate) modes: BTreeMap<String, String>,
    pub(crate) highest_ids: BTreeMap<String, i32>,
    next_sequence: i32,
    tokens: VecDeque<String>,
    /// Whether another program wrote the last record.
    pub(crate) is_foreign: bool,
    foreign: Foreign,
    pub(crate) cache: Cache,
}

/// The result of a change request. The reply is valid once the records are committed.
#[derive(Debug)]
pub struct Outcome<T> {
    /// The records to write; empty if the request changes nothing.
    pub records: Vec<Record>,
    /// The response to the client.
    pub reply: T,
}

/// Selects a version of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selector {
    /// The highest version.
    Latest,
    /// The version with this number.
    Number(i32),
}

impl std::str::FromStr for Selector {
    type Err = crate::Error;

    fn from_str(text: &str) -> Result<Self> {
        match text.parse() {
            Ok(number @ 1..) => Ok(Self::Number(number)),
            Ok(-1) => Ok(Self::Latest),
            _ if text.eq_ignore_ascii_case("latest") => Ok(Self::Latest),
            _ => Err(Code::InvalidVersion.with_message(format!(
                "The version '{text}' is neither a positive number nor 'latest'"
            ))),
        }
    }
}

impl Registry {
    /// Applies the next record of the topic. A record that cannot be read changes no schema.
    /// A version that has no time of registration gets the record's timestamp.
    pub fn replay(
        &mut self,
        offset: i64,
        timestamp: Option<i64>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> serde_json::Result<()> {
        self.is_foreign = true;
        let (text, key): (_, Key) = (key, serde_json::from_slice(key)?);
        self.foreign.note_spelling(&key, text, value.is_some());
        // Karapace has written empty values as tombstones.
        let value = value.filter(|it| !it.is_empty());
        if value.is_some() && self.foreign.lost_race(&key, offset) {
            return Ok(());
        }

        let subject = key.subject.unwrap_or_default();
        let fields = || {
            value
                .map(serde_json::from_slice::<Map<String, Value>>)
                .transpose()
        };

        match (key.keytype.as_str(), value) {
            ("SCHEMA", Some(value)) => {
                let mut version: Version = serde_json::from_slice(value)?;
                version.ts = version.ts.or(timestamp);
                self.check_id(&version).map_err(serde::de::Error::custom)?;
                self.insert(version);
            }
            ("SCHEMA", None) => self.remove(&subject, key.version.unwrap_or_default()),
            ("CONFIG", _) => match fields()? {
                Some(mut config) => {
                    config.retain(|name, value| name != "subject" && !value.is_null());
                    self.configs.insert(subject, config);
                }
                None => drop(self.configs.remove(&subject)),
            },
            ("MODE", _) => match fields()?.as_ref().and_then(|it| it.get("mode")?.as_str()) {
                Some(mode) => drop(self.modes.insert(subject, mode.to_owned())),
                None => drop(self.modes.remove(&subject)),
            },
            ("DELETE_SUBJECT", Some(_)) => {
                // Redpanda names no version.
                let last = fields()?.and_then(|it| it.get("version")?.as_i64());
                let last = last.filter(|it| *it > 0).unwrap_or(i64::MAX);
                for entry in self
                    .subjects
                    .get_mut(&subject)
                    .into_iter()
                    .flat_map(BTreeMap::values_mut)
                {
                    let version = &mut Arc::make_mut(entry).version;
                    version.deleted |= i64::from(version.version) <= last;
                }
            }
            ("CLEAR_SUBJECT", Some(_)) => {
                let cleared = self.all().filter(|it| {
                    it.deleted
                        && ["", &it.subject, split_context(&it.subject).0].contains(&&*subject)
                });
                for (subject, version) in cleared.map(version_key).collect::<Vec<_>>() {
                    self.remove(&subject, version);
                }
            }
            ("THALWEG_SEAL", Some(value)) => {
                let seal: Seal = serde_json::from_slice(value)?;
                for (context, id) in seal.highest_ids {
                    self.note_id(context, id);
                }
                (self.next_sequence, self.is_foreign) = (seal.next_sequence, seal.offset != offset);
                self.tokens.truncate(TOKENS_MAX);
                self.tokens.push_front(seal.token);
            }
            _ => {}
        }
        Ok(())
    }

    /// Two instances of another registry may have given one id to two schemas. As in Confluent's,
    /// the first keeps it.
    fn check_id(&self, new: &Version) -> std::result::Result<(), String> {
        let normalized = |it: &Version| {
            let parsed = self.parse(&it.subject, &it.schema, Style::stored(true));
            parsed.map_or_else(|_| it.schema.schema.clone(), |it| it.text().to_owned())
        };
        let mut same_id = self.with_id_in(new.id, split_context(&new.subject).0);
        match same_id.find(|it| (&it.subject, it.version) != (&new.subject, new.version)) {
            Some(old)
                if old.schema.schema != new.schema.schema && normalized(old) != normalized(new) =>
            {
                Err(format!("the id {} belongs to another schema", new.id))
            }
            _ => Ok(()),
        }
    }

    /// Completes a write, which must be appended as one batch with the returned producer sequence.
    /// Of all writes that are based on the same state, the partition then accepts one.
    ///
    /// A takeover uses the sequence that the partition `expects`, if it is known: a restored seal
    /// may have replaced ours.
    pub fn seal(
        &self,
        records: &mut Vec<Record>,
        token: &str,
        end_offset: i64,
        expects: Option<i32>,
    ) -> i32 {
        let sequence = expects
            .filter(|_| self.is_foreign)
            .unwrap_or(self.next_sequence);
        records.extend(self.foreign.tombstones(records));
        let count = i32::try_from(records.len() + 1).unwrap_or(i32::MAX);
        // Ids in this very batch are still in its records: the write that deletes them will carry
        // them.
        records.push(Record::seal(&Seal {
            next_sequence: sequence.wrapping_add(count) & i32::MAX,
            offset: end_offset + i64::from(count) - 1,
            token: token.to_owned(),
            highest_ids: self.highest_ids.clone(),
        }));
        sequence
    }

    /// Whether another program wrote the last record.
    pub fn is_foreign(&self) -> bool {
        self.is_foreign
    }

    /// Whether a recent write had this token.
    pub fn has_replayed(&self, token: &str) -> bool {
        self.tokens.iter().any(|it| it == token)
    }

    fn note_id(&mut self, context: String, id: i32) {
        let highest = self.highest_ids.entry(context).or_default();
        *highest = id.max(*highest);
    }

    /// Adds a version, as to a client's copy of the schemas that it has fetched.
    pub fn insert(&mut self, version: Version) {
        self.remove(&version.subject, version.version);
        self.note_id(id_key(&version).1, version.id);
        self.by_id
            .entry(id_key(&version))
            .or_default()
            .insert(version_key(&version));
        self.by_guid
            .entry(version.schema.guid())
            .or_default()
            .insert(version_key(&version));
        let versions = self.subjects.entry(version.subject.clone()).or_default();
        let hashes = Default::default();
        versions.insert(version.version, Arc::new(Entry { version, hashes }));
    }

    fn remove(&mut self, subject: &str, number: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else {
            return;
        };
        let Some(entry) = versions.remove(&number) else {
            return;
        };
        let version = &entry.version;
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        remove_from_index(&mut self.by_id, &id_key(version), version);
        remove_from_index(&mut self.by_guid, &version.schema.guid(), version);
    }

    /// All versions by subject and number, soft-deleted ones too.
    pub fn all(&self) -> impl Iterator<Item = &Version> {
        self.subjects
            .values()
            .flat_map(BTreeMap::values)
            .map(|it| &it.version)
    }

    pub(crate) fn of(&self, subject: &str) -> impl DoubleEndedIterator<Item = &Version> + use<'_> {
        self.entries(subject).map(|it| &it.version)
    }

    pub(crate) fn entries(
        &self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &Entry> + use<'_> {
        let entries = self.subjects.get(subject).into_iter();
        entries.flat_map(BTreeMap::values).map(Arc::as_ref)
    }

    /// A version, even a soft-deleted one.
    pub fn at(&self, subject: &str, number: i32) -> Option<&Version> {
        Some(&self.subjects.get(subject)?.get(&number)?.version)
    }

    /// The versions of a subject in order; at least one.
    pub fn versions(&self, subject: &str, with_deleted: bool) -> Result<Vec<&Version>> {
        let found: Vec<_> = self
            .of(subject)
            .filter(|it| with_deleted || !it.deleted)
            .collect();
        if found.is_empty() {
            return Err(not_found(subject));
        }
        Ok(found)
    }

    /// One version of a subject. The latest is a deleted one only if all versions are deleted.
    pub fn version(
        &self,
        subject: &str,
        selector: Selector,
        with_deleted: bool,
    ) -> Result<&Version> {
        let counts = |it: &&Version| with_deleted || !it.deleted;
        let latest = (self.of(subject).rfind(|it| !it.deleted))
            .or_else(|| self.of(subject).rfind(counts))
            .ok_or_else(|| not_found(subject))?;
        let found = match selector {
            Selector::Latest => Some(latest),
            Selector::Number(number) => self.at(subject, number).filter(counts),
        };
        found.ok_or_else(|| {
            Code::VersionNotFound.with_message(format!("Version not found in subject '{subject}'."))
        })
    }

    /// Searches a subject, and if it has no context, then the subjects of its name in the other
    /// contexts.
    pub fn in_any_context<T>(
        &self,
        subject: &str,
        search: impl Fn(&str) -> Result<T>,
    ) -> Result<T> {
        search(subject).or_else(|error| {
            let contexts = self.highest_ids.keys();
            let contexts =
                contexts.filter(|it| !it.is_empty() && split_context(subject).0.is_empty());
            let mut found = contexts.filter_map(|it| search(&format!("{it}{subject}")).ok());
            found.next().ok_or(error)
        })
    }

    /// The highest id in the context of a subject.
    pub fn highest_id(&self, subject: &str) -> Option<i32> {
        self.highest_ids.get(split_context(subject).0).copied()
    }

    fn resolve<'a>(
        &'a self,
        version_keys: Option<&'a VersionKeys>,
    ) -> impl Iterator<Item = &'a Version> {
        version_keys
            .into_iter()
            .flatten()
            .filter_map(|(subject, number)| self.at(subject, *number))
    }

    pub(crate) fn with_id_in(
        &self,
        id: i32,
        context: &str,
    ) -> impl Iterator<Item = &Version> + use<'_> {
        self.resolve(self.by_id.get(&(id, context.to_owned())))
    }

    /// The versions that have an id, in the context of this subject. A subject without a context is
    /// also looked for in the others.
    pub fn iter_with_id(&self, id: i32, subject: &str) -> impl Iterator<Item = &Version> + use<'_> {
        let (context, name) = split_context(subject);
        let own = self.by_id.get(&(id, context.to_owned()));
        let (searches_others, name) = (own.is_none() && context.is_empty(), name.to_owned());
        let others = self.by_id.range((id, String::new())..);
        let others = others.take_while(move |(key, _)| searches_others && key.0 == id);
        let others = others.flat_map(|(_, version_keys)| self.resolve(Some(version_keys)));
        (self.resolve(own)).chain(others.filter(move |it| split_context(&it.subject).1 == name))
    }

    /// The versions whose schema has a GUID.
    pub fn iter_with_guid(&self, guid: &str) -> impl Iterator<Item = &Version> + use<'_> {
        self.resolve(self.by_guid.get(&guid.to_ascii_lowercase()))
    }

    /// Collects [`Self::iter_with_id`].
    pub fn with_id(&self, id: i32, subject: &str) -> Vec<&Version> {
        self.iter_with_id(id, subject).collect()
    }

    /// Collects [`Self::iter_with_guid`].
    pub fn with_guid(&self, guid: &str) -> Vec<&Version> {
        self.iter_with_guid(guid).collect()
    }

    /// The versions that refer to one of these versions of a subject, soft-deleted ones too.
    pub fn referrers<'a>(
        &'a self,
        subject: &'a str,
        numbers: &'a [i32],
    ) -> impl Iterator<Item = &'a Version> {
        self.all().filter(move |it| {
            let mut references = it.schema.references.iter();
            references
                .any(|to| numbers.contains(&to.version) && to.subject_from(&it.subject) == subject)
        })
    }
}

fn not_found(subject: &str) -> crate::Error {
    Code::SubjectNotFound.with_message(format!("Subject '{subject}' not found."))
}

fn version_key(version: &Version) -> (String, i32) {
    (version.subject.clone(), version.version)
}

fn id_key(version: &Version) -> (i32, String) {
    (version.id, split_context(&version.subject).0.to_owned())
}

fn remove_from_index<K: Ord>(index: &mut BTreeMap<K, VersionKeys>, key: &K, version: &Version) {
    if let Some(version_keys) = index.get_mut(key) {
        version_keys.remove(&version_key(version));
        if version_keys.is_empty() {
            index.remove(key);
        }
    }
}
