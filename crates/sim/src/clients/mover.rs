//! Moves partitions between nodes through the controller.

use thalweg_model::{BrokerId, TopicPartition};

use super::{Client, Context, LeaderGuess};
use crate::call::{AdminCall, CallId, Reply, Request};
use crate::violation::Violation;

/// Somebody who moves partitions. What became of a command it sees by where they are.
#[derive(Debug)]
pub(crate) struct Mover {
    nodes: Vec<BrokerId>,
    /// Fewest and most replicas of a partition.
    replicas: (u64, u64),
    guess: LeaderGuess,
    asked: Option<CallId>,
    pause_us: u64,
}

impl Mover {
    pub(crate) fn new(nodes: Vec<BrokerId>, replicas: (u64, u64), pause_us: u64) -> Self {
        Self {
            nodes,
            replicas,
            guess: LeaderGuess::default(),
            asked: None,
            pause_us,
        }
    }

    fn choose(&self, partition: TopicPartition, cx: &mut Context<'_>) -> AdminCall {
        let (fewest, most) = self.replicas;
        let count = usize::try_from(cx.random.between(fewest, most)).unwrap_or(1);
        let mut nodes = self.nodes.clone();
        while nodes.len() > count {
            let length = u64::try_from(nodes.len()).unwrap_or(1);
            nodes.remove(usize::try_from(cx.random.below(length)).unwrap_or(0));
        }
        // The first is preferred as a leader.
        let first = usize::try_from(cx.random.below(3)).unwrap_or(0) % nodes.len();
        nodes.rotate_left(first);
        let brokers = (!cx.random.percent(10)).then_some(nodes);
        AdminCall::Move { partition, brokers }
    }
}

impl Client for Mover {
    fn turn(&mut self, cx: &mut Context<'_>) -> Result<(), Violation> {
        if cx.ending || self.asked.is_some() {
            return Ok(());
        }
        let all = [cx.directory.partitions(), cx.directory.offsets()].concat();
        let metadata = cx.directory.metadata();
        if let Some(&partition) = cx.random.pick(&all)
            && let Some(node) = metadata.and_then(|of| self.guess.node(cx.directory, of))
        {
            let call = self.choose(partition, cx);
            self.asked = Some(cx.call(node, Request::Administer(call)));
        }
        cx.wake(self.pause_us / 2, self.pause_us);
        Ok(())
    }

    fn answered(
        &mut self,
        call: CallId,
        reply: Reply,
        cx: &mut Context<'_>,
    ) -> Result<(), Violation> {
        if self.asked.take_if(|asked| *asked == call).is_some() {
            if !matches!(reply, Reply::Administered(_)) {
                self.guess.was_wrong();
            }
            cx.wake(self.pause_us / 2, self.pause_us);
        }
        Ok(())
    }

    fn waits_for(&self) -> Option<String> {
        let call = self.asked?;
        Some(format!("somebody who moves partitions, with {call:?}"))
    }
}
