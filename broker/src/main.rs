//! The `thalweg` binary: the broker and its command-line tools.

mod allocator;
mod broker;
mod clock;
mod cluster;
mod config;
mod coordinators;
mod debug;
mod edge;
mod environment;
mod errors;
mod export;
mod fluvio;
mod http;
mod import;
mod kafka;
mod lifecycle;
mod limits;
mod links;
mod logging;
mod memory;
mod metrics;
mod net;
mod partition;
mod peers;
mod random;
mod records;
mod recover;
mod repair;
mod runtime;
mod saturation;
mod scheduler;
mod security;
mod shares;
mod storage;
mod task;
mod telemetry;
mod tiered;
mod transform;

use std::process::ExitCode;

const _: () = assert!(
    !thalweg_model::defect::COMPILED_IN,
    "a broker is never built with the switches of the bug bank"
);

fn main() -> ExitCode {
    allocator::abort_when_a_panic_lacks_memory();
    if let Some(exit_code) =
        transform::compiler::serve().or_else(thalweg_smartmodule_host::native::serve)
    {
        return exit_code;
    }
    let handlers = thalweg_cli::Handlers {
        start: |options| broker::start(&options),
        inspect_data: debug::list,
        import: import::import,
        try_module: transform::dry_run::run,
        repair: |options| repair::repair(options).map_err(|error| format!("{error:#}")),
        recover: |options| recover::recover(options).map_err(|error| format!("{error:#}")),
        export: |options, sink| export::export(options, sink).map_err(|error| format!("{error:#}")),
        support: config::SUPPORT,
    };
    thalweg_cli::run(std::env::args_os(), handlers)
}
