//! Fetches the partitions of one link that this node leads, with one connection to each of the
//! source's brokers.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_client::{Client, ClientError, Connection, TopicPartition, check};
use thalweg_link::cursor::{Cursor, Response};
use thalweg_link::settings::Selection;
use thalweg_link::survey::{self, Bound, Catalog};
use thalweg_link::throttle::Throttle;
use thalweg_log::GroupId;
use thalweg_metadata::record::{LinkSet, MirrorSet};
use thalweg_model::{ErrorCode, Offset, Tick, Uuid};
use thalweg_replica::{MirrorError, Mirrored};
use thalweg_wire::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::history::Histories;
use super::slot::{Key, RequestedPartition, Slot, describe_error, request};
use super::{Links, Running, epochs, source};
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::config::BrokerConfig;
use crate::limits::{LINK_FETCH_TIMEOUT, LINK_PAUSE, LINK_POLL, LINK_SYNC_INTERVAL};
use crate::partition::Partitions;
use crate::partition::appends::AppendWait;
use crate::task::in_turns;

/// An open mirror that this node leads.
#[derive(Debug)]
pub(super) struct Assignment {
    pub(super) mirror: Arc<MirrorSet>,
    pub(super) group: GroupId,
}

#[derive(Debug)]
pub(super) struct MirrorFetcher {
    pub(super) link: Arc<LinkSet>,
    pub(super) slots: RefCell<BTreeMap<Key, Slot>>,
    histories: Histories,
    clock: Clock,
    config: Rc<BrokerConfig>,
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,
    throttle: Cell<Throttle>,
    /// Notified when a partition needs fresh metadata from the source.
    needs_metadata: Notify,
}

impl MirrorFetcher {
    pub(super) fn start(links: &Links, link: &Arc<LinkSet>) -> Running<Self> {
        let throttle = Selection::of(&link.settings)
            .ok()
            .and_then(|selection| selection.throttle);
        let state = Rc::new(Self {
            link: Arc::clone(link),
            slots: RefCell::default(),
            histories: Rc::clone(&links.histories),
            clock: links.clock,
            config: Rc::clone(&links.config),
            partitions: Rc::clone(&links.partitions),
            cluster: Rc::clone(&links.cluster),
            throttle: Cell::new(Throttle::new(throttle)),
            needs_metadata: Notify::new(),
        });

        let mut tasks = JoinSet::new();
        tasks.spawn_local(in_turns(Rc::clone(&state).metadata_loop()));
        Running {
            state,
            _tasks: tasks,
        }
    }

    /// Copies these partitions from now on, and no others.
    pub(super) fn assign(&self, open: BTreeMap<Key, Assignment>) {
        let mut slots = self.slots.borrow_mut();
        slots.retain(|key, slot| {
            open.contains_key(key) && self.partitions.leader_epoch(slot.group) == slot.epoch
        });

        for (key, Assignment { mirror, group }) in open {
            if slots.contains_key(&key) {
                continue;
            }
            let (Some(end), Ok(last)) = (
                self.partitions.next_offset(group),
                self.partitions.last_mirrored(group),
            ) else {
                continue;
            };
            let history = Rc::clone(self.histories.borrow_mut().entry(key.0).or_default());
            let mut cursor = Cursor::new(end, last, mirror.created, self.clock.now().wall);
            if let Some(earlier) = history.cursors.borrow().get(&key.1) {
                cursor = cursor.after(earlier);
            }
            let slot = Slot {
                cursor,
                history,
                mirror,
                group,
                epoch: self.partitions.leader_epoch(group),
                leader: None,
                source: None,
                start: Offset::ZERO,
                last_records_at: Tick(0),
                problem: None,
                has_failed: false,
            };
            slots.insert(key, slot);
            self.needs_metadata.notify_one();
        }
    }

