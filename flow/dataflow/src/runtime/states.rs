//! The rows of all states of a dataflow.
//!
//! A key is the start of the window, or zero, and then the text of the key. A value is the columns
//! in the order of their names, and then the time of the last update. A windowed state keeps its
//! open windows and the last closed one.

use std::sync::Arc;

use flow_engine::{Changes, Table};
use flow_model::{Kind, Row, Value, codec};
use serde_json::value::RawValue;

use crate::Dataflow;
use crate::json::{integer, mismatch, put};
use crate::schema::Type;

/// What a guest passes outside a window.
pub(super) const NO_WINDOW: i64 = i64::MIN;
const SWEEP_INTERVAL_MS_MIN: i64 = 1000;
const ROW_BYTES_MAX: usize = 16 << 20;

/// The state tables of all services of a dataflow.
pub(super) struct States {
    dataflow: Arc<Dataflow>,
    pub(super) tables: Vec<Table>,
    /// The last closed window of each service.
    pub(super) closed: Vec<Option<i64>>,
    /// When each state is next searched for expired rows.
    sweeps: Vec<i64>,
    pub(super) now_ms: i64,
    scan_bytes_max: usize,
    key: Vec<u8>,
}

fn set_key(bytes: &mut Vec<u8>, window: i64, key: Option<&str>) {
    bytes.clear();
    codec::put_int(bytes, window);
    key.into_iter()
        .for_each(|key| codec::put(bytes, &Value::string(key)));
}

/// The text of the key, followed by `values`.
fn with_key(key: &[u8], mut values: Vec<Value>) -> Vec<Value> {
    let key = codec::from_bytes(key).and_then(|mut parts| parts.pop());
    values.insert(
        0,
        key.expect("state is checksummed and in this release's encoding"),
    );
    values
}

fn from_json(text: &str, data_type: &Type) -> Option<Value> {
    Some(match data_type {
        Type::Option(_) if text == "null" => Value::Null,
        Type::Option(value) => from_json(text, value)?,
        Type::Bool => Value::Bool(text.parse().ok()?),
        Type::Number("f32" | "f64") => {
            Value::Double(text.parse().ok().filter(|it: &f64| it.is_finite())?)
        }
        Type::Number("u64") => Value::Decimal(integer(text, "u64")?),
        Type::Number(name) => Value::Int(integer(text, name)? as i64),
        _ => serde_json::from_str::<String>(text).ok()?.into(),
    })
}

/// Appends scalars as a JSON array. Decimals have no fraction.
pub(super) fn to_json(out: &mut Vec<u8>, values: &[Value]) {
    out.push(b'[');
    for (index, value) in values.iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        match value {
            Value::Bool(value) => put(out, value),
            Value::Int(value) => put(out, value),
            Value::Decimal(value) => put(out, value),
            Value::Double(value) => put(out, value),
            Value::String(value) => put(out, value.as_str()),
            _ => put(out, &()),
        }
    }
    out.push(b']');
}

impl States {
    pub(super) fn new(dataflow: Arc<Dataflow>, tables: Vec<Table>, scan_bytes_max: usize) -> Self {
        Self {
            closed: vec![None; dataflow.services.len()],
            sweeps: vec![0; tables.len()],
            dataflow,
            tables,
            now_ms: 0,
            scan_bytes_max,
            key: Vec::new(),
        }
    }

    fn is_windowed(&self, state: usize) -> bool {
        self.dataflow.services[self.dataflow.states[state].service]
            .window
            .is_some()
    }

    /// The window of a state that a service sees while it is in the window `current`.
    pub(super) fn window_for(&self, state: usize, service: usize, current: i64) -> Option<i64> {
        let owner = self.dataflow.states[state].service;
        match self.is_windowed(state) {
            false => Some(0),
            true if owner == service && current != NO_WINDOW => Some(current),
            true => self.closed[owner],
        }
    }

    fn is_alive(&self, state: usize, values: &[Value]) -> bool {
        let updated = values.last().map_or(0, Value::as_int);
        self.dataflow.states[state]
            .ttl_ms
            .is_none_or(|ttl| self.now_ms - updated < ttl)
    }

    /// The columns of a row, and the time of its last update.
    pub(super) fn get(
        &mut self,
        state: usize,
        window: i64,
        key: &str,
    ) -> Result<Option<Vec<Value>>, String> {
        set_key(&mut self.key, window, Some(key));
        let values = self.tables[state].get(&self.key)?;
        Ok(values.filter(|values| self.is_alive(state, values)))
    }

