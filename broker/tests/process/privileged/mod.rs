//! The tests that need more rights than an ordinary user has. Each fails without its rights;
//! `--skip privileged::` leaves them all out.
//!
//! - `balancing`, `small_disk` and `sick_disks` mount file systems: root with `CAP_SYS_ADMIN`.
//! - `recovery_matrix` creates mount namespaces, which needs the same.
//! - `owner` and `threads` change the owner of files and processes: root.
//! - `syscalls` attaches `strace` to a broker: `CAP_SYS_PTRACE`, or `kernel.yama.ptrace_scope=0`.

mod balancing;
mod owner;
mod recovery_matrix;
mod sick_disks;
mod small_disk;
mod syscalls;
mod threads;

#[track_caller]
fn require_root(purpose: &str) {
    assert!(
        rustix::process::geteuid().is_root(),
        "this test needs root {purpose}; `--skip privileged::` leaves it out"
    );
}
