//! Cluster metadata: controller commands become records, and records are applied to an image.
//!
//! The [`Controller`] turns a command into records and a reply, and changes nothing. Once the
//! records are committed, [`MetadataImage::apply`] produces the next image. The same code runs
//! live, after a restart and on followers. The image is immutable and cheap to clone, and every
//! node serves Metadata requests from its own.

pub mod acl;
pub mod config;
pub mod controller;
pub mod image;
pub mod limits;
pub mod quota;
pub mod record;
pub mod start;
pub mod transforms;

pub use controller::Controller;
pub use image::{MetadataChanges, MetadataDelta, MetadataImage};
pub use record::MetadataRecord;
