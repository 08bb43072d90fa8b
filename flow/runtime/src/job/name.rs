//! The rules for the names of jobs.

use flow_state::Result;

/// Leaves room for the rest of the changelog topic's name.
const NAME_BYTES_MAX: usize = 200;

fn is_legal(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-".contains(c)
}

/// Accepts a name that can be part of a topic name and of a path.
pub fn check_name(name: &str) -> Result<String, String> {
    if name.is_empty()
        || name.len() > NAME_BYTES_MAX
        || name.starts_with('.')
        || !name.chars().all(is_legal)
    {
        return Err(format!(
            "job name '{name}' must have 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' or '-', and not start with '.'"
        ));
    }
    Ok(name.to_owned())
}

/// Flink's job names are free text. Other scripts' letters become their code points, so that names
/// stay distinct.
pub fn legal_name(text: &str) -> String {
    let replace = |c: char| match c {
        _ if is_legal(c) => c.to_string(),
        _ if c.is_ascii() => "-".to_owned(),
        _ => format!("u{:x}", u32::from(c)),
    };
    text.trim()
        .trim_start_matches('.')
        .chars()
        .map(replace)
        .collect()
}
