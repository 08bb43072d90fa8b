//! Fuzzes the input files of `thalweg produce`: lines, JSON and CSV in any encoding.

use std::io::{self, Read};
use std::sync::LazyLock;

use thalweg_cli::InputParser;

use super::{Target, no_checksum};
use crate::{Rng, with_memory_limit};

/// Memory per input byte: a 2-byte CSV cell becomes a JSON field with its column's name, once in
/// the row and once in the record.
const EXPANSION: usize = 512;

/// Memory for the decoder's input and output buffers.
const BUFFER_BYTES: usize = 512 << 10;

/// Sets of command-line options. The first byte of an input selects one.
const OPTIONS: &[&[&str]] = &[
    &[],
    &["--key-separator", ":"],
    &["--format", "%k\\t%v"],
    &["--json"],
    &["--json", "--key-field", "id", "--timestamp-field", "at"],
    &["--json", "--whole"],
    &["--csv"],
    &["--csv", "--key-field", "id", "--value-field", "name"],
    &["--csv", "--no-header", "--delimiter", ";"],
    &["--csv", "--skip-lines", "1", "--encoding", "windows-1252"],
    &["--encoding", "shift_jis"],
    &["--encoding", "utf-16le"],
    &["--encoding", "gbk", "--csv"],
    &["--encoding", "bytes"],
];

static PARSERS: LazyLock<Vec<InputParser>> = LazyLock::new(|| {
    let parsers = OPTIONS.iter().map(|options| InputParser::new(options));
    let parsers: Result<_, _> = parsers.collect();
    parsers.expect("these are options of produce")
});

pub(super) const INPUTS: Target = Target {
    name: "produce-inputs",
    make: generate,
    repair: no_checksum,
    take: check,
};

fn generate(rng: &mut Rng) -> Vec<u8> {
    let option_set = rng.below(OPTIONS.len());
    let text = match option_set {
        3..=5 => objects(rng),
        6..=9 | 12 => table(rng),
        _ => lines(rng),
    };
    let option_set = u8::try_from(option_set).unwrap_or(0);
    let chunk_size = u8::try_from(rng.below(64)).unwrap_or(0);
    let mut input = vec![option_set, chunk_size];
    match rng.below(6) {
        0 => input.extend(encoded("\u{feff}", &text, u16::to_le_bytes)),
        1 => input.extend(encoded("\u{feff}", &text, u16::to_be_bytes)),
        2 => input.extend(encoded("", &text, u16::to_le_bytes)),
        3 => input.extend("\u{feff}".bytes().chain(text.bytes())),
        _ => input.extend(text.bytes()),
    }
    input
}

fn encoded(bom: &str, text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    let units = bom.encode_utf16().chain(text.encode_utf16());
    units.flat_map(unit).collect()
}

fn word<'w>(rng: &mut Rng) -> &'w str {
    const WORDS: &[&str] = &[
        "",
        "id",
        "at",
        "name",
        "value",
        "key",
        "Zo\u{eb}",
        "\u{65e5}\u{672c}",
        "\u{1f600}",
        "1",
        "-2.50",
        "1e400",
        "007",
        "null",
        "true",
        "NaN",
        "2026-12-18T10:00:00Z",
        "31.12.2026",
        "a b",
        "x,y",
        "x;y",
        "\"",
        "'",
        "\\",
        "\t",
        "=1+1",
    ];
    let picked: &&str = rng.pick(WORDS);
    picked
}

fn line_ending<'e>(rng: &mut Rng) -> &'e str {
    let picked: &&str = rng.pick(&["\n", "\n", "\r\n", "\n\n", "\r", ""]);
    picked
}

fn lines(rng: &mut Rng) -> String {
    let mut text = String::new();
    for _ in 0..rng.below(12) {
        let separator: &&str = rng.pick(&[":", "\t", " ", ""]);
        text += &[word(rng), separator, word(rng), line_ending(rng)].concat();
    }
    text
}

fn table(rng: &mut Rng) -> String {
    let separator: &&str = rng.pick(&[",", ";", "\t", "|"]);
    let columns = 1 + rng.below(5);
    let mut text = String::new();
    for row in 0..rng.below(10) {
        let cells = (0..columns).map(|column| match (row, rng.below(4)) {
            (0, _) => ["id", "at", "name", "value", "key"][column].to_owned(),
            (_, 0) => format!("\"{}\"", word(rng).replace('"', "\"\"")),
            (_, _) => word(rng).to_owned(),
        });
        let cells: Vec<String> = cells.collect();
        text += &cells.join(separator);
        text += line_ending(rng);
    }
    text
}

fn objects(rng: &mut Rng) -> String {
    let mut objects = Vec::new();
    for _ in 0..rng.below(8) {
        let fields = (0..rng.below(5)).map(|_| {
            let value = match rng.below(4) {
                0 => "{\"a\": [1, null]}".to_owned(),
                1 => "12345678901234567890123".to_owned(),
                _ => format!("\"{}\"", word(rng).escape_default()),
            };
            format!("\"{}\": {value}", word(rng).escape_default())
        });
        let fields: Vec<String> = fields.collect();
        let separator: &&str = rng.pick(&[", ", ",\n  "]);
        objects.push(format!("{{{}}}", fields.join(separator)));
    }

    if rng.below(4) == 0 {
        let format: &&str = rng.pick(&["hex", "Base64", "Int32", "Double", "UUID", "Avro 1"]);
        let value = word(rng).escape_default().to_string();
        let exported =
            format!(r#"{{"partition":0,"offset":0,"value":"{value}","value_format":"{format}"}}"#);
        objects.insert(0, exported);
    }
    if rng.below(4) == 0 {
        return format!("[{}]", objects.join(",\n"));
    }
    objects
        .iter()
        .map(|object| format!("{object}{}", line_ending(rng)))
        .collect()
}

/// Checks that parsing a file whole and in small chunks, as from a pipe, gives the same result.
fn check(input: &[u8]) {
    let Some((&[option_set, chunk_size], file)) = input.split_first_chunk() else {
        return;
    };
    let parser = &PARSERS[usize::from(option_set) % OPTIONS.len()];
    let bytes = BUFFER_BYTES + EXPANSION * file.len();
    let whole = with_memory_limit(bytes, || parser.parse(file));
    let reader = ChunkedReader(file, 1 + usize::from(chunk_size) % 64);
    let chunked = with_memory_limit(bytes, || parser.parse(reader));
    assert_eq!(whole, chunked, "chunking does not change the result");
}

/// A reader that returns a few bytes at a time.
struct ChunkedReader<'b>(&'b [u8], usize);

impl Read for ChunkedReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let length = self.0.len().min(self.1).min(into.len());
        let (piece, rest) = self.0.split_at(length);
        into[..length].copy_from_slice(piece);
        self.0 = rest;
        Ok(length)
    }
}
