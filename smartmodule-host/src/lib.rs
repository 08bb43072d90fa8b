//! Runs SmartModules, WebAssembly built with the published `fluvio-smartmodule` crate, over the
//! records of a batch.
//!
//! An [`Engine`] compiles a [`Module`]. Modules and native steps form a [`Chain`], and a
//! [`Session`] runs it and holds its state. The crate uses no topics. The same records
//! always give the same result, unless a module reads WASI's clock or random bytes outside a view.
//! All limits are in [`limits`] and always apply.

mod abi;
mod chain;
mod engine;
mod fault;
mod guest;
mod host_state;
mod inspect;
mod item;
pub mod limits;
mod module;
pub mod native;
mod pass;
mod penalty;
mod printer;
mod reason;
pub mod schemas;
mod session;
mod tally;
mod wasi;

pub use chain::{Chain, LookBack, Step};
pub use engine::{Allocation, Engine, EngineError};
pub use fault::{Cause, Fault};
pub use host_state::StateError;
pub use inspect::{Kind, ModuleError, ModuleFacts, inspect, unpack};
pub use item::Item;
pub use module::{Module, ModuleHash, Parameters};
pub use session::{ChainOutput, OnRefusal, Refused, Session};
pub use tally::Tally;
