//! The text format of Prometheus, version 0.0.4.

use std::fmt::{Display, Write};

use super::families::{Family, Kind};
use crate::metrics::Histogram;

/// The unit of a histogram's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scale {
    /// Microseconds, shown as seconds.
    Micros,
    /// Bytes or counts, shown unchanged.
    Unscaled,
}

impl Scale {
    fn format(self, value: u64) -> String {
        match self {
            Self::Micros => seconds(value),
            Self::Unscaled => value.to_string(),
        }
    }
}

/// Microseconds as seconds, exactly and without trailing zeros.
pub(super) fn seconds(micros: u64) -> String {
    let text = format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Whether a page may name topics, groups, links and edges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::http) enum Names {
    #[default]
    Shown,
    Withheld,
}

/// The labels whose values no user chooses. A page that withholds names has no other.
const PUBLIC_LABELS: &[&str] = &[
    "api",
    "cause",
    "certificate",
    "current_state",
    "error",
    "kind",
    "listener",
    "networkProcessor",
    "outcome",
    "quantile",
    "reason",
    "request",
    "source",
    "stage",
    "state",
    "thread",
    "use",
    "version",
];

/// A page that grows family by family.
#[derive(Debug, Default)]
pub(super) struct Exposition {
    names: Names,
    text: String,
    families: Vec<Family>,
}

impl Exposition {
    pub(super) fn new(names: Names) -> Self {
        Self {
            names,
            ..Self::default()
        }
    }

    /// Starts a family; its samples follow.
    pub(super) fn family(&mut self, family: Family) -> &mut Self {
        let (name, help) = (family.name, family.help);
        self.push(format_args!(
            "# HELP {name} {help}\n# TYPE {name} {}\n",
            family.kind.name()
        ));
        self.families.push(family);
        self
    }

    /// Writes a family with one unlabelled sample.
    pub(super) fn single(&mut self, family: Family, value: impl Display) {
        self.family(family).sample(&[], value);
    }

    /// Writes a sample of the current family. `labels` has a value for each of the family's labels,
    /// or is empty for a total.
    pub(super) fn sample(&mut self, labels: &[&str], value: impl Display) {
        let family = self.current();
        assert_ne!(
            family.kind,
            Kind::Histogram,
            "a histogram family cannot have a plain sample"
        );
        self.line(family, "", labels, None, value);
    }

    /// Writes a histogram of the current family.
    pub(super) fn histogram(&mut self, labels: &[&str], scale: Scale, histogram: &Histogram) {
        let family = self.current();
        assert_eq!(
            family.kind,
            Kind::Histogram,
            "the family is not a histogram"
        );
        let mut count = 0;
        for (bound, cumulative) in histogram.cumulative() {
            let bound = bound.map_or_else(|| "+Inf".to_owned(), |bound| scale.format(bound));
            self.line(family, "_bucket", labels, Some(&bound), cumulative);
            count = cumulative;
        }
        self.line(family, "_sum", labels, None, scale.format(histogram.sum()));
        self.line(family, "_count", labels, None, count);
    }

    /// The families that were shown, in order.
    #[cfg(test)]
    pub(super) fn families(&self) -> &[Family] {
        &self.families
    }

    /// The length of the buffered text.
    pub(super) fn text_len(&self) -> usize {
        self.text.len()
    }

    /// Takes the buffered text.
    pub(super) fn take_text(&mut self) -> String {
        std::mem::take(&mut self.text)
    }

    /// Writes one sample. It does not allocate, because a page can have a hundred thousand.
    fn line(
        &mut self,
        family: Family,
        suffix: &str,
        labels: &[&str],
        bound: Option<&str>,
        value: impl Display,
    ) {
        let has_valid_labels = labels.is_empty() || labels.len() == family.labels.len();
        assert!(has_valid_labels, "every label has a value, or none");
        let is_public = || {
            family
                .labels
                .iter()
                .all(|label| PUBLIC_LABELS.contains(label))
        };
        if self.names == Names::Withheld && !labels.is_empty() && !is_public() {
            return;
        }
        self.text.push_str(family.name);
        self.text.push_str(suffix);
        let pairs = family.labels.iter().copied().zip(labels.iter().copied());
        let mut separator = '{';
        for (label, value) in pairs.chain(bound.map(|bound| ("le", bound))) {
            self.text.push(separator);
            self.text.push_str(label);
            self.text.push_str("=\"");
            self.push_escaped(value);
            self.text.push('"');
            separator = ',';
        }
        if separator == ',' {
            self.text.push('}');
        }
        self.push(format_args!(" {value}\n"));
    }

    fn push_escaped(&mut self, value: &str) {
        for part in value.split_inclusive(['\\', '"', '\n']) {
            let Some(last) = part.chars().next_back() else {
                continue;
            };
            let (plain, escape) = match last {
                '\\' => (&part[..part.len() - 1], "\\\\"),
                '"' => (&part[..part.len() - 1], "\\\""),
                '\n' => (&part[..part.len() - 1], "\\n"),
                _ => (part, ""),
            };
            self.text.push_str(plain);
            self.text.push_str(escape);
        }
    }

    fn current(&self) -> Family {
        *self
            .families
            .last()
            .expect("samples follow their family's start")
    }

    fn push(&mut self, text: std::fmt::Arguments<'_>) {
        self.text
            .write_fmt(text)
            .expect("writing to a string cannot fail");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNTED: Family = Family {
        name: "a_total",
        kind: Kind::Counter,
        labels: &["x"],
        help: "Help.",
    };
    const TIMED: Family = Family {
        name: "t_seconds",
        kind: Kind::Histogram,
        labels: &[],
        help: "Time.",
    };

    #[test]
    fn samples_follow_their_family_and_labels_are_escaped() {
        let mut page = Exposition::default();
        page.family(COUNTED).sample(&["a\"b\\c\n"], 3);
        assert_eq!(
            page.take_text(),
            "# HELP a_total Help.\n# TYPE a_total counter\na_total{x=\"a\\\"b\\\\c\\n\"} 3\n"
        );
    }

    #[test]
    fn a_page_without_names_keeps_totals_and_leaves_out_unknown_labels() {
        let by_api = Family {
            labels: &["api"],
            ..COUNTED
        };
        let mut page = Exposition::new(Names::Withheld);
        page.single(COUNTED, 5);
        page.sample(&["cards"], 3);
        page.family(by_api).sample(&["Fetch"], 1);
        let text = page.take_text();
        let samples = text.lines().filter(|line| !line.starts_with('#'));
        assert_eq!(
            Vec::from_iter(samples),
            ["a_total 5", "a_total{api=\"Fetch\"} 1"]
        );
    }

    #[test]
    fn a_histogram_is_shown_in_seconds() {
        let histogram = Histogram::default();
        histogram.record(3);
        histogram.record(1_500_000);
        let mut page = Exposition::default();
        page.family(TIMED).histogram(&[], Scale::Micros, &histogram);
        let text = page.take_text();
        for line in [
            "t_seconds_bucket{le=\"0.000001\"} 0",
            "t_seconds_bucket{le=\"0.000003\"} 1",
            "t_seconds_bucket{le=\"1.048576\"} 1",
            "t_seconds_bucket{le=\"1.572864\"} 2",
            "t_seconds_bucket{le=\"+Inf\"} 2",
            "t_seconds_sum 1.500003",
            "t_seconds_count 2",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }

    #[test]
    fn seconds_are_exact() {
        assert_eq!(seconds(0), "0");
        assert_eq!(seconds(10_000_000), "10");
        assert_eq!(seconds(1_000_500), "1.0005");
    }
}
