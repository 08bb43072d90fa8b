//! Finds the fields that a `jq` filter or a `jolt` spec tests and hides, as far as its text shows them.
//!
//! A `jq` filter is read as a pipeline. `select(…)`, `del(…)` and an assignment keep the value's
//! shape, so the paths in them and in the next stage start at the record. The reading ends at the
//! first other stage. The real parser is not used, because it must run in a child process.

use serde_json::Value;

use super::path::Field;
use crate::schemas::{Path, Segment};

/// What a program does with a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Use {
    Reads,
    /// It removes or replaces the value.
    Hides,
    /// It replaces the value, or adds the field.
    Assigns,
}

/// What is known of a program.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Program {
    pub(super) fields: Vec<(Field, Use)>,
    /// All of its paths, wherever they start.
    pub(super) mentions: Vec<Field>,
    /// Whether it does nothing else.
    pub(super) is_complete: bool,
}

impl Program {
    pub(super) fn of_jq(filter: &str) -> Self {
        let mut program = Self {
            mentions: super::mentions::of_jq(filter),
            ..Self::default()
        };
        // The code in an interpolation or after a comment could have unmatched quotes.
        let end = ["\\(", "#"]
            .iter()
            .filter_map(|it| code_position(filter, it))
            .min();
        let stages = split(&filter[..end.unwrap_or(filter.len())], "|");
        for (at, stage) in stages.iter().enumerate() {
            let Some(fields) = fields_of_stage(stage) else {
                return program;
            };
            for (field, used) in fields {
                let is_own = |(earlier, how): &(Field, Use)| {
                    *how == Use::Assigns && field.readings[0].starts_with(&earlier.readings[0])
                };
                if !program.fields.iter().any(is_own) {
                    program.fields.push((field, used));
                }
            }
            // After these words, a `|` does not begin a stage of this pipeline.
            if at + 1 < stages.len() && ["if ", " as "].iter().any(|it| split(stage, it).len() > 1)
            {
                return program;
            }
        }
        program.is_complete = end.is_none();
        program
    }

    pub(super) fn of_jolt(spec: &str) -> Self {
        let mut program = Self::default();
        let Ok(operations) = serde_json::from_str::<Vec<Value>>(spec) else {
            return program;
        };
        for operation in &operations {
            match operation["operation"].as_str() {
                Some("remove") => program.add_removed(&operation["spec"], &[]),
                Some("default") => {}
                _ => return program,
            }
        }
        program.is_complete = true;
        program
    }

    fn add_removed(&mut self, spec: &Value, prefix: &[&str]) {
        for (name, inner) in spec.as_object().into_iter().flatten() {
            let names = [prefix, &[name.as_str()]].concat();
            if inner.is_object() {
                self.add_removed(inner, &names);
                continue;
            }
            let path = names.iter().map(|it| {
                if *it == "*" {
                    Segment::Any
                } else {
                    Segment::Name((*it).to_owned())
                }
            });
            let field = Field {
                text: names.join("."),
                readings: vec![path.collect()],
                is_optional: false,
            };
            self.fields.push((field, Use::Hides));
        }
    }

    /// The paths whose values do not reach its result.
    pub(super) fn hidden(&self) -> impl Iterator<Item = &Path> {
        let fields = self.fields.iter().filter(|(_, used)| *used != Use::Reads);
        fields.flat_map(|(field, _)| &field.readings)
    }
}

/// The positions of a text outside of strings, each with the number of brackets around it. The
/// backslash of an escape counts as outside.
fn code(text: &str) -> impl Iterator<Item = (usize, usize)> {
    let (mut depth, mut is_quoted, mut is_escaped) = (0_usize, false, false);
    text.char_indices().filter_map(move |(at, character)| {
        if std::mem::take(&mut is_escaped) {
            return None;
        }
        match character {
            '"' => is_quoted = !is_quoted,
            '\\' => {
                is_escaped = true;
                return Some((at, usize::MAX));
            }
            _ if is_quoted => {}
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => {
                depth = depth.saturating_sub(1);
                return Some((at, depth));
            }
            _ => return Some((at, depth)),
        }
        None
    })
}

fn code_position(text: &str, wanted: &str) -> Option<usize> {
    code(text)
        .map(|(at, _)| at)
        .find(|at| text[*at..].starts_with(wanted))
}

/// Splits at a separator outside of strings and brackets. `|=` is no `|`.
fn split<'t>(text: &'t str, separator: &str) -> Vec<&'t str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    for (at, depth) in code(text) {
        if depth == 0
            && at >= start
            && text[at..].starts_with(separator)
            && !text[at..].starts_with("|=")
        {
            parts.push(text[start..at].trim());
            start = at + separator.len();
        }
    }
    parts.push(text[start..].trim());
    parts
}

/// The text in the brackets, if `text` is one call of this function and nothing else.
fn argument<'t>(text: &'t str, function: &str) -> Option<&'t str> {
    let call = text.strip_prefix(function)?.trim_start();
    let (end, _) = code(call).find(|(_, depth)| *depth == 0)?;
    call.strip_prefix('(')?
        .strip_suffix(')')
        .filter(|_| end + 1 == call.len())
}

