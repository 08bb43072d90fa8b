//! Files that people give to `thalweg produce`: lines, JSON and tables in any encoding.

use std::io::{self, Read};
use std::sync::LazyLock;

use thalweg_cli::InputParser;

use super::{Target, leave};
use crate::{Dice, bounded};

/// Memory for each byte of a file. A table's cell of two bytes becomes a field of a JSON object with the name of its column, once in
/// the row, once in the record.
const EXPANSION: usize = 512;

/// Buffers of the decoder and of what is decoded.
const BUFFER_BYTES: usize = 512 << 10;

/// Ways to read a file; the first byte of an input picks one.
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
    make,
    repair: leave,
    take,
};

fn make(dice: &mut Dice) -> Vec<u8> {
    let way = dice.below(OPTIONS.len());
    let text = match way {
        3..=5 => objects(dice),
        6..=9 | 12 => table(dice),
        _ => lines(dice),
    };
    let way = u8::try_from(way).unwrap_or(0);
    let step = u8::try_from(dice.below(64)).unwrap_or(0);
    let mut input = vec![way, step];
    match dice.below(6) {
        0 => input.extend(encoded("\u{feff}", &text, u16::to_le_bytes)),
        1 => input.extend(encoded("\u{feff}", &text, u16::to_be_bytes)),
        2 => input.extend(encoded("", &text, u16::to_le_bytes)),
        3 => input.extend("\u{feff}".bytes().chain(text.bytes())),
        _ => input.extend(text.bytes()),
    }
    input
}

fn encoded(mark: &str, text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    let units = mark.encode_utf16().chain(text.encode_utf16());
    units.flat_map(unit).collect()
}

fn word<'w>(dice: &mut Dice) -> &'w str {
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
    let picked: &&str = dice.pick(WORDS);
    picked
}

fn end<'e>(dice: &mut Dice) -> &'e str {
    let picked: &&str = dice.pick(&["\n", "\n", "\r\n", "\n\n", "\r", ""]);
    picked
}

fn lines(dice: &mut Dice) -> String {
    let mut text = String::new();
    for _ in 0..dice.below(12) {
        let between: &&str = dice.pick(&[":", "\t", " ", ""]);
        text += &[word(dice), between, word(dice), end(dice)].concat();
    }
    text
}

fn table(dice: &mut Dice) -> String {
    let between: &&str = dice.pick(&[",", ";", "\t", "|"]);
    let columns = 1 + dice.below(5);
    let mut text = String::new();
    for row in 0..dice.below(10) {
        let cells = (0..columns).map(|column| match (row, dice.below(4)) {
            (0, _) => ["id", "at", "name", "value", "key"][column].to_owned(),
            (_, 0) => format!("\"{}\"", word(dice).replace('"', "\"\"")),
            (_, _) => word(dice).to_owned(),
        });
        let cells: Vec<String> = cells.collect();
        text += &cells.join(between);
        text += end(dice);
    }
    text
}

fn objects(dice: &mut Dice) -> String {
    let mut objects = Vec::new();
    for _ in 0..dice.below(8) {
        let fields = (0..dice.below(5)).map(|_| {
            let value = match dice.below(4) {
                0 => "{\"a\": [1, null]}".to_owned(),
                1 => "12345678901234567890123".to_owned(),
                _ => format!("\"{}\"", word(dice).escape_default()),
            };
            format!("\"{}\": {value}", word(dice).escape_default())
        });
        let fields: Vec<String> = fields.collect();
        let between: &&str = dice.pick(&[", ", ",\n  "]);
        objects.push(format!("{{{}}}", fields.join(between)));
    }
    if dice.below(4) == 0 {
        return format!("[{}]", objects.join(",\n"));
    }
    objects
        .iter()
        .map(|object| format!("{object}{}", end(dice)))
        .collect()
}

/// Reads an input at once and in small pieces, as a pipe may bring it: both are the same file.
fn take(input: &[u8]) {
    let Some((&[way, step], file)) = input.split_first_chunk() else {
        return;
    };
    let parser = &PARSERS[usize::from(way) % OPTIONS.len()];
    let bytes = BUFFER_BYTES + EXPANSION * file.len();
    let whole = bounded(bytes, || parser.parse(file));
    let pieces = Pieces(file, 1 + usize::from(step) % 64);
    let dripped = bounded(bytes, || parser.parse(pieces));
    assert_eq!(whole, dripped, "how a file arrives changes nothing");
}

/// Bytes that come a few at a time.
struct Pieces<'b>(&'b [u8], usize);

impl Read for Pieces<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let length = self.0.len().min(self.1).min(into.len());
        let (piece, rest) = self.0.split_at(length);
        into[..length].copy_from_slice(piece);
        self.0 = rest;
        Ok(length)
    }
}
