//! Looks things up in the files of partitions, while other threads wait for the disk.

use thalweg_log::disk::cached_only::{Attempts, Miss};
use tokio::task::spawn_blocking;

/// Repeats a lookup until everything that it reads is cached.
pub(crate) async fn look_up<T>(mut lookup: impl FnMut() -> T) -> T {
    let mut attempts = Attempts::default();
    loop {
        match attempts.run(&mut lookup) {
            Ok(found) => return found,
            Err(miss) => load(miss).await,
        }
    }
}

pub(crate) async fn load(miss: Miss) {
    let _next_attempt_reports = spawn_blocking(move || miss.load()).await;
}
