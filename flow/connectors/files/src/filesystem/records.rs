//! Splits files into the records that formats decode.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::Path;

use flate2::Crc;
use flow_connector_api::content::{Compression, HEAD_BYTES, binary_kind};
use flow_format::{AvroFile, Csv, Format, Parquet, ParquetFile};
use flow_model::{Need, Options};
use thalweg_text::encoding::{UTF_8, decode_stream};

const RECORD_BYTES_MAX: usize = 64 << 20;
const BUFFER_BYTES: usize = 128 << 10;

/// How records are delimited.
#[derive(Clone)]
pub(super) enum Framing {
    /// Lines of bytes, taken as they are.
    Raw,
    /// Lines of text, without the blank ones.
    Text,
    /// As text, but quoted and escaped line breaks belong to the record.
    Csv(Csv),
    /// An object container file, read in this format.
    Avro(Box<Format>),
    /// The rows of a Parquet file.
    Parquet(Parquet),
}

impl Framing {
    pub(super) fn new(name: &str, format: &Format, options: &Options) -> Self {
        if let Some(parquet) = format.parquet() {
            return Self::Parquet(parquet.clone());
        }
        if format.avro_schema().is_some() {
            // A file names its own codec, so readers do not depend on this option.
            options.get("avro.codec");
            return Self::Avro(Box::new(format.clone()));
        }
        match format.csv() {
            Some(csv) => Self::Csv(csv.clone()),
            None if name == "raw" => Self::Raw,
            None => Self::Text,
        }
    }

    /// What the numbers of [`Records::next`] count.
    pub(super) fn unit(&self) -> &'static str {
        if self.has_lines() { "line" } else { "record" }
    }

    pub(super) fn has_lines(&self) -> bool {
        !matches!(self, Self::Avro(_) | Self::Parquet(_))
    }
}

type Input = BufReader<Box<dyn Read>>;

/// Reads the records of one file, in the way that its format delimits them.
pub(super) enum Records {
    Lines(Lines, Box<Framing>),
    Avro {
        file: Box<AvroFile<Input>>,
        count: u64,
    },
    Parquet {
        file: Box<ParquetFile>,
        count: u64,
        /// The CRC of the end of the file, which has the statistics of its columns.
        checksum: u32,
    },
}

impl Records {
    /// Decompresses by file extension or magic number. Text may have a byte order mark, also that
    /// of UTF-16.
    pub(super) fn open(
        mut file: File,
        path: &Path,
        framing: &Framing,
        need: &Need,
    ) -> io::Result<Self> {
        if let Framing::Parquet(format) = framing {
            let (mut end, mut checksum) = (Vec::new(), Crc::new());
            file.seek(SeekFrom::Start(
                file.metadata()?.len().saturating_sub(BUFFER_BYTES as u64),
            ))?;
            file.read_to_end(&mut end)?;
            checksum.update(&end);
            return Ok(Self::Parquet {
                file: Box::new(ParquetFile::open(format, file, need).map_err(io::Error::other)?),
                count: 0,
                checksum: checksum.sum(),
            });
        }

        let mut file = BufReader::new(file);
        let named = Compression::of_name(&path.to_string_lossy());
        let sniffed =
            Compression::of_head(file.fill_buf()?).filter(|_| !matches!(framing, Framing::Raw));
        let input: Box<dyn Read> = match sniffed.or(named) {
            Some(Compression::Gzip) => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
            Some(Compression::Zlib) => Box::new(flate2::bufread::ZlibDecoder::new(file)),
            Some(Compression::Zstd) => Box::new(zstd::Decoder::with_buffer(file)?),
            None if path
                .extension()
                .is_some_and(|it| it == "bz2" || it == "xz" || it == "zip") =>
            {
                return Err(io::Error::other(
                    "only .gz, .deflate and .zst files are decompressed",
                ));
            }
            None => Box::new(file),
        };
        Self::new(input, framing)
    }

    /// What the file is, if it should be text and is not.
    pub(super) fn binary_kind(&self) -> Option<&'static str> {
        match self {
            Self::Lines(lines, _) => lines.binary_kind,
            Self::Avro { .. } | Self::Parquet { .. } => None,
        }
    }

    /// What tells this file from one that replaces it, given the CRC of the records so far. Avro
    /// has nothing, as its records depend on the table's columns.
    pub(super) fn checksum(&self, of_records: &Crc) -> Option<u32> {
        match self {
            Self::Lines(..) => Some(of_records.sum()),
            Self::Avro { .. } => None,
            Self::Parquet { checksum, .. } => Some(*checksum),
        }
    }

    fn new(mut input: Box<dyn Read>, framing: &Framing) -> io::Result<Self> {
        let mut kind = None;
        if matches!(framing, Framing::Text | Framing::Csv(_)) {
            input = decode_stream(input, UTF_8)?;
            let mut head = Vec::new();
            input
                .by_ref()
                .take(HEAD_BYTES as u64)
                .read_to_end(&mut head)?;
            kind = binary_kind(&head);
            input = Box::new(io::Cursor::new(head).chain(input));
        }
        let input = BufReader::with_capacity(BUFFER_BYTES, input);
        Ok(match framing {
            Framing::Avro(format) => Self::Avro {
                file: Box::new(AvroFile::open(format, input).map_err(io::Error::other)?),
                count: 0,
            },
            _ => Self::Lines(
                Lines {
                    input,
                    binary_kind: kind,
                    is_raw: matches!(framing, Framing::Raw),
                    has_records: false,
                    count: 0,
                },
                Box::new(framing.clone()),
            ),
        })
    }

    /// Replaces `record` with the next one, and returns its number or that of its first line.
    pub(super) fn next(&mut self, record: &mut Vec<u8>) -> io::Result<Option<u64>> {
        match self {
            Self::Lines(lines, framing) => lines.next(framing, record),
            Self::Parquet { file, count, .. } => {
                record.clear();
                *count += 1;
                Ok(file
                    .read(record)
                    .map_err(io::Error::other)?
                    .then_some(*count))
            }
            Self::Avro { file, count } => {
                record.clear();
                *count += 1;
                let has_read = file.read(record);
                let has_read = has_read
                    .map_err(|cause| io::Error::other(format!("record {count}: {cause}")))?;
                Ok(has_read.then_some(*count))
            }
        }
    }
}

