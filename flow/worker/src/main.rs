//! `thalweg-flow`: runs Flink SQL jobs against Kafka-compatible brokers.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    flow_worker::commands::main()
}
