//! Spawns tasks, and shares the shard thread between them.
//!
//! Tokio compiles its task machinery again for every type of future. A boxed one has
//! one type for each output, which takes a fraction of the build time and costs one allocation.

#![expect(clippy::disallowed_methods, reason = "this is its replacement")]

use std::any::type_name_of_val;

use futures_util::FutureExt;
use tokio::task::{JoinHandle, yield_now};

use crate::scheduler::turns::{Class, Scheduled, is_turn_over};

/// Runs the future as a task of this thread's local set. On the shard thread, it shares the time
/// between two turns of replication with all other such tasks.
pub(crate) fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    tokio::task::spawn_local(in_turns(future))
}

/// Runs a task of replication, which never waits for more than one turn of the other tasks.
pub(crate) fn spawn_urgent<T: 'static>(future: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    let name = type_name_of_val(&future);
    tokio::task::spawn_local(Scheduled::new(future.boxed_local(), Class::Urgent, name))
}

/// Makes a task of a `JoinSet` take turns like those of [`spawn_local`].
pub(crate) fn in_turns<T>(future: impl Future<Output = T> + 'static) -> Scheduled<T> {
    let name = type_name_of_val(&future);
    Scheduled::new(future.boxed_local(), Class::Ordinary, name)
}

/// Lets replication and other tasks run if this turn is over. A loop whose length depends on a
/// client or on the size of the cluster calls this between its steps.
pub(crate) async fn pause() {
    if is_turn_over() {
        yield_now().await;
    }
}

/// Collects an iterator that does much work, with a [`pause`] after each item.
pub(crate) async fn collect_in_turns<T>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut collected = Vec::with_capacity(items.size_hint().0);
    for item in items {
        collected.push(item);
        pause().await;
    }
    collected
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::io::Write;
    use std::os::unix::net::UnixStream;
    use std::rc::Rc;

    use tokio::io::AsyncReadExt;
    use tokio::runtime::Builder;
    use tokio::task::LocalSet;

    use super::*;
    use crate::scheduler::turns::take_turns;

    fn run(test: impl Future<Output = ()>) {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        LocalSet::new().block_on(&runtime, async {
            spawn_urgent(take_turns());
            test.await;
        });
    }

    fn use_up_turn() {
        while !is_turn_over() {}
    }

    #[test]
    fn an_urgent_socket_is_read_after_every_turn() {
        run(async {
            let (sender, receiver) = UnixStream::pair().unwrap();
            receiver.set_nonblocking(true).unwrap();
            let mut receiver = tokio::net::UnixStream::from_std(receiver).unwrap();
            let shared = Rc::new((sender, Cell::new(0)));
            let unread = Rc::clone(&shared);
            spawn_urgent(async move {
                while receiver.read_u8().await.is_ok() {
                    unread.1.set(unread.1.get() - 1);
                }
            });

            let busy = |_| {
                let shared = Rc::clone(&shared);
                spawn_local(async move {
                    for _ in 0..2 {
                        assert_eq!(shared.1.replace(1), 0);
                        (&shared.0).write_all(&[0]).unwrap();
                        use_up_turn();
                        pause().await;
                    }
                })
            };
            for task in Vec::from_iter((0..70).map(busy)) {
                task.await.unwrap();
            }
        });
    }

    #[test]
    fn new_tasks_keep_their_order_and_outlive_cancelled_and_failed_ones() {
        run(async {
            let order = Rc::new(RefCell::new(Vec::new()));
            let task = |number| {
                let order = Rc::clone(&order);
                spawn_local(async move {
                    use_up_turn();
                    assert_ne!(number, 3, "this task fails");
                    order.borrow_mut().push(number);
                })
            };
            let mut tasks = Vec::from_iter((0..6).map(task));
            let second = tasks[1].abort_handle();
            spawn_urgent(async move { second.abort() });
            tasks.pop().unwrap().await.unwrap();
            assert_eq!(*order.borrow(), [0, 2, 4, 5]);
        });
    }
}
