//! Lookups in the file.

use std::collections::HashMap;

use flow_engine::{LookupTable, Matches};
use flow_model::{Value, codec};
use flow_plan::Lookup;
use flow_state::Result;

use super::LegacyCsv;

/// The rows that the file had when the job started, by their encoded keys.
pub(crate) struct FileLookup(HashMap<Vec<u8>, Matches>);

impl FileLookup {
    pub(crate) fn open(lookup: &Lookup) -> Result<Self> {
        let file = LegacyCsv::parse(&lookup.table)?;
        let mut rows = HashMap::<_, Vec<_>>::new();
        for row in file.rows(&file.read()?)? {
            let key = Vec::from_iter(lookup.keys.iter().map(|(_, column)| row[*column].clone()));
            if !key.iter().any(Value::is_null) {
                rows.entry(codec::to_bytes(&key)).or_default().push(row);
            }
        }
        let shared = rows.into_iter().map(|(key, rows)| (key, rows.into()));
        Ok(Self(shared.collect()))
    }
}

impl LookupTable for FileLookup {
    fn find(&mut self, keys: &[Vec<Value>]) -> Result<Vec<Matches>, String> {
        let mut encoded = Vec::new();
        let matches = keys.iter().map(|key| {
            encoded.clear();
            codec::put_all(&mut encoded, key);
            self.0.get(&encoded).cloned().unwrap_or_default()
        });
        Ok(matches.collect())
    }
}
