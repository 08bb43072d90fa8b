//! Config values with units. The HTTP API takes the same.

pub(super) use thalweg_client::quantity::{in_unit_of, size};
