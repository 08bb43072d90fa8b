//! The stub for schema encoding in the edge build, which has no codecs.

use std::future::{Ready, ready};

use thalweg_model::batch::Record;
use thalweg_smartmodule_host::schemas::{Lookup, SchemaRef};

use super::{Plain, RegistryAccess, Wanted};
use crate::failure::Failure;
use crate::record::{CellType, Draft};

#[derive(Debug)]
pub(crate) enum Encoder {}

#[derive(Debug)]
pub(crate) enum Decoder {}

fn missing() -> Failure {
    Failure::new("the edge build cannot encode or decode records with schemas")
        .fix("use the full build")
}

impl Encoder {
    pub(super) fn load(
        _: RegistryAccess,
        _: &str,
        _: [Option<Wanted<'_>>; 2],
        _: [bool; 2],
    ) -> Ready<Result<Self, Failure>> {
        ready(Err(missing()))
    }

    pub(crate) fn columns(&self) -> Option<[Vec<(String, CellType)>; 2]> {
        match *self {}
    }

    pub(crate) fn encode(&mut self, _: &mut Draft) -> Ready<Result<(), Failure>> {
        match *self {}
    }
}

impl Decoder {
    pub(super) fn new(_: RegistryAccess, _: [bool; 2]) -> Result<Self, Failure> {
        Err(missing())
    }

    pub(crate) fn for_step(
        &mut self,
        _: &str,
        _: SchemaRef,
    ) -> Ready<Result<Option<Lookup>, Failure>> {
        match *self {}
    }

    pub(crate) fn decode(&mut self, _: &str, _: &Record<'_>) -> Ready<Result<Plain, Failure>> {
        match *self {}
    }
}
