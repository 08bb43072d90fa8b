//! Operators' requests to the balancer, and the reassignments that it starts.

use thalweg_model::{BrokerId, ErrorCode, TopicPartition};

use super::{Controller, Outcome, Refusal};
use crate::image::Intent;

/// An operator's request to the balancer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BalanceRequest {
    /// Stores these intents.
    Begin(Vec<Intent>),
    /// Starts no further moves for a rebalance.
    CancelRebalance,
    /// Lets a node lead again.
    EndMaintenance(BrokerId),
}

/// A reassignment that the balancer has planned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalancerMove {
    /// The partition.
    pub partition: TopicPartition,
    /// The partition's latest reassignment when the move was planned.
    pub planned_after: u32,
    /// The target brokers, preferred leader first.
    pub to: Vec<BrokerId>,
}

/// What one step of the balancer writes to the metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancerChanges {
    /// Intents that are fulfilled or obsolete.
    pub ended: Vec<Intent>,
    /// Reassignments to start.
    pub moves: Vec<BalancerMove>,
}

impl BalancerChanges {
    /// Whether there is nothing to write.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ended.is_empty() && self.moves.is_empty()
    }
}

impl Controller<'_> {
    /// Records an operator's request.
    #[must_use]
    pub fn request_balance(&self, request: &BalanceRequest) -> Outcome<Result<(), Refusal>> {
        Outcome::all_or_nothing(match request {
            BalanceRequest::Begin(intents) => intents
                .iter()
                .map(|&intent| self.check_intent(intent).map(|()| intent.record()))
                .collect(),
            BalanceRequest::CancelRebalance => {
                Ok(vec![Intent::Rebalance { replicas_min: 1 }.removal()])
            }
            &BalanceRequest::EndMaintenance(node) => {
                let intent = Intent::Maintenance {
                    node,
                    until_restart: false,
                };
                self.check_registered(node).map(|()| vec![intent.removal()])
            }
        })
    }

    fn check_intent(&self, intent: Intent) -> Result<(), Refusal> {
        match intent {
            Intent::Rebalance { replicas_min } if replicas_min > 0 => {
                self.check_factor(replicas_min).map(drop)
            }
            Intent::Drain { node, .. } => {
                self.check_registered(node)?;
                if self.image.is_cordoned(node) {
                    return Ok(());
                }
                Err(Refusal::invalid_request(format!(
                    "Node {node} must be cordoned before it is drained."
                )))
            }
            Intent::Maintenance { node, .. } => match self.image.node_in_maintenance() {
                Some(other) if other != node => Err(Refusal::invalid_request(format!(
                    "Node {other} is in maintenance: end that first, with `thalweg cluster maintenance {other} --undo`."
                ))),
                Some(_) | None => self.check_registered(node),
            },
            Intent::Rebalance { .. }
            | Intent::RepairByDefault
            | Intent::Move { .. }
            | Intent::AddReplicas { .. } => Err(Refusal::invalid_request(format!(
                "{intent:?} cannot be requested."
            ))),
        }
    }

    fn check_registered(&self, node: BrokerId) -> Result<(), Refusal> {
        self.image.node(node).map(drop).ok_or_else(|| {
            let message = format!("Broker ID {node} is not currently registered");
            Refusal::new(ErrorCode::BrokerIdNotRegistered, message)
        })
    }

    /// Records a step of the balancer. A move is skipped if its partition was reassigned after it
    /// was planned, so that it never replaces a user's reassignment.
    #[must_use]
    pub fn balance(&self, changes: &BalancerChanges) -> Outcome<()> {
        let ended = changes
            .ended
            .iter()
            .filter(|&&intent| self.image.has_intent(intent));
        let mut records = Vec::new();
        for intent in ended {
            records.push(intent.removal());
            if matches!(intent, Intent::Rebalance { .. }) {
                records.extend(self.image.unpin_all());
            }
        }

        for planned in &changes.moves {
            if let Some(current) = self.image.partition(planned.partition)
                && current.reassignment_number() == planned.planned_after
                && self.check_assignment(&planned.to, None).is_ok()
            {
                let record = self.target_replicas_on(planned.partition, current, &planned.to);
                records.push(Intent::of_move(planned.partition, record.number).record());
                records.extend(self.automatic_reassignment(record));
            }
        }
        Outcome { records, reply: () }
    }
}