    fn for_each(&self, mut visit: impl FnMut(Key, &mut Slot)) {
        let mut slots = self.slots.borrow_mut();
        slots
            .iter_mut()
            .filter(|(_, slot)| !slot.has_failed)
            .for_each(|(key, slot)| visit(*key, slot));
    }

    /// Tracks the source's leaders, and keeps a fetch task for each.
    async fn metadata_loop(self: Rc<Self>) {
        let client = loop {
            match source::client(&self.config, &self.link, LINK_FETCH_TIMEOUT) {
                Ok(client) => break Rc::new(client),
                // This node's file with the source's settings may still appear.
                Err(reason) => self.for_each(|_, slot| slot.interrupt(reason.clone())),
            }
            sleep(LINK_PAUSE).await;
        };

        let (mut workers, mut brokers) = (JoinSet::new(), BTreeSet::new());
        loop {
            let mut names = BTreeSet::new();
            self.for_each(|_, slot| names.extend([Arc::clone(&slot.mirror.name)]));
            let requested: Vec<&str> = names.iter().map(|name| &**name).collect();
            match survey::catalog(&client, Some(&requested)).await {
                Ok(catalog) => self.for_each(|(_, index), slot| {
                    if names.contains(&slot.mirror.name) {
                        slot.locate(index, &catalog, &self.link);
                    }
                    if let Some((broker, _)) =
                        slot.leader.filter(|(broker, _)| brokers.insert(*broker))
                    {
                        workers.spawn_local(in_turns(
                            Rc::clone(&self).fetch_loop(Rc::clone(&client), broker),
                        ));
                    }
                }),
                Err(reason) => self.for_each(|_, slot| slot.interrupt(reason.to_string())),
            }
            sleep(LINK_PAUSE).await;
            let mut is_located = true;
            self.for_each(|_, slot| is_located &= slot.leader.is_some());
            if is_located {
                let _due = timeout(LINK_SYNC_INTERVAL, self.needs_metadata.notified()).await;
            }
        }
    }

    async fn fetch_loop(self: Rc<Self>, client: Rc<Client>, broker: i32) {
        let (mut connection, mut appends) = (None, Vec::new());
        loop {
            sleep(self.throttle.get().delay(self.clock.tick())).await;
            if !self.throttle.get().delay(self.clock.tick()).is_zero() {
                continue; // Another connection has used the time.
            }
            let (sent_at, requested) = (self.clock.tick(), self.partitions_led_by(broker));
            // The next fetch is in flight while the previous response is committed.
            let fetching = self.fetch(&client, broker, &mut connection, &requested);
            let (fetched, ()) =
                tokio::join!(fetching, self.commit(std::mem::take(&mut appends), broker));
            match fetched {
                Ok(topics) => {
                    let mut out_of_range = Vec::new();
                    appends = self.handle_response(topics, &requested, sent_at, &mut out_of_range);
                    self.skip_deleted(&client, out_of_range).await;
                }
                Err(error) => {
                    connection = None;
                    self.for_each(|key, slot| {
                        if requested
                            .get(&key)
                            .is_some_and(|requested| requested.is_current(slot))
                        {
                            slot.interrupt(error.to_string());
                        }
                    });
                    self.needs_metadata.notify_one();
                }
            }
        }
    }

    /// The partitions that a broker of the source leads.
    fn partitions_led_by(&self, broker: i32) -> BTreeMap<Key, RequestedPartition> {
        let mut due = BTreeMap::new();
        self.for_each(|key, slot| {
            let Some(leader) = slot.leader.filter(|leader| leader.0 == broker) else {
                return;
            };
            let Some(end) = self.partitions.next_offset(slot.group) else {
                return;
            };
            // The log has refused an append.
            if end != slot.cursor.end() {
                let Ok(last) = self.partitions.last_mirrored(slot.group) else {
                    return;
                };
                slot.cursor = slot.cursor.rewound(end, last);
            }
            let (mirror, position) = (Arc::clone(&slot.mirror), slot.cursor.position());
            let needs_epoch = !slot.cursor.is_checked() && self.delete_retention_ms(slot).is_some();
            let origin = slot.cursor.origin().filter(|_| needs_epoch);
            due.insert(
                key,
                RequestedPartition {
                    mirror,
                    leader,
                    position,
                    unchecked_epoch: origin.map(|origin| origin.epoch),
                    last_records_at: slot.last_records_at,
                },
            );
        });

        due
    }

