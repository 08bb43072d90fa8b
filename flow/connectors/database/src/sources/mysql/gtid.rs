//! The transactions that have been read, by ids that are the same on all servers of a cluster.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The id of a transaction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Gtid {
    MySql {
        source: Source,
        number: u64,
    },
    MariaDb {
        domain: u32,
        server: u32,
        number: u64,
    },
}

/// What numbers transactions in MySQL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Source {
    pub(super) uuid: [u8; 16],
    pub(super) tag: String,
}

/// A set of transaction ids, which is stored as the server's text.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct GtidSet {
    /// The first and last numbers of MySQL's ascending ranges, for each source. The gaps between
    /// them are transactions that may still come.
    ranges: BTreeMap<Source, Vec<[u64; 2]>>,
    /// For MariaDB, the server and the number of the last transaction of each domain.
    domains: BTreeMap<u32, (u32, u64)>,
}

pub(super) fn uuid_text(bytes: [u8; 16]) -> String {
    let mut text = format!("{:032x}", u128::from_be_bytes(bytes));
    [20, 16, 12, 8]
        .into_iter()
        .for_each(|at| text.insert(at, '-'));
    text
}

impl GtidSet {
    pub(super) fn add(&mut self, gtid: Gtid) {
        match gtid {
            Gtid::MySql { source, number } => self.add_range(source, [number; 2]),
            Gtid::MariaDb {
                domain,
                server,
                number,
            } => drop(self.domains.insert(domain, (server, number))),
        }
    }

    fn add_range(&mut self, source: Source, [mut first, mut last]: [u64; 2]) {
        let ranges = self.ranges.entry(source).or_default();
        let start = ranges.partition_point(|range| range[1].saturating_add(1) < first);
        let end = ranges.partition_point(|range| range[0] <= last.saturating_add(1));
        for touching in ranges.drain(start..end) {
            (first, last) = (first.min(touching[0]), last.max(touching[1]));
        }
        ranges.insert(start, [first, last]);
    }

    fn add_text(&mut self, text: &str) -> Option<()> {
        let Some((uuid, parts)) = text.split_once(':') else {
            let mut numbers = text.splitn(3, '-');
            self.add(Gtid::MariaDb {
                domain: numbers.next()?.parse().ok()?,
                server: numbers.next()?.parse().ok()?,
                number: numbers.next()?.parse().ok()?,
            });
            return Some(());
        };

        let digits = Some(uuid.replace('-', "")).filter(|digits| digits.len() == 32)?;
        let mut source = Source {
            uuid: u128::from_str_radix(&digits, 16).ok()?.to_be_bytes(),
            tag: String::new(),
        };
        for part in parts.split(':') {
            if part.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
                source.tag = part.to_lowercase();
                continue;
            }
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let range: [u64; 2] = [first.parse().ok()?, last.parse().ok()?];
            let is_valid = range.is_sorted() && range[1] < u64::MAX;
            self.add_range(source.clone(), is_valid.then_some(range)?);
        }
        Some(())
    }
}

impl TryFrom<String> for GtidSet {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let mut set = Self::default();
        for part in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            set.add_text(part)
                .ok_or_else(|| format!("'{part}' is not a set of GTIDs"))?;
        }
        Ok(set)
    }
}

impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        for (Source { uuid, tag }, ranges) in &self.ranges {
            let mut fields = vec![uuid_text(*uuid)];
            fields.extend((!tag.is_empty()).then(|| tag.clone()));
            fields.extend(ranges.iter().map(|[first, last]| format!("{first}-{last}")));
            parts.push(fields.join(":"));
        }
        for (domain, (server, number)) in &self.domains {
            parts.push(format!("{domain}-{server}-{number}"));
        }
        f.write_str(&parts.join(","))
    }
}

impl From<GtidSet> for String {
    fn from(set: GtidSet) -> Self {
        set.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UUID: &str = "0a0b0c0d-0000-1111-2222-333344445555";

    #[test]
    fn only_its_own_transaction_closes_a_gap() {
        let set = GtidSet::try_from(format!("{UUID}:9:1-3:5-6:tag:2,\n{UUID}:4")).unwrap();
        assert_eq!(set.to_string(), format!("{UUID}:1-6:9-9,{UUID}:tag:2-2"));
    }

    #[test]
    fn damaged_sets_are_refused_or_survive_being_stored() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..5000 {
            let mut text = format!("{UUID}:11-30:50-61:t:7,0-1-25");
            text.insert(
                random.usize(30..text.len()),
                random.choice(['-', ':', ',', '9']).unwrap(),
            );
            text.remove(random.usize(30..text.len()));
            if let Ok(set) = GtidSet::try_from(text) {
                assert_eq!(GtidSet::try_from(set.to_string()), Ok(set));
            }
        }
    }
}
