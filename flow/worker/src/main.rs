//! `thalweg-flow`: runs Flink SQL jobs against Kafka-compatible brokers.

use flow_runtime::allocator::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> std::process::ExitCode {
    flow_worker::commands::main()
}
