//! The last text of each pattern. Successive rows mostly have times in the same second.

use std::sync::Arc;

use flow_model::{Timestamp, Value, Zone};

use super::{DatePattern, Item};

/// An operator with more patterns formats each row with the others.
const PATTERNS_MAX: usize = 8;

/// The last text of a pattern, with the time and zone for which it holds.
#[derive(Debug, Clone)]
struct Formatted {
    pattern: Arc<DatePattern>,
    /// Its second and zone. None if the pattern shows fractions.
    valid_for: Option<(i64, Zone)>,
    text: Value,
}

/// A cache of the last formatted time of each pattern.
#[derive(Debug, Clone, Default)]
pub(crate) struct RecentTimes(Vec<Formatted>);

fn shows_fraction(item: &Item) -> bool {
    match item {
        Item::Literal(_) => false,
        Item::Field(letter, _) => matches!(letter, 'S' | 'n'),
        Item::Optional(section) => section.iter().any(shows_fraction),
    }
}

impl RecentTimes {
    /// Formats a time like [`DatePattern::format`], from the cache if possible.
    #[inline]
    pub(crate) fn format(
        &mut self,
        pattern: &Arc<DatePattern>,
        instant: Timestamp,
        zone: Zone,
    ) -> Value {
        let wanted = (instant.millis.div_euclid(1_000), zone);
        if let Some(last) = self
            .0
            .iter_mut()
            .find(|it| Arc::ptr_eq(&it.pattern, pattern))
        {
            if last.valid_for != Some(wanted) {
                last.text = pattern.format(instant, zone);
                last.valid_for = last.valid_for.and(Some(wanted));
            }
            return last.text.clone();
        }

        let text = pattern.format(instant, zone);
        if self.0.len() < PATTERNS_MAX {
            self.0.push(Formatted {
                pattern: Arc::clone(pattern),
                valid_for: (!pattern.items.iter().any(shows_fraction)).then_some(wanted),
                text: text.clone(),
            });
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remembered_text_equals_a_new_one() {
        let patterns = ["ss", "ss.S", "ss[.SSS]", "n", "HH:mm X"].repeat(2);
        let patterns = Vec::from_iter(
            patterns
                .iter()
                .map(|it| Arc::new(DatePattern::new(it).unwrap())),
        );
        let (mut rng, mut recent) = (fastrand::Rng::with_seed(1), RecentTimes::default());
        for pattern in patterns.iter().cycle().take(5_000) {
            let instant = Timestamp::from_millis(rng.i64(-1_100..1_100));
            let zone = Zone::Fixed(rng.i64(0..2) * 3_600_000);
            assert_eq!(
                recent.format(pattern, instant, zone),
                pattern.format(instant, zone)
            );
        }
    }
}
