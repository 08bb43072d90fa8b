//! The tests that need more rights than an ordinary user has. Each fails without its rights;
//! `--skip privileged::` leaves them all out.
//!
//! - `balancing`, `small_disk` and `sick_disks` mount file systems: root with `CAP_SYS_ADMIN`.
//! - `recovery_matrix` creates mount namespaces, which needs the same.
//! - `power_loss` also needs `/dev/fuse`, and ext4 and XFS in the kernel.
//! - `owner` and `threads` change the owner of files and processes: root.
//! - `shard_thread`, `slow_disk` and `syscalls` attach `strace` to a broker: `CAP_SYS_PTRACE`, or
//!   `kernel.yama.ptrace_scope=0`.

mod balancing;
mod owner;
#[cfg(feature = "tiered-storage")]
mod power_loss;
mod recovery_matrix;
mod shard_thread;
mod sick_disks;
mod slow_disk;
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