    /// Sets a row to the columns in a JSON array. Without one, deletes it.
    pub(super) fn put(
        &mut self,
        state: usize,
        window: i64,
        key: &str,
        json: &[u8],
    ) -> Result<(), String> {
        set_key(&mut self.key, window, Some(key));
        if json.is_empty() {
            return self.tables[state].set(&self.key, None);
        }
        let declared = &self.dataflow.states[state];
        let texts: Vec<&RawValue> = serde_json::from_slice(json).unwrap_or_default();
        if texts.len() != declared.columns.len() || key.len() + json.len() > ROW_BYTES_MAX {
            let (name, limit) = (&declared.name, ROW_BYTES_MAX >> 20);
            return Err(format!(
                "a row of state `{name}` must have its columns and at most {limit} MiB"
            ));
        }
        let mut values = Vec::with_capacity(texts.len() + 1);
        for (text, (name, data_type)) in texts.into_iter().map(RawValue::get).zip(&declared.columns)
        {
            values.push(from_json(text, data_type).ok_or_else(|| {
                format!(
                    "column `{name}` of state `{}`: {}",
                    declared.name,
                    mismatch(text, data_type)
                )
            })?);
        }
        values.push(self.now_ms.into());
        self.tables[state].set(&self.key, Some(&values))
    }

    /// The rows of a window in the order of their keys, each with the key in front.
    pub(super) fn scan(&mut self, state: usize, window: i64) -> Result<Vec<Vec<Value>>, String> {
        set_key(&mut self.key, window, None);
        let (mut rows, mut bytes) = (Vec::new(), 0);
        self.tables[state].scan(&self.key, |key, values| {
            let row = with_key(key, values);
            bytes += row
                .iter()
                .map(|it| size_of::<Value>() + it.as_str().len())
                .sum::<usize>();
            rows.push(row);
            bytes <= self.scan_bytes_max
        })?;
        if bytes > self.scan_bytes_max {
            let (name, limit) = (&self.dataflow.states[state].name, self.scan_bytes_max >> 20);
            return Err(format!(
                "reading all rows of state `{name}` takes more than {limit} MB; --memory sets this limit"
            ));
        }
        rows.sort_unstable_by(|a, b| a[0].as_str().cmp(b[0].as_str()));
        Ok(rows)
    }

    /// As [`Self::scan`], without expired rows; or only the row of `key`.
    pub(super) fn select(
        &mut self,
        state: usize,
        window: i64,
        key: Option<&str>,
    ) -> Result<Vec<Vec<Value>>, String> {
        let Some(key) = key else {
            let mut rows = self.scan(state, window)?;
            rows.retain(|row| self.is_alive(state, row));
            return Ok(rows);
        };
        let found = self.get(state, window, key)?;
        Ok(Vec::from_iter(
            found.map(|values| with_key(&self.key, values)),
        ))
    }

    fn output<'a>(&self, state: usize, outputs: &'a mut [Vec<Row>]) -> &'a mut Vec<Row> {
        &mut outputs[self.dataflow.written.len() + state]
    }

    /// Makes a window the one that other services and queries see, and deletes the one before it.
    pub(super) fn close(
        &mut self,
        service: usize,
        start: i64,
        outputs: &mut [Vec<Row>],
    ) -> Result<(), String> {
        let (dataflow, previous) = (
            Arc::clone(&self.dataflow),
            self.closed[service].replace(start),
        );
        for state in dataflow.services[service]
            .program
            .states
            .iter()
            .map(|it| it.id)
        {
            let rows = self.select(state, start, None)?;
            for window in previous.into_iter() {
                for mut values in self.scan(state, window)? {
                    let key = values[0].as_str();
                    self.put(state, window, key, &[])?;
                    if rows
                        .binary_search_by(|row| row[0].as_str().cmp(key))
                        .is_err()
                    {
                        values.push(Value::millis(window));
                        self.output(state, outputs).push(Row {
                            kind: Kind::Delete,
                            values,
                        });
                    }
                }
            }
            self.output(state, outputs)
                .extend(rows.into_iter().map(|mut values| {
                    values.push(Value::millis(start));
                    Row::insert(values)
                }));
        }
        Ok(())
    }

    /// Rows of a windowed state go with their window instead.
    fn sweep(&mut self, state: usize) -> Result<(), String> {
        let ttl_ms = self.dataflow.states[state].ttl_ms;
        let Some(ttl_ms) = ttl_ms.filter(|_| self.now_ms >= self.sweeps[state]) else {
            return Ok(());
        };
        self.sweeps[state] = self.now_ms + (ttl_ms / 4).max(SWEEP_INTERVAL_MS_MIN);
        let mut expired = Vec::new();
        self.tables[state].scan(&[], |key, values| {
            if !self.is_alive(state, &values) {
                expired.push(key.to_vec());
            }
            true
        })?;
        expired
            .iter()
            .try_for_each(|key| self.tables[state].set(key, None))
    }

    /// Also gives the changed rows to the sinks from which queries read them.
    pub(super) fn drain(
        &mut self,
        changes: &mut Changes,
        outputs: &mut [Vec<Row>],
    ) -> Result<(), String> {
        for state in 0..self.tables.len() {
            if self.is_windowed(state) {
                self.tables[state].drain(changes, |_, _| {});
                continue;
            }
            self.sweep(state)?;
            let (output, width) = (
                self.output(state, outputs),
                self.dataflow.states[state].columns.len(),
            );
            self.tables[state].drain(changes, |key, values| {
                output.push(Row {
                    kind: if values.is_some() {
                        Kind::Insert
                    } else {
                        Kind::Delete
                    },
                    values: with_key(key, values.unwrap_or_else(|| vec![Value::Null; width + 1])),
                });
            });
        }
        Ok(())
    }
}
