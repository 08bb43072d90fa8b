//! Runs SmartModules, WebAssembly built with the published `fluvio-smartmodule` crate, over the records of a batch.
//!
//! A [`Engine`] compiles a [`Module`]; modules and native steps make a [`Chain`]; a [`Session`] runs it and keeps what its steps
//! remember. Nothing here knows a topic, a clock or a thread: the same records give the same result every time. Every limit is
//! in [`limits`] and always on.

mod abi;
mod chain;
mod conduct;
mod engine;
mod fault;
mod guest;
mod inspect;
mod item;
pub mod limits;
mod memory;
mod module;
pub mod native;
mod pass;
mod session;

pub use chain::{Chain, LookBack, Step};
pub use engine::{Allocation, Engine, EngineError};
pub use fault::{Cause, Fault};
pub use inspect::{Kind, ModuleError, ModuleFacts, inspect, unpack};
pub use item::Item;
pub use memory::StateError;
pub use module::{Module, ModuleHash, Parameters};
pub use session::{Done, OnRefusal, Refused, Session};
