//! The decoders.
//!
//! Each may take twice its input and 64 KiB of memory at any time, what it returns included. Excepted are, each with a bound of
//! its own beside the call:
//!
//! - messages and what is stored as messages: an element of 3 bytes becomes a struct of some 50, so the decoder's own budget
//!   counts (`wire::limits::decode_budget`, 64 KiB and 16 times the frame);
//! - lists in what nodes tell each other: an entry of two bytes becomes a structure of some 90;
//! - whatever decompresses: a block or window of the codec, and the plain bytes up to the limit that is asked for;
//! - a copy of another replica's segment: what the simulated disk keeps of it;
//! - whatever opens a journal: buffers of its chunks, whatever is in them;
//! - files for `produce`: buffers of the decoder, and cells and fields that become records with names of their own;
//! - schemas and their records: compiled patterns and descriptors;
//! - settings: an entry or an element of two bytes becomes a struct of some 50 with texts of its own, and a complaint names key, origin,
//!   reason and remedy.

mod batches;
mod copies;
mod credentials;
mod directory;
mod files;
mod fluvio;
mod messages;
mod peers;
mod produce_inputs;
mod protocol;
mod records;
mod schemas;
mod sequences;
mod settings;

use crate::Dice;

/// One decoder, or several that belong together.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Its name.
    pub name: &'static str,
    /// Makes a good input.
    pub make: fn(&mut Dice) -> Vec<u8>,
    /// Makes checksums right.
    pub repair: fn(&mut [u8]),
    /// Takes an input; it may refuse it. The decoder is called with a bound on its memory.
    pub take: fn(&[u8]),
}

/// All of them.
pub const ALL: &[Target] = &[
    messages::FRAMES,
    messages::HEADERS,
    messages::REQUESTS,
    messages::STORED,
    messages::PRODUCE,
    fluvio::MESSAGES,
    fluvio::HEADERS,
    fluvio::BATCHES,
    peers::PEERS,
    protocol::PROTOCOL,
    batches::BATCHES,
    batches::CODECS,
    records::COORDINATOR,
    records::METADATA,
    files::JOURNAL,
    files::MANIFEST,
    files::LOG_STATE,
    files::SNAPSHOT,
    files::EPOCHS,
    copies::COPIES,
    directory::DIRECTORY,
    produce_inputs::INPUTS,
    settings::PROPERTIES,
    settings::START,
    settings::CHANGES,
    credentials::LOGINS,
    credentials::KEYSTORES,
    schemas::SCHEMAS,
    schemas::RECORDS,
    sequences::SEQUENCES,
];

/// There is no checksum.
fn leave(_: &mut [u8]) {}
