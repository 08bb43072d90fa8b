//! Records from the command line, standard input or a file.

use std::io::{self, IsTerminal};

use tokio::sync::mpsc::{self, error::TryRecvError};

use super::source::{InputEvent, Source};
use super::transform::Transform;
use crate::failure::Failure;
use crate::limits::{LINES_AHEAD_MAX, ROUND_BYTES_MAX};
use crate::record::Draft;
use crate::registry::Encoder;

/// The options that apply to every record.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordDefaults {
    pub(super) key: Option<Vec<u8>>,
    pub(super) headers: Vec<(String, String)>,
    pub(super) tombstones: bool,
}

impl RecordDefaults {
    /// Adds the key, if there is none, and the headers.
    pub(super) fn apply(&self, mut draft: Draft) -> Draft {
        if draft.key.is_none() {
            draft.key.clone_from(&self.key);
        }
        if self.tombstones && draft.value.as_ref().is_some_and(Vec::is_empty) {
            draft.value = None;
        }
        let headers = self.headers.iter();
        let headers = headers
            .map(|(name, value)| (name.clone().into_bytes(), Some(value.clone().into_bytes())));
        draft.headers.extend(headers);
        draft
    }
}

/// The stream of records to produce.
pub(super) struct Input {
    events: mpsc::Receiver<InputEvent>,
    /// The error that ended the input. It is returned after the records that precede it.
    deferred_failure: Option<Failure>,
    notes: Vec<String>,
    ended: bool,
    transform: Option<Transform>,
    encoder: Option<Encoder>,
}

/// Whether standard input is a terminal.
pub(super) fn is_interactive() -> bool {
    io::stdin().is_terminal()
}

impl Input {
    /// An input with a single record.
    pub(super) fn one(draft: Draft) -> Self {
        let (records, input) = mpsc::channel(2);
        for event in [InputEvent::Record(draft), InputEvent::End] {
            records
                .try_send(event)
                .expect("a new channel has room for two");
        }
        Self::new(input)
    }

    fn new(events: mpsc::Receiver<InputEvent>) -> Self {
        Self {
            events,
            deferred_failure: None,
            notes: Vec::new(),
            ended: false,
            transform: None,
            encoder: None,
        }
    }

    pub(super) fn transformed_by(self, transform: Option<Transform>) -> Self {
        Self { transform, ..self }
    }

    /// A record that does not match its schema ends the input, as a malformed line does.
    pub(super) fn encoded_by(self, encoder: Option<Encoder>) -> Self {
        Self { encoder, ..self }
    }

    /// Reads on a dedicated thread, because standard input only supports blocking reads.
    pub(super) fn read(source: Source, defaults: RecordDefaults) -> Self {
        let (events, input) = mpsc::channel(LINES_AHEAD_MAX);
        std::thread::spawn(move || {
            let mut emit = |event| {
                let event = match event {
                    InputEvent::Record(draft) => InputEvent::Record(defaults.apply(draft)),
                    other @ (InputEvent::Note(_) | InputEvent::Failed(_) | InputEvent::End) => {
                        other
                    }
                };
                events.blocking_send(event).is_ok()
            };
            let end = match source.read(&mut emit) {
                Ok(()) => InputEvent::End,
                Err(error) => InputEvent::Failed(error.into()),
            };
            // This fails only if the receiver has been dropped.
            emit(end);
        });
        Self::new(input)
    }

    /// Takes the pending notices about the input.
    pub(super) fn notes(&mut self) -> impl Iterator<Item = String> + use<> {
        std::mem::take(&mut self.notes).into_iter()
    }

