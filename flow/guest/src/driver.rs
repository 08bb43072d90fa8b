//! The runtime support with which generated code passes records through its steps. Users' operators
//! do not call it.

use std::cell::RefCell;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use anyhow::{Context, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::host::{self, ADMIT, EMIT, FAIL, REJECT};
use crate::state;

const NO_KEY: u32 = u32::MAX;

/// The record and the step, which the host reads.
static POSITION: [AtomicU32; 2] = [AtomicU32::new(0), AtomicU32::new(0)];

thread_local! {
    static INPUT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// One input.
pub struct Record<'a> {
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: &'a [u8],
    /// Its timestamp; for a flush, the start of the window.
    pub timestamp: i64,
}

fn fail(message: &str, place: &str) {
    // The host does not return from this call.
    let _ = host::call(FAIL, (0, 0), message.as_bytes(), place.as_bytes());
}

/// Reports panics to the host, and returns the address of the position.
pub fn start() -> usize {
    std::panic::set_hook(Box::new(|panic| {
        let place = panic.location().map(ToString::to_string);
        let message = format!("panic: {}", panic.payload_as_str().unwrap_or_default());
        fail(&message, &place.unwrap_or_default());
    }));
    POSITION.as_ptr() as usize
}

/// Returns the address to which the host writes the next batch.
pub fn reserve(length: usize) -> usize {
    INPUT.with_borrow_mut(|input| {
        input.resize(length, 0);
        input.as_mut_ptr() as usize
    })
}

fn take<'a>(input: &mut &'a [u8]) -> Option<Record<'a>> {
    let timestamp = i64::from_le_bytes(input.split_off(..8)?.try_into().ok()?);
    let mut length = || Some(u32::from_le_bytes(input.split_off(..4)?.try_into().ok()?));
    let (key, value) = (length()?, length()?);
    Some(Record {
        key: (key != NO_KEY)
            .then(|| input.split_off(..key as usize))
            .flatten(),
        value: input.split_off(..value as usize)?,
        timestamp,
    })
}

/// Processes each record of the batch.
pub fn run(process: fn(&Record<'_>) -> Result<()>) {
    INPUT.with_borrow(|input| {
        let mut rest = input.as_slice();
        for (index, record) in (0..).zip(std::iter::from_fn(|| take(&mut rest))) {
            POSITION[0].store(index, Relaxed);
            if let Err(error) = process(&record) {
                return fail(&format!("{error:#}"), "");
            }
        }
    });
}

/// Says which step runs next.
pub fn enter(step: u32) {
    POSITION[1].store(step, Relaxed);
}

/// Reports a record that cannot be decoded.
pub fn reject(cause: &anyhow::Error) -> Result<()> {
    host::call(REJECT, (0, 0), format!("{cause:#}").as_bytes(), &[]).map(drop)
}

/// Writes a record to a sink.
pub fn emit(sink: i64, key: Option<&[u8]>, value: &[u8]) -> Result<()> {
    let numbers = (sink, key.is_some().into());
    host::call(EMIT, numbers, key.unwrap_or_default(), value).map(drop)
}

/// Runs `body` in each open window of this time.
pub fn in_windows(
    time: i64,
    (size, slide): (i64, i64),
    mut body: impl FnMut() -> Result<()>,
) -> Result<()> {
    let (first, count): (i64, i64) = from_json(&host::call(ADMIT, (time, 0), &[], &[])?)?;
    (0..count).try_for_each(|index| state::in_window(first + index * slide, size, &mut body))
}

/// Decodes JSON. A byte order mark is skipped.
pub fn from_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let text = std::str::from_utf8(bytes).context("not valid UTF-8")?;
    Ok(serde_json::from_str(text.trim_start_matches('\u{feff}'))?)
}

/// Encodes JSON.
pub fn to_json<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>> {
    Ok(serde_json::to_vec(value)?)
}

/// Decodes a raw string.
pub fn from_text(bytes: &[u8]) -> Result<String> {
    String::from_utf8(bytes.to_vec()).context("not valid UTF-8")
}

/// Decodes raw bytes.
pub fn from_bytes(bytes: &[u8]) -> Result<Vec<u8>> {
    Ok(bytes.to_vec())
}

/// Encodes a raw string or raw bytes.
pub fn to_raw(value: &impl AsRef<[u8]>) -> Result<Vec<u8>> {
    Ok(value.as_ref().to_vec())
}

/// An argument of a SQL function; none if it is NULL and the function takes no `Option`.
pub fn argument<T: DeserializeOwned>(all: &serde_json::Value, name: &str) -> Result<Option<T>> {
    match T::deserialize(&all[name]) {
        Err(_) if all[name].is_null() => Ok(None),
        result => Ok(Some(result?)),
    }
}

/// Like [`argument`], for the next member of `rest`, without a tree of values.
#[doc(hidden)]
pub fn next_argument<T: DeserializeOwned>(rest: &mut &str) -> Result<Option<T>> {
    fn take<T: DeserializeOwned>(rest: &mut &str) -> Option<T> {
        let mut values = serde_json::Deserializer::from_str(rest).into_iter();
        let value = values.next()?.ok()?;
        *rest = &rest[values.byte_offset()..];
        Some(value)
    }

    // The names are numbers, so the first colon ends one.
    (_, *rest) = rest.split_once(':').context("an argument is missing")?;
    if let Some(value) = take(rest) {
        return Ok(Some(value));
    }
    // An error of a tree names no position in the text, which the user has never seen.
    let value: serde_json::Value = take(rest).context("an argument is malformed")?;
    match T::deserialize(&value) {
        Err(_) if value.is_null() => Ok(None),
        result => Ok(Some(result?)),
    }
}

/// Emits the result of a SQL function.
#[doc(hidden)]
pub fn emit_result<T: Serialize + ?Sized>(value: &T) -> Result<()> {
    let mut json = Vec::with_capacity(128);
    json.extend_from_slice(b"{\"result\":");
    serde_json::to_writer(&mut json, value)?;
    json.push(b'}');
    emit(0, None, &json)
}
