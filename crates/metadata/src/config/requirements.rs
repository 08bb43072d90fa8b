//! What a broker's settings have to keep to beyond each key's own range: when it starts, and when they change while it runs.

/// A requirement that is not met.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unmet {
    /// The key to be changed.
    pub key: &'static str,
    /// What is required, in Kafka's words.
    pub why: String,
    /// What to do about it.
    pub remedy: &'static str,
}

/// Least values that are no matter of the key's range, which has an exception or a default without a number.
const LEAST: &[(&str, i64, &str)] = &[
    ("log.roll.ms", 1, "remove it for the default of a week"),
    ("log.roll.hours", 1, "remove it for the default of a week"),
    ("log.roll.jitter.ms", 0, "remove it for none"),
    ("log.roll.jitter.hours", 0, "remove it for none"),
    ("log.cleaner.threads", 1, "write 1 or more"),
];

/// How long records are kept: 0 would empty every topic.
const RETENTION: &[&str] = &[
    "log.retention.ms",
    "log.retention.minutes",
    "log.retention.hours",
];

/// Most bytes of a cleaner's buffer that are too few.
const CLEANER_BYTES: i64 = 1 << 20;

/// The requirements that these values do not meet. `text` gives a key's value, if it has one that its key allows.
pub fn unmet<'a>(text: impl Fn(&str) -> Option<&'a str>) -> Vec<Unmet> {
    let number = |key: &str| text(key)?.trim().parse::<i64>().ok();
    let mut unmet = Vec::new();
    for &key in RETENTION {
        if number(key) == Some(0) {
            unmet.push(Unmet {
                key,
                why: format!("{key} must be unlimited (-1) or, greater than or equal to 1"),
                remedy: "write -1 to keep records for ever",
            });
        }
    }
    for &(key, least, remedy) in LEAST {
        if number(key).is_some_and(|value| value < least) {
            unmet.push(Unmet {
                key,
                why: format!("{key} must be greater than or equal to {least}"),
                remedy,
            });
        }
    }
    let key = "log.cleaner.dedupe.buffer.size";
    if let Some((buffer, threads)) = number(key).zip(number("log.cleaner.threads"))
        && buffer / threads.max(1) <= CLEANER_BYTES
    {
        unmet.push(Unmet {
            key,
            why: format!("{key} must be at least 1MB per cleaner thread."),
            remedy: "use fewer cleaner threads",
        });
    }
    connections(&text, &mut unmet);
    unmet
}

fn connections<'a>(text: &impl Fn(&str) -> Option<&'a str>, unmet: &mut Vec<Unmet>) {
    let (key, exceptions) = ("max.connections.per.ip", "max.connections.per.ip.overrides");
    let overrides = text(exceptions).unwrap_or_default().trim();
    if text(key).is_some_and(|value| value.trim() == "0") && overrides.is_empty() {
        unmet.push(Unmet {
            key,
            why: format!("{key} can be set to zero only if {exceptions} property is set."),
            remedy: "remove it for no limit",
        });
    }
    let is_pair = |pair: &str| {
        let count = pair.trim().rsplit_once(':').map(|(_, count)| count.trim());
        count.is_some_and(|count| count.parse::<i32>().is_ok())
    };
    if !overrides.is_empty() && !overrides.split(',').all(is_pair) {
        unmet.push(Unmet {
            key: exceptions,
            why: format!("{exceptions} must be a list of address:number"),
            remedy: "write 127.0.0.1:100,10.0.0.7:20 for example",
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn what_is_not_met_is_named() {
        let of = |settings: &[(&str, &'static str)]| {
            let settings: BTreeMap<_, _> = settings.iter().copied().collect();
            let unmet = unmet(|key| settings.get(key).copied());
            unmet.into_iter().map(|unmet| unmet.key).collect::<Vec<_>>()
        };
        let none: [&str; 0] = [];
        assert_eq!(of(&[]), none);
        assert_eq!(
            of(&[("log.retention.ms", "-1"), ("log.roll.ms", "1")]),
            none
        );
        assert_eq!(of(&[("log.retention.ms", " 0")]), ["log.retention.ms"]);
        assert_eq!(of(&[("log.roll.ms", "0")]), ["log.roll.ms"]);
        assert_eq!(of(&[("log.roll.jitter.ms", "-1")]), ["log.roll.jitter.ms"]);
        assert_eq!(of(&[("log.cleaner.threads", "0")]), ["log.cleaner.threads"]);
        let small = ("log.cleaner.dedupe.buffer.size", "2097152");
        assert_eq!(of(&[small, ("log.cleaner.threads", "1")]), none);
        assert_eq!(of(&[small, ("log.cleaner.threads", "2")]), [small.0]);
        let (nobody, but) = (
            ("max.connections.per.ip", "0"),
            "max.connections.per.ip.overrides",
        );
        assert_eq!(of(&[nobody]), [nobody.0]);
        assert_eq!(of(&[nobody, (but, "127.0.0.1:5, ::1:7")]), none);
        assert_eq!(of(&[(but, "127.0.0.1")]), [but]);
    }
}
