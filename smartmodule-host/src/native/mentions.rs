//! Finds every path in a `jq` filter, also where it is unknown which value the path starts at.

use super::path::Field;
use super::program::leading_path;
use crate::schemas::Segment;

/// With these functions, a filter names fields by strings.
const NAMING_BY_STRINGS: [&str; 4] = ["delpaths", "setpath", "with_entries", "to_entries"];

/// The paths of a filter, except those into objects that it builds. For
/// `if .id > 0 then .a |= del(.b) end`, they are `.id`, `.a` and `.b`.
pub(super) fn of_jq(filter: &str) -> Vec<Field> {
    let has_strings = NAMING_BY_STRINGS.iter().any(|it| filter.contains(it));
    // For each open bracket, whether it is that of an interpolation.
    let (mut open, mut is_quoted) = (Vec::new(), false);
    let (mut rest, mut found) = (filter, Vec::new());
    while let Some(character) = rest.chars().next() {
        let mut after = &rest[character.len_utf8()..];
        match character {
            '"' => {
                is_quoted = !is_quoted;
                let text = after.split_once('"').filter(|_| is_quoted && has_strings);
                found.extend(text.map(|(name, _)| named(name)));
            }
            '\\' if is_quoted => {
                is_quoted = !after.starts_with('(');
                open.extend((!is_quoted).then_some(true));
                after = after.get(1..).unwrap_or(after);
            }
            _ if is_quoted => {}
            '#' => after = after.split_once('\n').map_or("", |(_, line)| line),
            '(' => open.push(false),
            ')' => is_quoted = open.pop().unwrap_or(false),
            '.' => {
                if let Some((field, _)) = leading_path(rest) {
                    after = &rest[field.text.len()..];
                    found.push(field);
                }
            }
            _ => {}
        }
        rest = after;
    }

    let is_built = |name: &str| {
        has_strings && ["key", "value"].contains(&name)
            || filter.contains(&format!("{name}:"))
            || filter.contains(&format!("{name}\":"))
    };
    found.retain(|it| {
        !it.readings[0]
            .iter()
            .filter_map(Segment::name)
            .any(is_built)
    });
    found
}

fn named(name: &str) -> Field {
    Field {
        text: name.to_owned(),
        readings: vec![vec![Segment::Name(name.to_owned())]],
        is_optional: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_found_in_code_and_not_in_strings_or_comments() {
        for (filter, expected) in [
            (
                "if .id > 1.5 then .a |= del(.b[0]) else . end",
                ".id .a .b[0]",
            ),
            (r#".a = "x.y \(.b | (.c)) \".z" | .d"#, ".a .b .c .d"),
            ("# .no\ndel(.a) # .b", ".a"),
            (r#"with_entries(select(.key != "a"))"#, "a"),
            ("{total: .n} | .total", ".n"),
        ] {
            let found = Vec::from_iter(of_jq(filter).into_iter().map(|it| it.text));
            assert_eq!(found.join(" "), expected, "{filter}");
        }
    }
}
