//! Suggests the option that a script may have meant.

/// Returns the end of a message that names the known option nearest to `written`, if one is near.
pub fn suggest_option<'a>(
    written: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    let lower = written.to_lowercase().replace('_', ".");
    let distance = |name: &str| match name.ends_with(&format!(".{lower}")) {
        true => 2,
        false => strsim::osa_distance(&lower, name),
    };
    let nearest = known.into_iter().min_by_key(|it| distance(it))?;
    (distance(nearest) <= 2).then(|| format!("; did you mean '{nearest}' for '{written}'?"))
}