    /// The `delete.retention.ms` of a compacted topic.
    fn delete_retention_ms(&self, slot: &Slot) -> Option<u64> {
        let route = self.cluster.route_by_id(slot.mirror.topic)?;
        route.rules.delete_retention_ms
    }

    async fn fetch(
        &self,
        client: &Client,
        broker: i32,
        connection: &mut Option<Connection>,
        requested: &BTreeMap<Key, RequestedPartition>,
    ) -> Result<Vec<FetchableTopicResponse>, ClientError> {
        if requested.is_empty() {
            sleep(LINK_POLL * 4).await;
            return Ok(Vec::new());
        }

        let connection = match connection.take_if(|open| !open.has_ended()) {
            Some(open) => connection.insert(open),
            None => connection.insert(client.separate(broker).await?),
        };

        let ends = epochs::fetch_end_offsets(connection, requested).await?;
        self.for_each(|key, slot| match ends.get(&key) {
            Some(Ok(end)) => slot.cursor.on_epoch_end(*end),
            Some(Err(code)) => {
                slot.interrupt(describe_error(*code));
                self.needs_metadata.notify_one();
            }
            None => {}
        });

        let request = request(requested, self.throttle.get().fetch_bytes());
        // Later versions name topics by id.
        let version_max = if requested
            .values()
            .any(|partition| partition.mirror.source.is_nil())
        {
            12
        } else {
            i16::MAX
        };
        let response = connection.send_at_most(&request, version_max).await?;
        check(response.error_code, "Fetch")?;
        Ok(response.responses)
    }

    /// Waits for appends, and then advances the log start offsets to the source's.
    /// [`Self::partitions_led_by`] detects the appends that failed.
    async fn commit(&self, appends: Vec<AppendWait>, broker: i32) {
        for append in appends {
            append.outcome().await;
        }

        self.for_each(|_, slot| {
            let source = slot.source.filter(|(start, _)| *start > slot.start);
            if let Some((start, _)) =
                source.filter(|_| slot.leader.is_some_and(|leader| leader.0 == broker))
                && let Ok(marks) = self.partitions.marks(slot.group, None)
            {
                let start = start.min(marks.high_watermark);
                if start <= marks.log_start
                    || self
                        .partitions
                        .delete_records(slot.group, Some(start))
                        .is_ok()
                {
                    slot.start = start;
                }
            }
        });
    }

    fn handle_response(
        &self,
        topics: Vec<FetchableTopicResponse>,
        requested: &BTreeMap<Key, RequestedPartition>,
        sent_at: Tick,
        out_of_range: &mut Vec<(Key, RequestedPartition)>,
    ) -> Vec<AppendWait> {
        let by_source: BTreeMap<_, _> = requested
            .values()
            .map(|partition| (partition.mirror.source, partition.mirror.topic))
            .collect();
        let by_name: BTreeMap<_, _> = requested
            .values()
            .map(|partition| (&*partition.mirror.name, partition.mirror.topic))
            .collect();

        let (mut slots, mut throttle, mut appends) =
            (self.slots.borrow_mut(), self.throttle.get(), Vec::new());
        for topic in topics {
            let id = by_name
                .get(topic.topic.as_str())
                .or_else(|| by_source.get(&topic.topic_id));
            for data in topic.partitions {
                throttle.charge(
                    data.records
                        .as_ref()
                        .map_or(0, |records| records.len() as u64),
                    sent_at,
                );
                let key = (id.copied().unwrap_or(Uuid::NIL), data.partition_index);
                let pair = requested.get(&key).zip(slots.get_mut(&key));
                let Some((requested, slot)) =
                    pair.filter(|(requested, slot)| requested.is_current(slot))
                else {
                    continue;
                };
                match data.error_code {
                    0 => appends.extend(self.append(slot, data)),
                    code if code == ErrorCode::OffsetOutOfRange.code() => {
                        out_of_range.push((key, requested.clone()));
                    }
                    code => slot.interrupt(describe_error(code)),
                }
                if slot.leader.is_none() {
                    self.needs_metadata.notify_one();
                }
            }
        }

        self.throttle.set(throttle);
        appends
    }

