//! What a leader promises that goes to rest: whoever it hears of has all that it has. Nobody else would ask for what is missing.

use thalweg_model::{BrokerId, TopicPartition};
use thalweg_replica::PeerMessage;

use crate::violation::Violation;
use crate::world::World;

impl World {
    /// A node says something to another one: if it is that a leader rests, it has to be true.
    pub(crate) fn check_rest(
        &mut self,
        (from, to): (BrokerId, BrokerId),
        partition: TopicPartition,
        message: &PeerMessage,
    ) -> Result<(), Violation> {
        let PeerMessage::Rest(rest) = message else {
            return Ok(());
        };
        // A leader learns of a stale disk from the first heartbeat of its node, which wakes it.
        if !self.node(from).hears(to) || self.is_being_restored(to) {
            return Ok(()); // It is told when it is back.
        }
        let leader = self.node(from).gauges(partition, rest.from);
        let follower = self.node(to).gauges(partition, rest.to);
        // Where one of them is down nothing is to be seen. What the leader takes in the same turn is not committed yet.
        if let (Some(leader), Some(follower)) = (leader, follower)
            && follower.log_end < leader.high_watermark
        {
            let seen = format!("{partition}: {from} is at {leader:?}, and {to} at {follower:?}");
            let rule = "a leader rests when all have everything";
            return Err(Violation::new(rule, seen));
        }
        Ok(())
    }
}
