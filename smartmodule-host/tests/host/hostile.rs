//! Malicious and buggy modules. A failure affects only the module's own call.

use thalweg_smartmodule_host::limits::{
    FUNCTIONS_MAX, INSTANCES_MAX, MODULE_BYTES_MAX, PENALTY_POINTS_MAX, PENALTY_POINTS_PER_CALL,
};
use thalweg_smartmodule_host::{
    Allocation, Cause, Engine, Module, ModuleError, OnRefusal, inspect, unpack,
};

use super::{engine, items, run, session, step};

/// A filter module with these bodies for `alloc` and `filter`, plus extra definitions.
fn guest(alloc: &str, filter: &str, more: &str) -> Vec<u8> {
    let text = format!(
        r#"(module
            (import "env" "copy_records" (func $copy (param i32 i32)))
            (memory (export "memory") 2)
            (func (export "alloc") (param i32) (result i32) {alloc})
            (func $filter (export "filter") (param i32 i32 i32) (result i32) {filter})
            {more})"#
    );
    wat::parse_str(text).unwrap()
}

fn cause(module: &[u8]) -> Cause {
    let module = Module::compile(engine(), module).unwrap();
    let fault = run(step("bad", module, &[]), &["record"]).unwrap_err();
    assert_eq!(fault.module, "bad");
    fault.cause
}

const ADDRESS: &str = "i32.const 1024";

#[test]
fn each_module_failure_is_reported_with_its_cause() {
    let is_malformed = |cause: &Cause| matches!(cause, Cause::Nonsense(_));
    assert_eq!(
        cause(&guest(ADDRESS, "(loop (br 0)) i32.const 0", "")),
        Cause::TooLong
    );
    assert_eq!(
        cause(&guest("(loop (br 0)) i32.const 0", ADDRESS, "")),
        Cause::TooLong
    );

    let starting = "(func $forever (loop (br 0))) (start $forever)";
    assert_eq!(cause(&guest(ADDRESS, ADDRESS, starting)), Cause::TooLong);
    let recursion = "(call $filter (local.get 0) (local.get 1) (local.get 2))";
    assert_eq!(cause(&guest(ADDRESS, recursion, "")), Cause::Stack);
    let growing = "(drop (memory.grow (i32.const 60000))) unreachable";
    assert_eq!(cause(&guest(ADDRESS, growing, "")), Cause::Memory);
    assert_eq!(cause(&guest(ADDRESS, "unreachable", "")), Cause::Panic);
    let dividing = "(i32.div_u (i32.const 1) (i32.const 0))";
    assert!(matches!(
        cause(&guest(ADDRESS, dividing, "")),
        Cause::Trap(_)
    ));
    assert_eq!(
        cause(&guest(ADDRESS, "i32.const -11", "")),
        Cause::Code(-11)
    );
    // Its input would lie outside of its memory.
    assert!(is_malformed(&cause(&guest("i32.const -1", ADDRESS, ""))));
    // So would its output.
    let outside = "(call $copy (i32.const 131000) (i32.const 1000)) i32.const 0";
    assert!(is_malformed(&cause(&guest(ADDRESS, outside, ""))));
    let endless = "(call $copy (i32.const 0) (i32.const -1)) i32.const 0";
    assert!(matches!(
        cause(&guest(ADDRESS, endless, "")),
        Cause::Output { .. }
    ));
    // A record count without records.
    let bogus_count = "(i32.store (i32.const 0) (i32.const -1)) (call $copy (i32.const 0) (i32.const 4)) i32.const 0";
    assert!(is_malformed(&cause(&guest(ADDRESS, bogus_count, ""))));
    // Empty output is malformed too.
    assert!(is_malformed(&cause(&guest(ADDRESS, "i32.const 0", ""))));
}

#[test]
fn limit_violations_add_penalty_points_and_successes_remove_them() {
    let module = super::module("filter");
    let call = |value| run(step("eu", module.clone(), &[]), &[value]);
    call("panic").unwrap_err();
    assert_eq!(module.penalty_points(), 0);
    call("spin").unwrap_err();
    assert_eq!(module.penalty_points(), PENALTY_POINTS_PER_CALL);
    for _ in 0..PENALTY_POINTS_MAX {
        call("spin").unwrap_err();
    }
    assert!(module.penalty_points() >= PENALTY_POINTS_MAX - 1);
    let mut filter = session(vec![step("eu", module.clone(), &[])]);
    for _ in 0..PENALTY_POINTS_MAX {
        filter.run(items(&["EU"]), OnRefusal::Stop).unwrap();
    }
    assert_eq!(filter.penalty_points(), 0);
    assert_eq!(module.penalty_points(), 0);
}

