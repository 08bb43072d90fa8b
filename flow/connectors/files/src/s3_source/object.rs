//! Decompresses an object and cuts it into records.

use encoding_rs::{Decoder, Encoding};
use flow_connector_api::RECORD_BYTES_MAX;
use flow_connector_api::content::{Compression, Decompressor, HEAD_BYTES, binary_kind};
use flow_connector_api::lines::{Line, Lines};

use super::Format;

/// Lines are converted to UTF-8 if there is a byte order mark.
pub(super) struct ObjectReader {
    decompressor: Decompressor,
    /// The splitter of lines, or `None` if the whole object is one record.
    lines: Option<Lines>,
    /// The whole object, or the start of the text until there is enough to tell what it is.
    pending: Vec<u8>,
    is_known_as_text: bool,
    decoder: Option<Decoder>,
}

impl ObjectReader {
    pub(super) fn new(compression: Option<Compression>, format: Format) -> Result<Self, String> {
        Ok(Self {
            decompressor: Decompressor::new(compression)?,
            lines: (format == Format::Lines).then(|| Lines::new(None)),
            pending: Vec::new(),
            is_known_as_text: false,
            decoder: None,
        })
    }

    /// The most input for one call of [`Self::push`].
    pub(super) fn piece_bytes(&self) -> usize {
        self.decompressor.piece_bytes()
    }

    pub(super) fn push(&mut self, piece: &[u8]) -> Result<Vec<Line>, String> {
        self.decompressor.push(piece, &mut self.pending)?;
        self.split(false)
    }

    pub(super) fn finish(mut self) -> Result<Vec<Line>, String> {
        self.decompressor.finish(&mut self.pending)?;
        let mut records = self.split(true)?;
        records.push(match &mut self.lines {
            Some(lines) => lines.finish(),
            None => Ok(self.pending),
        });
        Ok(records)
    }

    fn split(&mut self, is_last: bool) -> Result<Vec<Line>, String> {
        let Some(lines) = &mut self.lines else {
            if self.pending.len() > RECORD_BYTES_MAX {
                return Err("the object is larger than 16 MiB".to_owned());
            }
            return Ok(Vec::new());
        };

        if !self.is_known_as_text {
            if !is_last && self.pending.len() < HEAD_BYTES {
                return Ok(Vec::new());
            }
            self.decoder = Encoding::for_bom(&self.pending).map(|(it, _)| it.new_decoder());
            if let Some(kind) = binary_kind(&self.pending).filter(|_| self.decoder.is_none()) {
                return Err(format!(
                    "it is {kind}, not lines of text; `format: object` reads objects whole"
                ));
            }
            self.is_known_as_text = true;
        }

        let bytes = std::mem::take(&mut self.pending);
        let Some(decoder) = &mut self.decoder else {
            return Ok(lines.push(&bytes));
        };
        let mut text = String::with_capacity(bytes.len() * 3 + 16);
        match decoder.decode_to_string(&bytes, &mut text, is_last) {
            (_, _, false) => Ok(lines.push(text.as_bytes())),
            (_, _, true) => Err(format!("not valid {} text", decoder.encoding().name())),
        }
    }
}