    /// Waits for a record, then takes the others that are ready. Returns `None` at the end of the
    /// input.
    pub(super) async fn next_round(&mut self) -> Result<Option<Vec<Draft>>, Failure> {
        loop {
            if let Some(failure) = self.deferred_failure.take() {
                return Err(failure);
            }
            if self.ended {
                return Ok(None);
            }
            let read = self.read_round().await;
            let mut round = Vec::new();
            if let Err(failure) = self.prepare(read, &mut round).await {
                (self.ended, self.deferred_failure) = (true, Some(failure));
            }
            if !round.is_empty() {
                return Ok(Some(round));
            }
        }
    }

    /// Transforms and encodes records, up to the first that fails.
    async fn prepare(&mut self, read: Vec<Draft>, round: &mut Vec<Draft>) -> Result<(), Failure> {
        let transformed = match &mut self.transform {
            Some(transform) => transform.apply(&read, round),
            None => {
                *round = read;
                Ok(())
            }
        };
        if let Some(encoder) = &mut self.encoder {
            for mut draft in std::mem::take(round) {
                encoder.encode(&mut draft).await?;
                round.push(draft);
            }
        }
        transformed
    }

    async fn read_round(&mut self) -> Vec<Draft> {
        let mut round = Vec::new();
        let mut bytes = 0;
        while bytes < ROUND_BYTES_MAX && !self.ended {
            let event = if round.is_empty() {
                self.events.recv().await
            } else {
                match self.events.try_recv() {
                    Ok(event) => Some(event),
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => None,
                }
            };

            let failure = match event {
                Some(InputEvent::Record(draft)) => {
                    bytes += draft.byte_len();
                    round.push(draft);
                    continue;
                }
                Some(InputEvent::Note(note)) => {
                    self.notes.push(note);
                    continue;
                }
                Some(InputEvent::End) => {
                    self.ended = true;
                    break;
                }
                Some(InputEvent::Failed(failure)) => failure,
                None => Failure::new("the input was not read to its end")
                    .why("the input thread stopped unexpectedly; this is a bug"),
            };

            self.ended = true;
            self.deferred_failure = Some(failure);
        }
        round
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn records_before_a_bad_line_are_returned_first() {
        let (records, input) = mpsc::channel(3);
        records
            .try_send(InputEvent::Record(Draft::default()))
            .unwrap();
        records
            .try_send(InputEvent::Record(Draft::default()))
            .unwrap();
        records
            .try_send(InputEvent::Failed(Failure::new("line 3")))
            .unwrap();
        let mut input = Input::new(input);
        assert_eq!(input.next_round().await.unwrap().unwrap().len(), 2);
        assert_eq!(input.next_round().await, Err(Failure::new("line 3")));
    }

    #[tokio::test]
    async fn dead_input_thread_is_an_error() {
        let (records, input) = mpsc::channel(1);
        records
            .try_send(InputEvent::Record(Draft::default()))
            .unwrap();
        drop(records);
        let mut input = Input::new(input);
        assert_eq!(input.next_round().await.unwrap().unwrap().len(), 1);
        assert!(input.next_round().await.is_err());
        let mut one = Input::one(Draft::default());
        assert_eq!(one.next_round().await.unwrap().unwrap().len(), 1);
        assert_eq!(one.next_round().await, Ok(None));
    }

    #[test]
    fn a_record_keeps_its_own_key_and_gets_all_headers() {
        let defaults = RecordDefaults {
            key: Some(b"all".to_vec()),
            headers: vec![("h".to_owned(), "1".to_owned())],
            tombstones: true,
        };
        let own = defaults.apply(Draft {
            key: Some(b"own".to_vec()),
            value: Some(b"v".to_vec()),
            headers: vec![(b"h".to_vec(), None)],
            timestamp: None,
            is_copy: false,
            schemas: [None, None],
        });
        assert_eq!(own.key.as_deref(), Some(&b"own"[..]));
        assert_eq!(own.headers.len(), 2);
        let empty = defaults.apply(Draft {
            value: Some(Vec::new()),
            ..Draft::default()
        });
        assert_eq!(empty.key.as_deref(), Some(&b"all"[..]));
        assert_eq!(empty.value, None);
    }
}