    fn append(&self, slot: &mut Slot, data: PartitionData) -> Option<AppendWait> {
        let (now, expected_end) = (self.clock.now(), slot.cursor.end());
        let response = Response {
            records: data.records.unwrap_or_default(),
            start: Offset::from_wire(data.log_start_offset).unwrap_or_default(),
            end: Offset::from_wire(data.high_watermark).unwrap_or_default(),
        };
        if !response.records.is_empty() {
            slot.last_records_at = now.tick;
        }

        let source = (response.start, response.end);
        let delete_retention_ms = self.delete_retention_ms(slot);
        let step = slot
            .cursor
            .on_response(response, delete_retention_ms, now.wall);
        let step = step.inspect_err(|stop| slot.stop(stop)).ok()?;
        if slot.cursor.is_checked() {
            (slot.source, slot.problem) = (Some(source), None);
        }

        let cursors = &slot.history.cursors;
        let earlier = cursors
            .borrow_mut()
            .insert(data.partition_index, slot.cursor.clone());
        // Records deleted at the source before the link first saw the partition are not a loss.
        let has_begun =
            expected_end > Offset::ZERO || earlier.is_some_and(|it| it.position() == Offset::ZERO);
        let step = step?;

        let mirrored = Mirrored {
            expected_end,
            source_start: source.0,
            batches: step.batches,
            end: step.end,
        };
        match self.partitions.append_mirrored(slot.group, &mirrored) {
            Ok(wait) => {
                slot.history.count_copied(&mirrored.batches);
                if has_begun && source.0 > expected_end {
                    self.report_missed(slot, data.partition_index, expected_end..source.0);
                }
                return wait;
            }
            Err(error @ MirrorError::Invalid(..)) => slot.fail(error.to_string()),
            Err(error) => slot.interrupt(error.to_string()),
        }
        None
    }

    fn report_missed(&self, slot: &Slot, partition: i32, offsets: Range<Offset>) {
        let count = (offsets.end - offsets.start).unsigned_abs();
        slot.history.count_missed(partition, count);
        tracing::warn!(
            link = %self.link.name,
            topic = %slot.mirror.name,
            partition,
            "the source deleted {count} offsets from {} on before they were copied",
            offsets.start
        );
    }

    /// Continues at the source's log start, if that is why offsets were out of range.
    async fn skip_deleted(&self, client: &Client, out_of_range: Vec<(Key, RequestedPartition)>) {
        let mut catalog = Catalog::default();
        for ((_, index), requested) in &out_of_range {
            let topic = catalog.topics.entry(Arc::clone(&requested.mirror.name));
            topic
                .or_default()
                .leaders
                .insert(*index, Some(requested.leader));
        }

        let starts = survey::offsets(client, &catalog, Bound::Start).await;
        let mut slots = self.slots.borrow_mut();
        for (key, requested) in out_of_range {
            let Some(slot) = slots
                .get_mut(&key)
                .filter(|slot| requested.is_current(slot))
            else {
                continue;
            };
            let start = starts.get(&TopicPartition::new(
                Arc::clone(&requested.mirror.name),
                key.1,
            ));
            match start.map(|&start| slot.cursor.on_out_of_range(Offset::new(start))) {
                Some(Ok(())) => {}
                Some(Err(stop)) => slot.stop(&stop),
                None => slot.interrupt("the source did not report its log start offset".to_owned()),
            }
        }
    }
}
