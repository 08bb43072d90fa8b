//! The sequence numbers that a JetStream stream no longer has. A consumer with a subject filter
//! skips them just as it skips the messages of other subjects.

use std::ops::Range;

use async_nats::jetstream;
use async_nats::jetstream::context::RequestError;
use serde::Deserialize;
use serde_json::json;

/// Some of the sequence numbers in a range.
pub(super) struct Sequences {
    pub(super) count: u64,
    pub(super) within: Range<u64>,
}

impl Sequences {
    pub(super) fn all(within: Range<u64>) -> Self {
        Self {
            count: within.end.saturating_sub(within.start),
            within,
        }
    }

    pub(super) fn followed_by(self, later: Self) -> Self {
        match (self.count, later.count) {
            (0, _) => later,
            (_, 0) => self,
            _ => Self {
                count: self.count + later.count,
                within: self.within.start..later.within.end,
            },
        }
    }
}

/// The response to a request for stream information.
#[derive(Deserialize)]
struct Response {
    state: State,
}

/// The first sequence number of a stream, and the deleted ones after it.
#[derive(Default, Deserialize)]
struct State {
    first_seq: u64,
    #[serde(default)]
    num_deleted: u64,
    /// The deleted sequence numbers after `first_seq`, if they were requested.
    #[serde(default)]
    deleted: Vec<u64>,
}

/// Fetches and caches the deleted sequence numbers of a stream.
pub(super) struct Deletions {
    context: jetstream::Context,
    subject: String,
    state: State,
    is_current: bool,
}

impl Deletions {
    pub(super) fn new(context: jetstream::Context, stream: &str) -> Self {
        Self {
            context,
            subject: format!("STREAM.INFO.{stream}"),
            state: State::default(),
            is_current: false,
        }
    }

    /// Has the server asked again. What it says only holds for deliveries that it made before.
    pub(super) fn expire(&mut self) {
        self.is_current = false;
    }

    pub(super) async fn among(&mut self, range: Range<u64>) -> Result<Sequences, RequestError> {
        if !range.is_empty() && !self.is_current {
            self.refresh().await?;
        }

        let (first, deleted) = (self.state.first_seq, &self.state.deleted);
        let index = |sequence: u64| deleted.partition_point(|it| *it < sequence);
        let middle = &deleted[index(range.start)..index(range.end)];
        let middle = Sequences {
            count: middle.len() as u64,
            within: middle.first().map_or(0, |it| *it)..middle.last().map_or(0, |it| it + 1),
        };
        Ok(Sequences::all(range.start..range.end.min(first)).followed_by(middle))
    }

    /// The list can be long, so it is requested only if it has changed.
    async fn refresh(&mut self) -> Result<(), RequestError> {
        let (mut state, known) = (self.request(false).await?, &self.state);
        if (state.first_seq, state.num_deleted) != (known.first_seq, known.num_deleted) {
            if state.num_deleted > 0 {
                state = self.request(true).await?;
                state.deleted.sort_unstable();
            }
            self.state = state;
        }
        self.is_current = true;
        Ok(())
    }

    async fn request(&self, with_list: bool) -> Result<State, RequestError> {
        let (subject, body) = (self.subject.clone(), json!({"deleted_details": with_list}));
        let response: Response = self.context.request(subject, &body).await?;
        Ok(response.state)
    }
}