/// Reads a file line by line.
pub(super) struct Lines {
    input: Input,
    binary_kind: Option<&'static str>,
    is_raw: bool,
    has_records: bool,
    count: u64,
}

impl Lines {
    fn next(&mut self, framing: &mut Framing, record: &mut Vec<u8>) -> io::Result<Option<u64>> {
        loop {
            record.clear();
            let Some(mut end) = self.append_line(record)? else {
                return Ok(None);
            };
            let first = self.count;
            match framing {
                Framing::Text if record.trim_ascii().is_empty() => continue,
                Framing::Csv(csv)
                    if (end == 0 && !csv.has_one_column()) || csv.is_comment(record) =>
                {
                    continue;
                }
                Framing::Csv(csv) => {
                    if !std::mem::replace(&mut self.has_records, true) {
                        csv.adopt_delimiter(&record[..end]);
                    }
                    let (mut start, mut is_last) = (0, csv.end_of_record());
                    while !is_last(&record[start..]) {
                        start = record.len();
                        end = self.append_line(record)?.ok_or_else(|| {
                            io::Error::other(format!("line {first}: a quote is never closed"))
                        })?;
                    }
                }
                _ => {}
            }
            record.truncate(end);
            return Ok(Some(first));
        }
    }

    /// Appends a line with its terminator, and returns where that begins. In text a lone CR also
    /// ends a line.
    fn append_line(&mut self, out: &mut Vec<u8>) -> io::Result<Option<usize>> {
        let start = out.len();
        let terminator = if self.is_raw { b'\n' } else { b'\r' };
        self.count += 1;
        loop {
            let buffer = self.input.fill_buf()?;
            if buffer.is_empty() {
                return Ok((out.len() > start).then_some(out.len()));
            }
            let found = memchr::memchr2(b'\n', terminator, buffer);
            let taken = found.map_or(buffer.len(), |at| at + 1);
            out.extend_from_slice(&buffer[..taken]);
            self.input.consume(taken);
            if out.len() > RECORD_BYTES_MAX {
                return Err(io::Error::other(format!(
                    "line {}: the record is longer than {} MiB",
                    self.count,
                    RECORD_BYTES_MAX >> 20
                )));
            }
            if found.is_some() {
                if out.ends_with(b"\r") && self.input.fill_buf()?.starts_with(b"\n") {
                    out.push(b'\n');
                    self.input.consume(1);
                }
                return Ok(Some(
                    out.len()
                        - if out[start..].ends_with(b"\r\n") {
                            2
                        } else {
                            1
                        },
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn csv() -> Framing {
        let options = [
            ("csv.escape-character", "\\"),
            ("csv.allow-comments", "true"),
        ]
        .into_iter()
        .collect();
        Framing::new(
            "csv",
            &Format::new("csv", "", &options, Vec::new()).unwrap(),
            &options,
        )
    }

    fn split(bytes: &[u8], framing: &Framing) -> io::Result<Vec<String>> {
        let mut records = Records::new(Box::new(io::Cursor::new(bytes.to_vec())), framing)?;
        let (mut all, mut record) = (Vec::new(), Vec::new());
        while let Some(line) = records.next(&mut record)? {
            all.push(format!("{line}:{}", String::from_utf8_lossy(&record)));
        }
        Ok(all)
    }

    #[test]
    fn csv_records_span_quoted_line_breaks_in_utf8_and_utf16() {
        let text = "\u{feff}a,\"b\"\"\r\nc\"\r\n\r\n#,\"\n5\" disk,ä\rlast";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            assert_eq!(
                split(bytes, &csv()).unwrap(),
                ["1:a,\"b\"\"\r\nc\"", "5:5\" disk,ä", "6:last"]
            );
        }
        assert_eq!(
            split(b"a\n\"b\nc", &csv()).unwrap_err().to_string(),
            "line 2: a quote is never closed"
        );
    }

    #[test]
    fn random_input_loses_no_data_byte() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..3000 {
            let text: String = (0..rng.usize(..20))
                .filter_map(|_| rng.choice(['x', ',', '"', '\\', '\r', '\n', ' ']))
                .collect();
            for framing in [csv(), Framing::Text, Framing::Raw] {
                match split(text.as_bytes(), &framing) {
                    Ok(records) => assert_eq!(
                        records.concat().matches('x').count(),
                        text.matches('x').count(),
                        "{text:?}"
                    ),
                    Err(error) => assert!(error.to_string().contains("never closed"), "{text:?}"),
                }
            }
        }
    }
}
