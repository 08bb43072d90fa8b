//! The offsets of the Kafka sources in a Flink savepoint.
//!
//! Flink commits offsets to its group in the background, and usually ends before it has committed
//! those of its last savepoint. The file `_metadata` embeds the state of each source reader, which
//! is recognized by its header; the rest of the file differs between releases and is not parsed.

use std::io::Read;
use std::path::{Path, PathBuf};

use flow_connector_api::table::PartitionOffsets;
use flow_state::{Error, Result};
use memchr::memmem;
use thalweg_model::check_topic_name;

const MAGIC: &[u8] = b"\x49\x60\x67\x2d";
/// Version 6 of operator state, without compression, and with one list of this name.
const READER_STATE: &[u8] = b"\0\0\0\x06\0\0\x01\0\x11SourceReaderState";
/// The header ends with this class, its version, and the number of broadcast states.
const SERIALIZER: &[u8] = b"$BytePrimitiveArraySerializerSnapshot";
const METADATA_BYTES_MAX: u64 = 1 << 30;

/// In place of an offset: the reader was to start at the first record, and has read none.
pub(super) const EARLIEST: i64 = -2;

/// Each path is a savepoint's directory or its `_metadata`.
pub(super) fn read_offsets(paths: &[PathBuf]) -> Result<PartitionOffsets> {
    let mut offsets = PartitionOffsets::new();
    for path in paths {
        // Flink prints the path as a URI.
        let path = path
            .to_str()
            .and_then(|it| it.strip_prefix("file:"))
            .map_or(&**path, Path::new);
        let file = if path.is_dir() {
            path.join("_metadata")
        } else {
            path.to_owned()
        };
        let mut metadata = Vec::new();
        std::fs::File::open(&file)
            .and_then(|it| it.take(METADATA_BYTES_MAX).read_to_end(&mut metadata))
            .map_err(Error::file("read", &file))?;

        let splits = splits(&metadata)
            .filter(|it| !it.is_empty())
            .ok_or_else(|| {
                format!(
                    "{} is no uncompressed savepoint of a job that reads only Kafka",
                    file.display()
                )
            })?;
        for (name, offset) in splits {
            if let Some(other) = offsets
                .insert(name.clone(), offset)
                .filter(|it| *it != offset)
            {
                return Err(format!(
                    "Flink has stopped two readers of {name} at the offsets {other} and {offset}; \
                     take over each INSERT as a job of its own, or stop Flink when it has read all input"
                )
                .into());
            }
        }
    }
    Ok(offsets)
}

/// The name and the next offset of each partition of each reader.
fn splits(metadata: &[u8]) -> Option<Vec<(String, i64)>> {
    let metadata = metadata.strip_prefix(MAGIC)?;
    let mut splits = Vec::new();
    for at in memmem::find_iter(metadata, READER_STATE) {
        let state = take_sized(&mut &metadata[at.checked_sub(4)?..])?;
        let mut list = state.get(memmem::find(state, SERIALIZER)? + SERIALIZER.len() + 6..)?;
        while !list.is_empty() {
            let mut of_version_0 = take_sized(&mut list)?.strip_prefix(&[0; 4])?;
            splits.push(split(take_sized(&mut of_version_0)?)?);
        }
    }
    Some(splits)
}

/// A topic, a partition, the next offset and the offset at which a bounded table ends.
fn split(mut bytes: &[u8]) -> Option<(String, i64)> {
    let length = usize::from(u16::from_be_bytes(take(&mut bytes)?));
    let topic = str::from_utf8(bytes.split_off(..length)?).ok()?;
    let partition = i32::from_be_bytes(take(&mut bytes)?);
    let offset = i64::from_be_bytes(take(&mut bytes)?);
    (bytes.len() == 8 && check_topic_name(topic).is_ok())
        .then(|| (format!("{topic}-{partition}"), offset))
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

fn take_sized<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_be_bytes(take(bytes)?) as usize;
    bytes.split_off(..length)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Flink 2.2.1 wrote it for a job with two readers that had copied 50 records of topic `a`.
    const METADATA: &[u8] = include_bytes!("../../../flink/data/savepoint_metadata");

    #[test]
    fn the_offset_is_the_readers_and_damage_elsewhere_does_not_change_it() {
        assert_eq!(splits(METADATA), Some(vec![("a-0".to_owned(), 50)]));

        let start = memmem::find(METADATA, &50_i64.to_be_bytes()).unwrap();
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let (mut damaged, at) = (METADATA.to_vec(), rng.usize(..METADATA.len()));
            damaged[at] = rng.u8(..);
            damaged.truncate(rng.usize(..METADATA.len() * 2));
            for (_, offset) in splits(&damaged).unwrap_or_default() {
                assert!(offset == 50 || (start..start + 8).contains(&at));
            }
        }
    }
}
