//! Transactions at the protocol level, with brokers that are killed at any step.

mod chained;
mod damaged_start;
mod growth;
mod money;
pub(crate) mod producer;
pub(crate) mod reader;
mod reconnect;
mod rescue;
mod restarts;
mod transforms;
mod traps;
mod visibility;

use self::producer::Producer;

pub(crate) const PARTITIONS: [i32; 2] = [0, 1];

/// Runs one of the five steps of a transaction.
pub(crate) fn step(producer: &mut Producer, topic: &str, step: usize) {
    match step {
        0 => assert_eq!(producer.init().unwrap(), 0),
        1 => assert_eq!(producer.add_partitions(topic, &PARTITIONS).unwrap(), 0),
        2 => assert_eq!(producer.write(topic, 0, "a").unwrap().0, 0),
        3 => assert_eq!(producer.write(topic, 1, "b").unwrap().0, 0),
        4 => assert_eq!(producer.end(true).unwrap(), 0),
        _ => unreachable!("a transaction has five steps"),
    }
}