fn fields_of_stage(stage: &str) -> Option<Vec<(Field, Use)>> {
    let used =
        |fields: Vec<Field>, how: Use| Some(fields.into_iter().map(|it| (it, how)).collect());
    if stage == "." {
        return Some(Vec::new());
    }
    if let Some(condition) = argument(stage, "select") {
        let of_record = split(condition, "|")[0];
        let operands = split(of_record, " and ")
            .into_iter()
            .flat_map(|it| split(it, " or "));
        return used(
            operands
                .filter_map(|it| Some(leading_path(it)?.0))
                .collect(),
            Use::Reads,
        );
    }
    if let Some(targets) = argument(stage, "del") {
        return used(fields_of_targets(targets)?, Use::Hides);
    }
    let (operator, _) =
        code(stage).find(|(at, depth)| *depth == 0 && stage[*at..].starts_with('='))?;
    let (left, right) = stage.split_at(operator);
    if right.starts_with("==") || split(right, ",").len() > 1 {
        return None;
    }
    let targets = left.trim_end_matches(['|', '+', '-', '*', '/', '%']);
    let how = match &left[targets.len()..] {
        "" => Use::Assigns,
        "|" => Use::Hides,
        "//" => return fields_of_targets(targets).map(|_| Vec::new()),
        _ => Use::Reads,
    };
    used(fields_of_targets(targets)?, how)
}

/// The fields of `.a`, `(.a, .b)` or `.items[] | select(.n > 1) | .card`.
fn fields_of_targets(text: &str) -> Option<Vec<Field>> {
    let text = argument(text.trim(), "").unwrap_or(text);
    let whole_path =
        |text: &str| leading_path(text).and_then(|(field, rest)| rest.is_empty().then_some(field));
    let stages = split(text, "|");
    let mut fields: Vec<_> = split(stages[0], ",")
        .into_iter()
        .map(whole_path)
        .collect::<Option<_>>()?;
    let is_filter = |stage: &str| {
        argument(stage, "select").is_some()
            || ["objects", "arrays", "strings", "numbers", "values"].contains(&stage)
    };
    for stage in stages[1..].iter().filter(|it| !is_filter(it)) {
        let inner = whole_path(stage)?;
        for field in &mut fields {
            field.text += &inner.text;
            field.readings[0].extend_from_slice(&inner.readings[0]);
            field.is_optional |= inner.is_optional;
        }
    }
    Some(fields)
}

/// Reads a path such as `.items[0]."a b"?`, and returns the text after it too.
pub(super) fn leading_path(text: &str) -> Option<(Field, &str)> {
    let quoted = |text: &str| serde_json::from_str::<String>(text).ok();
    let (mut rest, mut path, mut is_optional) =
        (text.starts_with('.').then_some(text)?, Vec::new(), false);
    loop {
        let after_dot = rest.strip_prefix('.');
        if let Some(after) = rest.strip_prefix('?') {
            (rest, is_optional) = (after, true);
        } else if let Some(bracket) = after_dot.unwrap_or(rest).strip_prefix('[') {
            let (inside, after) = bracket.split_once(']')?;
            path.push(match inside.trim() {
                "" => Segment::Any,
                key => key
                    .parse()
                    .map(Segment::Index)
                    .ok()
                    .or_else(|| quoted(key).map(Segment::Name))?,
            });
            rest = after;
        } else if let Some(name) = after_dot {
            let end = match name.strip_prefix('"') {
                Some(inside) => inside.find('"')? + 2,
                None => name
                    .find(|it: char| !it.is_alphanumeric() && it != '_')
                    .unwrap_or(name.len()),
            };
            let (name, after) = name.split_at(end);
            name.starts_with(|it: char| !it.is_ascii_digit())
                .then_some(())?;
            path.push(Segment::Name(
                quoted(name).unwrap_or_else(|| name.to_owned()),
            ));
            rest = after;
        } else {
            let field = Field {
                text: text[..text.len() - rest.len()].to_owned(),
                readings: vec![path],
                is_optional,
            };
            return Some((field, rest.trim()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_of_a_filter_are_found_until_a_stage_changes_the_shape() {
        for (filter, expected, is_complete) in [
            (".", "", true),
            ("del(.card, .a.b[0])", "Hides .card, Hides .a.b[0]", true),
            (
                "select(.n > 3 and .m) | .pin = 0",
                "Reads .n, Reads .m, Assigns .pin",
                true,
            ),
            (
                r#"(.note | strings) |= gsub("\\d|="; "*")"#,
                "Hides .note",
                true,
            ),
            (
                r#"del(.items[] | select(.n) | ."a b")"#,
                r#"Hides .items[]."a b""#,
                true,
            ),
            (".n += 1 | .m //= 2", "Reads .n", true),
            (".new = {} | del(.new.x)", "Assigns .new", true),
            ("del(.a) | .b | del(.c)", "Hides .a", false),
            ("del(.a), del(.b)", "", false),
            (".a = 1, .b", "", false),
            (".a == 1", "", false),
            (".a >= 1", "", false),
            (". * 10", "", false),
            (". |= 1", "", false),
            ("{id}", "", false),
            (
                ".a = if .b then .c | del(.d) | . else 1 end",
                "Assigns .a",
                false,
            ),
            (r#".a = "\("|")" | del(.b)"#, "Assigns .a", false),
            ("del(.a) # | del(.b)", "Hides .a", false),
        ] {
            let program = Program::of_jq(filter);
            let fields = program
                .fields
                .iter()
                .map(|(field, how)| format!("{how:?} {}", field.text));
            let found = (Vec::from_iter(fields).join(", "), program.is_complete);
            assert_eq!(found, (expected.to_owned(), is_complete), "{filter}");
        }
    }
}
