//! The next step of a member from what it has to what it is to have.

use super::{Consumer, ConsumerCurrent, ConsumerGroup, ConsumerState, Partitions};
use crate::MemberId;

/// What a member has after a heartbeat in which it says what it owns, if it does.
pub(crate) fn reconcile(
    group: &ConsumerGroup,
    id: &MemberId,
    member: &Consumer,
    owned: Option<&Partitions>,
) -> ConsumerCurrent {
    let current = &member.current;
    let mut next = match current.state {
        ConsumerState::Stable if current.epoch == group.target_epoch => return current.clone(),
        ConsumerState::Stable | ConsumerState::Unreleased => {
            step(group, id, member, (owned, current.epoch))
        }
        ConsumerState::Unrevoked if still_owns(owned, &current.revoking) => return current.clone(),
        ConsumerState::Unrevoked => step(group, id, member, (owned, current.epoch + 1)),
    };
    for (topic, partitions) in next.assigned.iter().chain(&next.revoking) {
        for key in partitions.iter().map(|partition| (*topic, *partition)) {
            let epoch = current.assigned_at.get(&key).unwrap_or(&next.epoch);
            next.assigned_at.insert(key, *epoch);
        }
    }
    next
}

/// Whether a member has not given all of these up. One that does not say has not.
fn still_owns(owned: Option<&Partitions>, revoked: &Partitions) -> bool {
    let Some(owned) = owned else {
        return true;
    };
    revoked.iter().any(|(topic, revoked)| {
        let owned = owned.get(topic);
        owned.is_some_and(|owned| !owned.is_disjoint(revoked))
    })
}

fn step(
    group: &ConsumerGroup,
    id: &MemberId,
    member: &Consumer,
    (owned, epoch): (Option<&Partitions>, i32),
) -> ConsumerCurrent {
    let (mut kept, mut revoking) = (Partitions::new(), Partitions::new());
    for (topic, partitions) in &member.current.assigned {
        let target = member.target.get(topic);
        for &partition in partitions {
            let is_wanted = target.is_some_and(|target| target.contains(&partition));
            let place = if is_wanted { &mut kept } else { &mut revoking };
            place.entry(*topic).or_default().insert(partition);
        }
    }
    let previous_epoch = member.current.epoch;
    if !revoking.is_empty() && still_owns(owned, &revoking) {
        return ConsumerCurrent {
            epoch,
            previous_epoch,
            state: ConsumerState::Unrevoked,
            assigned: kept,
            revoking,
            ..ConsumerCurrent::default()
        };
    }
    let mut state = ConsumerState::Stable;
    let mut assigned = kept.clone();
    for (topic, partitions) in &member.target {
        for &partition in partitions {
            let has = kept
                .get(topic)
                .is_some_and(|kept| kept.contains(&partition));
            if has {
                continue;
            }
            if group.is_held_by_others(id, *topic, partition) {
                state = ConsumerState::Unreleased;
            } else {
                assigned.entry(*topic).or_default().insert(partition);
            }
        }
    }
    ConsumerCurrent {
        epoch: group.target_epoch,
        previous_epoch,
        state,
        assigned,
        ..ConsumerCurrent::default()
    }
}
