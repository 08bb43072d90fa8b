//! Records from the command line, standard input or a file.

use std::io::{self, IsTerminal};

use tokio::sync::mpsc::{self, error::TryRecvError};

use super::source::{Arriving, Source};
use crate::failure::Failure;
use crate::limits::{LINES_AHEAD_MAX, ROUND_BYTES_MAX};
use crate::record::Draft;
use crate::registry::Encoder;

/// What every record gets besides what its line says.
#[derive(Clone, Debug, Default)]
pub(super) struct Shape {
    pub(super) key: Option<Vec<u8>>,
    pub(super) headers: Vec<(String, String)>,
    pub(super) tombstones: bool,
}

impl Shape {
    /// Adds the key, if there is none, and the headers.
    pub(super) fn finish(&self, mut draft: Draft) -> Draft {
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

/// Where records come from.
pub(super) struct Input {
    arriving: mpsc::Receiver<Arriving>,
    /// What ended the input, told after the records before it were handed out.
    failed: Option<Failure>,
    notes: Vec<String>,
    ended: bool,
    encoder: Option<Encoder>,
}

/// Whether a person types the lines.
pub(super) fn is_interactive() -> bool {
    io::stdin().is_terminal()
}

impl Input {
    /// One record.
    pub(super) fn one(draft: Draft) -> Self {
        let (records, input) = mpsc::channel(2);
        for arriving in [Arriving::Record(draft), Arriving::End] {
            records
                .try_send(arriving)
                .expect("a new channel has room for two");
        }
        Self::of(input)
    }

    fn of(arriving: mpsc::Receiver<Arriving>) -> Self {
        Self {
            arriving,
            failed: None,
            notes: Vec::new(),
            ended: false,
            encoder: None,
        }
    }

    /// A record that does not match its schema ends the input, as a malformed line does.
    pub(super) fn encoded_by(self, encoder: Option<Encoder>) -> Self {
        Self { encoder, ..self }
    }

    /// Reads on a thread of its own: standard input cannot be waited for in any other way.
    pub(super) fn read(source: Source, shape: Shape) -> Self {
        let (arriving, input) = mpsc::channel(LINES_AHEAD_MAX);
        std::thread::spawn(move || {
            let mut hand_out = |arrived| {
                let arrived = match arrived {
                    Arriving::Record(draft) => Arriving::Record(shape.finish(draft)),
                    other @ (Arriving::Note(_) | Arriving::Failed(_) | Arriving::End) => other,
                };
                arriving.blocking_send(arrived).is_ok()
            };
            let end = match source.read(&mut hand_out) {
                Ok(()) => Arriving::End,
                Err(misread) => Arriving::Failed(misread.into()),
            };
            // Nobody listens any more if this cannot be told.
            hand_out(end);
        });
        Self::of(input)
    }

    /// What is to be said about the input, once.
    pub(super) fn notes(&mut self) -> impl Iterator<Item = String> + use<> {
        std::mem::take(&mut self.notes).into_iter()
    }

    /// Waits for a record and takes what else has been read by then; none at the end.
    pub(super) async fn next_round(&mut self) -> Result<Option<Vec<Draft>>, Failure> {
        if let Some(failure) = self.failed.take() {
            return Err(failure);
        }
        let mut round = Vec::new();
        let mut bytes = 0;
        while bytes < ROUND_BYTES_MAX && !self.ended {
            let arrived = if round.is_empty() {
                self.arriving.recv().await
            } else {
                match self.arriving.try_recv() {
                    Ok(arrived) => Some(arrived),
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => None,
                }
            };
            let failure = match arrived {
                Some(Arriving::Record(mut draft)) => {
                    if let Some(Err(failure)) =
                        self.encoder.as_mut().map(|it| it.encode(&mut draft))
                    {
                        failure
                    } else {
                        bytes += draft.byte_len();
                        round.push(draft);
                        continue;
                    }
                }
                Some(Arriving::Note(note)) => {
                    self.notes.push(note);
                    continue;
                }
                Some(Arriving::End) => {
                    self.ended = true;
                    break;
                }
                Some(Arriving::Failed(failure)) => failure,
                None => Failure::new("the input was not read to its end")
                    .why("the input thread stopped unexpectedly; this is a bug"),
            };
            self.ended = true;
            if round.is_empty() {
                return Err(failure);
            }
            self.failed = Some(failure);
        }
        Ok((!round.is_empty()).then_some(round))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn records_before_a_bad_line_are_handed_out_first() {
        let (records, input) = mpsc::channel(3);
        records
            .try_send(Arriving::Record(Draft::default()))
            .unwrap();
        records
            .try_send(Arriving::Record(Draft::default()))
            .unwrap();
        records
            .try_send(Arriving::Failed(Failure::new("line 3")))
            .unwrap();
        let mut input = Input::of(input);
        assert_eq!(input.next_round().await.unwrap().unwrap().len(), 2);
        assert_eq!(input.next_round().await, Err(Failure::new("line 3")));
    }

    #[tokio::test]
    async fn a_reader_that_is_gone_is_no_end() {
        let (records, input) = mpsc::channel(1);
        records
            .try_send(Arriving::Record(Draft::default()))
            .unwrap();
        drop(records);
        let mut input = Input::of(input);
        assert_eq!(input.next_round().await.unwrap().unwrap().len(), 1);
        assert!(input.next_round().await.is_err());
        let mut one = Input::one(Draft::default());
        assert_eq!(one.next_round().await.unwrap().unwrap().len(), 1);
        assert_eq!(one.next_round().await, Ok(None));
    }

    #[test]
    fn a_record_keeps_its_own_key_and_gets_all_headers() {
        let shape = Shape {
            key: Some(b"all".to_vec()),
            headers: vec![("h".to_owned(), "1".to_owned())],
            tombstones: true,
        };
        let own = shape.finish(Draft {
            key: Some(b"own".to_vec()),
            value: Some(b"v".to_vec()),
            headers: vec![(b"h".to_vec(), None)],
            timestamp: None,
        });
        assert_eq!(own.key.as_deref(), Some(&b"own"[..]));
        assert_eq!(own.headers.len(), 2);
        let empty = shape.finish(Draft {
            value: Some(Vec::new()),
            ..Draft::default()
        });
        assert_eq!(empty.key.as_deref(), Some(&b"all"[..]));
        assert_eq!(empty.value, None);
    }
}
