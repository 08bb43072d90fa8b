//! Changes to documents, as the lines of a bulk request. Index names and ids are only ever JSON
//! strings in them.

use std::ops::Range;

/// The servers refuse a whole request that has a longer id.
const ID_BYTES_MAX: usize = 512;

/// What happens to a document. The bytes are a JSON object without a line break.
#[derive(Clone, Copy)]
pub enum Operation<'a> {
    /// The document is created or replaced.
    Index(&'a [u8]),
    /// The document is created, or gets these fields and keeps its others.
    Merge(&'a [u8]),
    /// The document is deleted if it exists.
    Delete,
}

/// An [`Operation`] without its document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    Index,
    Merge,
    Delete,
}

/// Where the parts of one action are in the buffer of all actions.
struct Spans {
    lines: Range<usize>,
    target: Range<usize>,
    verb: Verb,
    document: Range<usize>,
    has_id: bool,
}

/// Changes in their order.
#[derive(Default)]
pub struct Actions {
    text: Vec<u8>,
    spans: Vec<Spans>,
}

/// One action of a bulk request, borrowed from its buffer.
#[derive(Clone, Copy)]
pub(super) struct Action<'a> {
    pub(super) lines: &'a [u8],
    /// The JSON object with its index and id.
    pub(super) target: &'a [u8],
    pub(super) verb: Verb,
    /// The document's JSON; empty for a deletion.
    pub(super) document: &'a [u8],
    pub(super) has_id: bool,
}

impl Actions {
    /// Adds a change. Without an id, the server generates one.
    pub fn push(
        &mut self,
        index: &str,
        id: Option<&str>,
        operation: Operation<'_>,
    ) -> Result<(), String> {
        if let Some(id) = id.filter(|id| id.is_empty() || id.len() > ID_BYTES_MAX) {
            let start = &id[..id.floor_char_boundary(60)];
            return Err(format!(
                "the document id {start:?} must have 1 to {ID_BYTES_MAX} bytes"
            ));
        }

        let start = self.text.len();
        self.append(match operation {
            Operation::Index(_) => r#"{"index":"#,
            Operation::Merge(_) => r#"{"update":"#,
            Operation::Delete => r#"{"delete":"#,
        });
        let target_start = self.text.len();
        self.append_member(r#"{"_index":"#, index);
        if let Some(id) = id {
            self.append_member(r#","_id":"#, id);
        }
        self.append("}");
        let target = target_start..self.text.len();
        self.append("}\n");

        let (verb, head, document, tail) = match operation {
            Operation::Index(document) => (Verb::Index, "", document, "\n"),
            Operation::Merge(document) => (
                Verb::Merge,
                r#"{"doc_as_upsert":true,"doc":"#,
                document,
                "}\n",
            ),
            Operation::Delete => (Verb::Delete, "", &[][..], ""),
        };
        self.append(head);
        let document_start = self.text.len();
        self.append(document);
        self.append(tail);
        self.spans.push(Spans {
            lines: start..self.text.len(),
            target,
            verb,
            document: document_start..document_start + document.len(),
            has_id: id.is_some(),
        });
        Ok(())
    }

    /// The memory that they take.
    pub fn bytes(&self) -> usize {
        self.text.len() + size_of_val(&self.spans[..])
    }

    /// Forgets them.
    pub fn clear(&mut self) {
        self.text.clear();
        self.spans.clear();
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Action<'_>> {
        self.spans.iter().map(|spans| Action {
            lines: &self.text[spans.lines.clone()],
            target: &self.text[spans.target.clone()],
            verb: spans.verb,
            document: &self.text[spans.document.clone()],
            has_id: spans.has_id,
        })
    }

    fn append(&mut self, bytes: impl AsRef<[u8]>) {
        self.text.extend_from_slice(bytes.as_ref());
    }

    fn append_member(&mut self, label: &str, value: &str) {
        self.append(label);
        serde_json::to_writer(&mut self.text, value).expect("a vector takes any string");
    }
}
