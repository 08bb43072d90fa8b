//! A Confluent-compatible schema registry, without IO.
//!
//! [`Registry`] is replayed from the records of the topic `_schemas`. A request that changes
//! something returns an [`Outcome`] with the records to write, and changes nothing itself (ADR
//! 0038).

#![expect(
    clippy::missing_errors_doc,
    reason = "nearly every function can refuse a request, for the causes that `Code` lists"
)]

mod avro;
mod budget;
mod codec;
mod compatibility;
mod contract;
mod deletion;
mod error;
mod float;
mod foreign;
mod format;
mod inheritance;
mod jackson;
mod json;
mod json_schema;
mod limits;
mod lookup;
mod origin;
mod outline;
mod parsing;
mod protobuf;
mod record;
mod registration;
mod sample;
mod schema;
mod settings;
mod state;
mod uuid;
mod varint;
mod wire;

pub use codec::{Change, Codec};
pub use error::{Code, Error};
pub use format::FORMATS;
pub use jackson::proxy_json_key;
pub use origin::Origin;
pub use outline::{
    Column, FieldError, Follow, Form, Located, Outline, Relatives, Segment, ValueKind,
};
pub use protobuf::{MessageIndexes, compile_protobuf, protobuf_field, protobuf_field_name};
pub use record::Record;
pub use registration::Submission;
pub use schema::{Reference, Schema, Version, split_context, subject_from};
pub use state::{Outcome, Registry, Selector};
pub use wire::{Choice, Framed, Part, SchemaId};
