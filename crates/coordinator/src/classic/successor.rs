//! The classic group that members of a group of the consumer protocol go on in when the others are gone.

use std::sync::Arc;

use thalweg_model::Timestamp;

use super::{ClassicGroup, Member, Phase};
use crate::consumer::{CONSUMER, Consumer, ConsumerGroup, Names, Partitions};
use crate::{Generation, GroupId};

impl ClassicGroup {
    /// The group, if its members have a protocol in common. It has no leader: the generation is only there to be joined from.
    pub(crate) fn succeeding(
        id: &GroupId,
        group: &ConsumerGroup,
        names: &Names,
        now: Timestamp,
    ) -> Option<Self> {
        let mut classic = Self::new(id.clone(), now);
        classic.visible = true;
        classic.generation = Generation(group.epoch);
        classic.protocol_type = Some(CONSUMER.into());
        for (id, member) in &group.members {
            let mut classic_member = going_on(member, names)?;
            classic_member.id = id.clone();
            classic.insert(classic_member);
        }
        let everyone = classic.members().len();
        classic.supported().find(|(_, count)| *count == everyone)?;
        classic.protocol_name = Some(classic.select_protocol());
        classic.subscribed = classic.read_subscriptions();
        classic.restore_phase(Phase::Stable);
        Some(classic)
    }
}

/// A member with all that it has, also what it was to give up.
fn going_on(member: &Consumer, names: &Names) -> Option<Member> {
    let about = &member.about;
    let classic = about.classic.as_ref()?;
    let mut held: Partitions = member.current.assigned.clone();
    for (topic, partitions) in &member.current.revoking {
        held.entry(*topic).or_default().extend(partitions);
    }
    Some(Member {
        id: crate::MemberId::default(),
        instance: about.instance.clone(),
        client_id: Arc::clone(&about.client_id),
        client_host: Arc::clone(&about.client_host),
        rebalance_timeout_ms: about.rebalance_timeout_ms,
        session_timeout_ms: classic.session_timeout_ms,
        protocols: classic.protocols.clone(),
        assignment: classic.assignment(&held, names).ok()?,
        awaiting_join: None,
        awaiting_sync: None,
        is_new: false,
    })
}
