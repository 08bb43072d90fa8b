//! Validates a module's bytes and detects its kind, before it is compiled.

use std::io::Read;

use flate2::read::GzDecoder;
use wasmparser::{ExternalKind, Parser, Payload, TypeRef};

use crate::limits::{
    FUNCTION_BYTES_MAX, FUNCTIONS_MAX, MEMORY_BYTES_MAX, MODULE_BYTES_MAX, TABLE_ELEMENTS_MAX,
};
use crate::wasi;

/// The kind of transform that a module implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Keeps or drops each record.
    Filter,
    /// Maps each record to one record.
    Map,
    /// Maps each record to at most one record.
    FilterMap,
    /// Maps each record to any number of records.
    ArrayMap,
    /// Folds records into an accumulator.
    Aggregate,
}

impl Kind {
    /// All kinds, in order of precedence if a module exports several.
    pub const ALL: [Self; 5] = [
        Self::Filter,
        Self::Map,
        Self::FilterMap,
        Self::ArrayMap,
        Self::Aggregate,
    ];

    /// The function that a module of this kind has.
    #[must_use]
    pub const fn export(self) -> &'static str {
        match self {
            Self::Filter => "filter",
            Self::Map => "map",
            Self::FilterMap => "filter_map",
            Self::ArrayMap => "array_map",
            Self::Aggregate => "aggregate",
        }
    }

    /// The kind's user-facing name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Filter => "filter",
            Self::Map => "map",
            Self::FilterMap => "filter-map",
            Self::ArrayMap => "array-map",
            Self::Aggregate => "aggregate",
        }
    }
}

/// The properties of a module, derived from its exports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ModuleFacts {
    /// The kind of transform.
    pub kind: Kind,
    /// Whether it exports `init`, which takes its parameters.
    pub has_init: bool,
    /// Whether it exports `look_back`, which takes the newest existing records.
    pub has_look_back: bool,
}

/// Why a module is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ModuleError {
    /// The bytes are not WebAssembly.
    #[error("this is not a WebAssembly module: it begins with {0}")]
    NotWasm(String),
    /// A component of the component model.
    #[error(
        "this is a WebAssembly component, and a module is needed: build for wasm32-wasip1 or wasm32-unknown-unknown"
    )]
    Component,
    /// The gzipped form cannot be unpacked.
    #[error("the gzipped module is damaged: {0}")]
    Gzip(String),
    /// Too large, unpacked.
    #[error(
        "the module has more than {} KiB: build it with `--release`, `opt-level = \"s\"`, `lto = true` and `strip = true`",
        MODULE_BYTES_MAX >> 10
    )]
    TooLarge,
    /// Too many functions.
    #[error("the module has {0} functions, at most {FUNCTIONS_MAX} are allowed")]
    Functions(u32),
    /// A function that is too large.
    #[error("a function of the module has {0} bytes, at most {FUNCTION_BYTES_MAX} are allowed")]
    FunctionBytes(usize),
    /// Its initial memory exceeds the limit.
    #[error("the module begins with {mib} MiB of memory, at most {} are allowed", MEMORY_BYTES_MAX >> 20)]
    Memory {
        /// The initial memory in MiB.
        mib: u64,
    },
    /// A table that is too large.
    #[error("a table of the module has {0} elements, at most {TABLE_ELEMENTS_MAX} are allowed")]
    Table(u64),
    /// The WebAssembly is malformed.
    #[error("the module is damaged: {0}")]
    Damaged(String),
    /// None of the functions that make a SmartModule.
    #[error(
        "the module exports no function of a SmartModule (filter, map, filter_map, array_map or aggregate): \
         is the function marked #[smartmodule(…)] and the crate's type cdylib?"
    )]
    NoKind,
    /// A part that every SmartModule has is missing.
    #[error("the module exports no {0}: build it with the crate fluvio-smartmodule")]
    Missing(&'static str),
    /// It imports something that the host does not provide.
    #[error(
        "the module imports {module}.{name}, which SmartModules do not have: they can import only WASI preview 1"
    )]
    Import {
        /// The import's module.
        module: String,
        /// The import's name.
        name: String,
    },
    /// It passed inspection but failed to compile.
    #[error("the module cannot be compiled: {0}")]
    Compile(String),
}

/// The only function besides those of WASI that a module may import, under any module name.
pub(crate) const COPY_RECORDS: &str = "copy_records";