#[test]
fn instances_are_capped_without_a_pool() {
    let engine = Engine::compiling(None, Allocation::OnDemand).unwrap();
    let module = Module::compile(&engine, &guest(ADDRESS, "i32.const 0", "")).unwrap();
    let start = || {
        let mut session = session(vec![step("idle", module.clone(), &[])]);
        session.look_back(&[]).map(|()| session)
    };
    let mut running: Vec<_> = (0..INSTANCES_MAX).map(|_| start().unwrap()).collect();
    let cause = start().unwrap_err().cause;
    assert!(
        matches!(&cause, Cause::NoInstance(reason) if reason.contains("instances already")),
        "{cause:?}"
    );
    running.pop();
    start().unwrap();
}

#[test]
fn output_with_unknown_offsets_is_rejected() {
    // One record with offset delta 9, big-endian: count, length, attributes, timestamp, offset, no
    // key, no value, no headers; then no error.
    let data = r#"(data (i32.const 0) "\00\00\00\01\0c\00\00\12\00\00\00\00")"#;
    let returns = "(call $copy (i32.const 0) (i32.const 12)) i32.const 1";
    let found = cause(&guest(ADDRESS, returns, data));
    assert!(
        matches!(found, Cause::Nonsense(reason) if reason.contains("offsets")),
        "{found}"
    );
}

#[test]
fn invalid_module_is_rejected_with_the_reason() {
    let refused = |text: &str| inspect(&wat::parse_str(text).unwrap()).unwrap_err();
    assert_eq!(refused("(module)"), ModuleError::NoKind);
    let filter = r#"(func (export "filter") (param i32 i32 i32) (result i32) i32.const 0)"#;
    assert_eq!(
        refused(&format!("(module {filter})")),
        ModuleError::Missing("memory")
    );
    let memory = r#"(memory (export "memory") 1)"#;
    assert_eq!(
        refused(&format!("(module {memory} {filter})")),
        ModuleError::Missing("function alloc")
    );

    let file = r#"(module (import "env" "path_open" (func)))"#;
    assert!(refused(file).to_string().contains("imports env.path_open"));
    assert_eq!(
        refused(r#"(module (memory 60000))"#),
        ModuleError::Memory { mib: 3750 }
    );
    assert_eq!(
        refused("(module (table 9000000 funcref))"),
        ModuleError::Table(9_000_000)
    );

    let many = format!("(module {})", "(func)".repeat(FUNCTIONS_MAX + 1));
    assert!(matches!(refused(&many), ModuleError::Functions(_)));
    let long = format!("(module (func {}))", "nop ".repeat(70_000));
    assert!(matches!(refused(&long), ModuleError::FunctionBytes(_)));
    assert_eq!(refused("(component)"), ModuleError::Component);
    let text = inspect(b"#!/bin/sh").unwrap_err().to_string();
    assert_eq!(
        text,
        "this is not a WebAssembly module: it begins with \"#!/bin/s\""
    );
}

#[test]
fn a_bomb_is_not_unpacked() {
    use std::io::Write;
    let mut bomb = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    bomb.write_all(&vec![0; 64 << 20]).unwrap();
    assert_eq!(unpack(&bomb.finish().unwrap()), Err(ModuleError::TooLarge));
    assert_eq!(
        unpack(&vec![0; MODULE_BYTES_MAX + 1]),
        Err(ModuleError::TooLarge)
    );
    assert!(matches!(
        unpack(&[0x1f, 0x8b, 1]),
        Err(ModuleError::Gzip(_))
    ));
}

#[test]
fn damaged_modules_are_errors() {
    let good = guest(ADDRESS, "i32.const 0", "");
    for at in (0..good.len()).step_by(3) {
        for flip in [1, 0x80] {
            let mut bad = good.clone();
            bad[at] ^= flip;
            // Some mutations still compile. None may crash the process.
            if let Ok(module) = Module::compile(engine(), &bad) {
                drop(run(step("bad", module, &[]), &["record"]));
            }
        }
        // Truncation between sections is detected only by compilation.
        drop(inspect(&good[..at]));
    }
}
