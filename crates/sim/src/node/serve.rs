//! Handles client requests, in place of the broker's request handlers.

use bytes::Bytes;
use thalweg_log::GroupId;
use thalweg_log::disk::{DiskFile, SimDisk};
use thalweg_model::batch::StoredBatch;
use thalweg_model::{Now, Offset, Tick, TopicPartition};
use thalweg_replica::{
    AccessError, Acks, AppendError, Appended, Deletion, Isolation, Origin, Piece, ReadRequest,
    Ticket, WaiterId,
};
use thalweg_tiering::names;

use super::metadata::{Command, Requester};
use super::{Output, Running, SimNode};
use crate::bucket::RemoteFetch;
use crate::request::{CallId, ClientId, Fetched, Produced, Reply, Request, validate_batch};

/// Where a response goes: the client, and the id of its request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caller {
    client: ClientId,
    call: CallId,
}

/// An append in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct AppendCall {
    caller: Caller,
    group: GroupId,
}

/// A fetch that may have to wait.
#[derive(Clone, Debug)]
pub(super) struct FetchCall {
    caller: Caller,
    group: GroupId,
    from: Offset,
    bytes_max: usize,
    deadline: Tick,
    at_replica: bool,
}

impl SimNode {
    pub(crate) fn serve(&mut self, client: ClientId, call: CallId, request: Request, at: Tick) {
        let now = self.clock(at);
        if let Some(running) = &mut self.running {
            running.serve(Caller { client, call }, request, now);
        }
    }
}

impl Running {
    pub(super) fn respond(&mut self, Caller { client, call }: Caller, reply: Reply) {
        self.outputs.push(Output::Response {
            client,
            call,
            reply,
        });
    }

    fn serve(&mut self, caller: Caller, request: Request, now: Now) {
        let group = |partition: TopicPartition| self.groups.get(&partition).copied();
        match request {
            Request::Produce {
                partition,
                batch,
                acks,
            } => match group(partition) {
                Some(group) => self.produce(caller, group, &batch, acks),
                None => self.respond(caller, Reply::NotHere),
            },
            Request::Fetch {
                partition,
                from,
                bytes_max,
                wait_us,
                at_replica,
            } => match group(partition) {
                Some(group) => {
                    let deadline = Tick(now.tick.0 + wait_us);
                    self.fetch(
                        FetchCall {
                            caller,
                            group,
                            from,
                            bytes_max,
                            deadline,
                            at_replica,
                        },
                        now,
                    );
                }
                None => self.respond(caller, Reply::NotHere),
            },
            Request::DeleteRecords { partition, up_to } => {
                let Some(group) = group(partition) else {
                    return self.respond(caller, Reply::NotHere);
                };
                let ticket = self.ticket();
                match self.shard.delete_records(group, up_to, ticket) {
                    Ok(Deletion::Done(marks)) => {
                        let is_replicated = false;
                        self.respond(
                            caller,
                            Reply::Deleted {
                                marks,
                                is_replicated,
                            },
                        );
                    }
                    Ok(Deletion::UnderWay) => {
                        let deletion = AppendCall { caller, group };
                        self.deletions.insert(ticket, deletion);
                    }
                    Err(error) => self.respond(caller, error_reply(error)),
                }
            }
            Request::Group(partition, call) => match group(partition) {
                Some(group) => self.handle_group_request(caller, group, &call, now),
                None => self.respond(caller, Reply::NotHere),
            },
            Request::Administer(call) => {
                self.submit_command(Requester::Client(caller), Command::Administer(call), now);
            }
        }
    }