/// Decompresses a module if it is gzipped, as some clients send it. Stops at the size limit.
///
/// # Errors
/// The gzip data is corrupt, or the module is too large.
pub fn unpack(bytes: &[u8]) -> Result<Vec<u8>, ModuleError> {
    let mut module = Vec::new();
    let limit = u64::try_from(MODULE_BYTES_MAX + 1).unwrap_or(u64::MAX);
    if bytes.starts_with(&[0x1f, 0x8b]) {
        let mut reader = GzDecoder::new(bytes).take(limit);
        reader
            .read_to_end(&mut module)
            .map_err(|error| ModuleError::Gzip(error.to_string()))?;
    } else {
        module.extend_from_slice(&bytes[..bytes.len().min(MODULE_BYTES_MAX + 1)]);
    }
    if module.len() > MODULE_BYTES_MAX {
        return Err(ModuleError::TooLarge);
    }
    Ok(module)
}

/// Checks that a module is a SmartModule within the limits, and returns its properties.
///
/// # Errors
/// The first problem found.
pub fn inspect(module: &[u8]) -> Result<ModuleFacts, ModuleError> {
    if module.len() > MODULE_BYTES_MAX {
        return Err(ModuleError::TooLarge);
    }
    if !Parser::is_core_wasm(module) {
        if Parser::is_component(module) {
            return Err(ModuleError::Component);
        }
        let start = &module[..module.len().min(8)];
        return Err(ModuleError::NotWasm(match start {
            [] => "nothing".to_owned(),
            bytes => format!("\"{}\"", bytes.escape_ascii()),
        }));
    }
    let mut exports = Exports::default();
    for payload in Parser::new(0).parse_all(module) {
        check_section(&payload.map_err(damaged)?, &mut exports)?;
    }
    exports.facts()
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "the shape that map_err wants"
)]
fn damaged(error: wasmparser::BinaryReaderError) -> ModuleError {
    ModuleError::Damaged(error.message().to_owned())
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the compiler validates the other sections"
)]
fn check_section(payload: &Payload<'_>, exports: &mut Exports) -> Result<(), ModuleError> {
    match payload {
        Payload::ImportSection(section) => {
            for import in section.clone().into_imports() {
                let import = import.map_err(damaged)?;
                let is_function = matches!(import.ty, TypeRef::Func(_) | TypeRef::FuncExact(_));
                if !is_function || import.name != COPY_RECORDS && import.module != wasi::MODULE {
                    return Err(ModuleError::Import {
                        module: import.module.to_owned(),
                        name: import.name.to_owned(),
                    });
                }
            }
        }
        Payload::FunctionSection(section) if section.count() as usize > FUNCTIONS_MAX => {
            return Err(ModuleError::Functions(section.count()));
        }
        Payload::CodeSectionEntry(body) if body.range().len() > FUNCTION_BYTES_MAX => {
            return Err(ModuleError::FunctionBytes(body.range().len()));
        }
        Payload::TableSection(section) => {
            for table in section.clone() {
                let elements = table.map_err(damaged)?.ty.initial;
                if usize::try_from(elements).is_ok_and(|count| count > TABLE_ELEMENTS_MAX) {
                    return Err(ModuleError::Table(elements));
                }
            }
        }
        Payload::MemorySection(section) => {
            for memory in section.clone() {
                let bytes = memory.map_err(damaged)?.initial.saturating_mul(64 << 10);
                if usize::try_from(bytes).is_ok_and(|bytes| bytes > MEMORY_BYTES_MAX) {
                    return Err(ModuleError::Memory { mib: bytes >> 20 });
                }
            }
        }
        Payload::ExportSection(section) => {
            for export in section.clone() {
                let export = export.map_err(damaged)?;
                exports.record(export.name, export.kind);
            }
        }
        _ => {}
    }
    Ok(())
}

#[derive(Default)]
struct Exports {
    kind: Option<Kind>,
    memory: bool,
    alloc: bool,
    init: bool,
    look_back: bool,
}

impl Exports {
    fn record(&mut self, name: &str, kind: ExternalKind) {
        match (kind, name) {
            (ExternalKind::Memory, "memory") => self.memory = true,
            (ExternalKind::Func, "alloc") => self.alloc = true,
            (ExternalKind::Func, "init") => self.init = true,
            (ExternalKind::Func, "look_back") => self.look_back = true,
            (ExternalKind::Func, name) => {
                let found = Kind::ALL.into_iter().find(|kind| kind.export() == name);
                // The earliest in `Kind::ALL` wins, regardless of export order.
                self.kind = match (self.kind, found) {
                    (Some(known), Some(found)) => Some(known.min(found)),
                    (known, found) => known.or(found),
                };
            }
            _ => {}
        }
    }

    fn facts(&self) -> Result<ModuleFacts, ModuleError> {
        let kind = self.kind.ok_or(ModuleError::NoKind)?;
        if !self.memory {
            return Err(ModuleError::Missing("memory"));
        }
        if !self.alloc {
            return Err(ModuleError::Missing("function alloc"));
        }
        Ok(ModuleFacts {
            kind,
            has_init: self.init,
            has_look_back: self.look_back,
        })
    }
}
