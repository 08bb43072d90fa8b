//! Keeps the values of records out of a job's status, which needs no right on the job's topics.
//!
//! Parsers, libraries and databases word their errors themselves. So the place that blames a record
//! [marks](mark) the whole cause, and the status has it [without values](without_values).

/// Unicode's invisible separator and plus, around a cause.
const MARKS: [char; 2] = ['\u{2063}', '\u{2064}'];
/// What follows one of these words is a name.
const NAMING: [&str; 10] = [
    "column",
    "field",
    "table",
    "relation",
    "constraint",
    "topic",
    "subject",
    "schema",
    "option",
    "set",
];
const CLOSING: [char; 5] = ['\'', '"', ')', ']', '}'];
const OMISSION: &str = "…";

/// Marks a cause that may quote a record.
pub fn mark(cause: &str) -> String {
    format!("{}{}{}", MARKS[0], plain(cause), MARKS[1])
}

/// Returns a message in full, for those who may read the records.
pub fn plain(message: &str) -> String {
    message.replace(MARKS, "")
}

/// Returns a message without the numbers and the quotations in its marked causes.
pub fn without_values(message: &str) -> String {
    let mut parts = message.split(MARKS[0]);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (cause, rest) = part.split_once(MARKS[1]).unwrap_or((part, ""));
        text += &omit_values(cause);
        text += rest;
    }
    text
}

/// Whether a word starts a type, as `DECIMAL(5,` does.
fn is_type(word: &str) -> bool {
    [
        "DECIMAL(",
        "TIMESTAMP(",
        "TIMESTAMP_LTZ(",
        "TIME(",
        "CHAR(",
        "VARCHAR(",
    ]
    .iter()
    .any(|it| word.starts_with(it))
}

/// Whether a word is a place in a user's code, such as `dataflow.yaml:34:`.
fn is_place(word: &str) -> bool {
    let file = word.trim_end_matches(|it: char| it == ':' || it.is_ascii_digit());
    let extension = file.rsplit_once('.').map(|it| it.1);
    word.ends_with(':')
        && extension.is_some_and(|it| ["yaml", "yml", "sql", "rs", "py", "js"].contains(&it))
}

/// Returns where a quotation starts in a word. There is none in `char(n)` or in `writer's`.
fn opening(word: &str) -> Option<usize> {
    let stem = word.strip_suffix("'s").unwrap_or(word);
    let mut signs = stem.match_indices(['\'', '"', '(', '[', '{']);
    let is_call = |at: usize| stem[..at].ends_with(char::is_alphanumeric);
    Some(signs.find(|(at, sign)| *sign != "(" || !is_call(*at))?.0)
}

/// Cuts off what follows `function f:` or `service 's':`. A user's code can throw any text, so only the worker's
/// own words about its limits stay.
fn omit_thrown_text(line: &str) -> String {
    let words = Vec::from_iter(line.split(' '));
    let is_owner = |it: &[&str]| ["function", "service"].contains(&it[0]) && it[1].ends_with(':');
    match words.windows(2).position(is_owner) {
        Some(at) if !line.ends_with("sets this limit") => {
            format!("{} {OMISSION}", words[..at + 2].join(" "))
        }
        _ => line.to_owned(),
    }
}

/// A value can have quotes of its own, so all from the first opening character to the last closing one goes.
fn omit_values(cause: &str) -> String {
    // Parsers show their input on further lines.
    let line = omit_thrown_text(cause.lines().next().unwrap_or_default());
    let (mut words, mut rest, mut previous) = (Vec::new(), line.as_str(), "");
    while !rest.is_empty() {
        let (word, later) = rest.split_once(' ').unwrap_or((rest, ""));
        let is_name = NAMING.contains(&previous)
            || is_type(word)
            || (words.is_empty() && is_place(word))
            || (is_type(previous) && previous.ends_with(','));
        if let Some(start) = opening(word).filter(|_| !is_name) {
            let end = rest.rfind(CLOSING).filter(|at| start < *at);
            let tail = end.map(|at| &rest[at + 1..]);
            // Anything else continues the value, as in the pattern `(?s)Ann (`.
            let tail = tail
                .filter(|it| it.starts_with([' ', ';', ',', ':']))
                .unwrap_or_default();
            // A value that was cut short may end with a number.
            words.push(format!(
                "{OMISSION}{}",
                tail.replace(|it: char| it.is_numeric(), "")
            ));
            break;
        }
        let has_number = !is_name && word.contains(char::is_numeric) && !word.starts_with("UTF-");
        words.push(if has_number { OMISSION } else { word }.to_owned());
        (previous, rest) = (word, later);
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marked_cause_keeps_only_its_words_and_names() {
        for (cause, expected) in [
            (
                "regex parse error:\n    Ann Lee*+\n  ^",
                "regex parse error:",
            ),
            ("regex parse error: (?s)Ann (Lee", "regex parse error: …"),
            (
                "cannot cast 'O'Neil 4111' to INT; TRY_CAST gives NULL",
                "cannot cast … to INT; TRY_CAST gives NULL",
            ),
            (
                "4111.5 is out of range for DECIMAL(5, 2)",
                "… is out of range for DECIMAL(5, 2)",
            ),
            (
                "field `card`: \"Ann\" is no INT",
                "field `card`: … is no INT",
            ),
            (
                "violates constraint \"k\": Key (name)=(Ann Lee) exists",
                "violates constraint \"k\": Key … exists",
            ),
            ("function f: no such user Ann Lee", "function f: …"),
            ("map `m` of service 's': Ann Lee", "map `m` of service …: …"),
            ("a.yaml:34: function f: 4111", "a.yaml:34: function f: …"),
            (
                "function f: too slow; --x sets this limit",
                "function f: too slow; --x sets this limit",
            ),
            ("cannot parse 'Ann \u{2064} Lee", "cannot parse …"),
            (
                "the writer's char(n) needs rtrim(…)",
                "the writer's char(n) needs rtrim(…)",
            ),
            (
                "cannot read Utf8(\"Ann Lee\") as INT",
                "cannot read … as INT",
            ),
        ] {
            let message = format!("topic 't' offset 7: {}. Set 'x'", mark(cause));
            assert_eq!(
                without_values(&message),
                format!("topic 't' offset 7: {expected}. Set 'x'")
            );
            assert_eq!(
                plain(&message),
                format!("topic 't' offset 7: {}. Set 'x'", plain(cause))
            );
        }
    }
}