    pub(super) fn ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        Ticket {
            request: self.next_ticket,
            part: 0,
        }
    }

    fn deletion_completed(&mut self, deletion: AppendCall, is_done: bool) {
        let marks = self.shard.marks(deletion.group, None).ok();
        let reply = match marks.filter(|_| is_done) {
            Some(marks) => Reply::Deleted {
                marks,
                is_replicated: true,
            },
            None => Reply::Unknown,
        };
        self.respond(deletion.caller, reply);
    }

    fn produce(&mut self, caller: Caller, group: GroupId, batch: &Bytes, acks: Acks) {
        let ticket = self.ticket();
        match self
            .shard
            .append(group, validate_batch(batch), Origin::CLIENT, acks, ticket)
        {
            Ok(()) if acks == Acks::None => {}
            Ok(()) => {
                let append = AppendCall { caller, group };
                self.tickets.insert(ticket, append);
            }
            Err(AppendError::NotLeader | AppendError::UnknownPartition) => {
                self.respond(caller, Reply::NotHere);
            }
            Err(AppendError::StorageFailed) => self.respond(caller, Reply::Unknown),
            Err(error) => self.respond(caller, Reply::Refused(error)),
        }
    }

    pub(super) fn on_append_completed(
        &mut self,
        ticket: Ticket,
        result: Result<Appended, AppendError>,
        now: Now,
    ) {
        if self.group_append_completed(ticket, &result, now)
            || self.metadata_append_completed(ticket, &result, now)
        {
            return;
        }

        if let Some(deletion) = self.deletions.remove(&ticket) {
            return self.deletion_completed(deletion, result.is_ok());
        }

        let Some(append) = self.tickets.remove(&ticket) else {
            return;
        };

        let reply = match result {
            Ok(appended) => Reply::Produced(Produced {
                appended,
                epoch: self.shard.leader_epoch(append.group),
            }),
            // The batch was accepted, and may or may not commit.
            Err(AppendError::NotLeader | AppendError::StorageFailed) => Reply::Unknown,
            Err(error) => Reply::Refused(error),
        };

        self.respond(append.caller, reply);
    }

    fn fetch(&mut self, fetch: FetchCall, now: Now) {
        let request = ReadRequest {
            group: fetch.group,
            from: fetch.from,
            bytes_max: fetch.bytes_max,
            at_least_one: true,
            // Only this level sees records that are not synced yet.
            isolation: if self.shard.caching_groups().contains(&fetch.group) {
                Isolation::Uncommitted
            } else {
                Isolation::Committed
            },
            epoch: None,
            from_files: false,
        };

        let caller = fetch.caller;
        let epoch = self.shard.leader_epoch(fetch.group);
        let mut read = if fetch.at_replica {
            self.shard.read_at_replica(&request)
        } else {
            self.shard.read(&request)
        };
        if let Ok(read) = &mut read {
            self.shard
                .prefer_extents(&request, read, self.extent_bytes_min);
        }

        match read {
            Err(AccessError::Elsewhere(marks)) => {
                let status = self.shard.tier(fetch.group);
                let Some((tier, status)) =
                    status.and_then(|current| Some((current.tier?, current)))
                else {
                    return self.respond(caller, Reply::Unreadable(format!("no list: {marks:?}")));
                };
                let remote = RemoteFetch {
                    folder: names::folder(&status.topic_name, status.partition),
                    tier,
                    from: fetch.from,
                    response: Fetched {
                        batches: Vec::new(),
                        marks,
                        epoch,
                    },
                };
                self.outputs.push(Output::RemoteFetch(
                    fetch.caller.client,
                    fetch.caller.call,
                    remote,
                ));
            }
            Err(AccessError::Log(_))
                if self.shard.corrupt().any(|(group, _)| group == fetch.group) =>
            {
                self.respond(caller, Reply::NotHere);
            }
            Err(error) => self.respond(caller, error_reply(error)),
            Ok(read) if !self.verify(fetch.group, &read.pieces) => {
                self.respond(caller, Reply::NotHere);
            }
            Ok(read) if read.pieces.is_empty() && now.tick < fetch.deadline => {
                match self
                    .shard
                    .wait(vec![fetch.group], 1, request.isolation, fetch.deadline)
                {
                    Some(waiter) => {
                        self.fetches.insert(waiter, fetch);
                    }
                    None => self.respond(caller, Reply::NotHere),
                }
            }
            Ok(read) => {
                let marks = read.marks;
                let reply = match batches(&read.pieces) {
                    Ok(batches) => Reply::Fetched(Fetched {
                        batches,
                        marks,
                        epoch,
                    }),
                    Err(error) => Reply::Unreadable(error),
                };
                self.respond(caller, reply);
            }
        }
    }

    /// Verifies stored batches before they are served, and marks the replica corrupt if that fails.
    pub(super) fn verify(&mut self, group: GroupId, pieces: &[Piece<SimDisk>]) -> bool {
        let verified = pieces.iter().try_for_each(|piece| match piece {
            Piece::Extent(extent) => extent.verify(),
            Piece::Bytes(_) => Ok(()),
        });
        if let Err(damage) = &verified {
            self.shard.mark_corrupt(group, &damage.to_string());
        }
        verified.is_ok()
    }

    pub(super) fn resume_fetch(&mut self, waiter: WaiterId, now: Now) {
        if let Some(fetch) = self.fetches.remove(&waiter) {
            self.fetch(fetch, now);
        }
    }
}

fn error_reply(error: AccessError) -> Reply {
    match error {
        AccessError::OutOfRange(marks) => Reply::OutOfRange(marks),
        AccessError::Log(error) => Reply::Unreadable(error.to_string()),
        AccessError::UnknownPartition
        | AccessError::NotLeader
        | AccessError::FencedEpoch { .. }
        | AccessError::UnknownEpoch { .. }
        | AccessError::Elsewhere(_) => Reply::NotHere,
    }
}

/// The batches of all pieces, checked as a client would.
pub(crate) fn batches(pieces: &[Piece<SimDisk>]) -> Result<Vec<StoredBatch>, String> {
    let mut batches = Vec::new();
    for piece in pieces {
        let mut bytes = match piece {
            Piece::Bytes(bytes) => bytes.clone(),
            Piece::Extent(extent) => {
                let length = usize::try_from(extent.length).expect("an extent fits memory");
                let mut bytes = vec![0; length];
                let read = extent.file.read_exact_at(&mut bytes, extent.position);
                read.map_err(|error| error.to_string())?;
                bytes.into()
            }
        };
        while !bytes.is_empty() {
            let batch = StoredBatch::split_first(&mut bytes);
            batches.push(batch.map_err(|error| error.to_string())?);
        }
    }
    Ok(batches)
}
