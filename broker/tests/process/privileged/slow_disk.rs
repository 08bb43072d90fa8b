//! How producers share a disk that is slower than they are.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use super::syscalls::SyscallFault;
use crate::fluvio::{self, Fluvio};
use crate::harness::{Client, batch, eventually};

#[test]
fn every_producer_gets_its_turn_at_a_saturated_disk() {
    /// Their requests are 58 MB together. The node accepts 16 MiB beyond what it is writing.
    const PRODUCERS: usize = 64;
    const TURNS: usize = 3;
    /// A producer stops here, so that one that was left out would finish afterwards.
    const TURNS_MAX: usize = 6 * TURNS;

    crate::platforms::use_linux_calls();
    let dir = tempfile::tempdir().unwrap();
    let (broker, _, fluvio_port) = fluvio::start(&dir);
    broker.connect().create_topic("t").unwrap();
    let large = batch(&[vec![7; 900_000]], None);
    let clients: Vec<_> = (0..PRODUCERS).map(|_| broker.connect()).collect();
    let mut fluvio = Fluvio::connect(fluvio_port);

    let _slow = SyscallFault::inject(&broker, "pwritev2", "delay_enter=200000");
    let (acknowledged, unserved) = (AtomicUsize::new(0), AtomicUsize::new(PRODUCERS + 1));
    let flood = |mut client: Client| {
        (1..=TURNS_MAX).any(|turn| {
            assert_eq!(client.produce("t", 0, large.clone()).unwrap().0, 0);
            acknowledged.fetch_add(1, Ordering::Relaxed);
            unserved.fetch_sub(usize::from(turn == TURNS), Ordering::Relaxed);
            unserved.load(Ordering::Relaxed) == 0
        })
    };
    thread::scope(|scope| {
        let spawn = |client| scope.spawn(|| flood(client));
        let producers: Vec<_> = clients.into_iter().map(spawn).collect();
        assert!(eventually(|| acknowledged.load(Ordering::Relaxed) > 0));
        for _ in 0..TURNS {
            fluvio.produce("t", &["small"]);
        }
        unserved.fetch_sub(1, Ordering::Relaxed);

        for producer in producers {
            assert!(
                producer.join().unwrap(),
                "one producer had {TURNS_MAX} turns before another had {TURNS}"
            );
        }
    });
}
