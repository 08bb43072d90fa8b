//! How operators treat rows at the watermark, and rows without a time.

use crate::{Clock, Frame, Keyed, Operator, Plan, Time};

/// What an operator does about rows whose time equals the watermark of one input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ties {
    /// The watermark stays behind the newest row, so such a row is out of order.
    OutOfOrder,
    /// Ordered input has such rows, and the operator can take them at once.
    Accepted,
    /// Ordered input has such rows, and results must wait until the watermark has moved on.
    Awaited,
}

impl Plan {
    /// Returns how each input of each node treats ties with its watermark.
    pub fn ties(&self) -> Vec<Vec<Ties>> {
        // Whether the watermark behind each node can equal the time of its next ordered row.
        let mut is_tight: Vec<bool> = Vec::new();
        let mut all = Vec::new();
        for node in &self.nodes {
            let of_input = |(side, input): (usize, &usize)| match &node.operator {
                _ if !is_tight[*input] => Ties::OutOfOrder,
                Operator::Keyed { logic, .. } if needs_all_ties(logic, side) => Ties::Awaited,
                _ => Ties::Accepted,
            };
            let ties: Vec<_> = node.inputs.iter().enumerate().map(of_input).collect();
            is_tight.push(match node.operator {
                Operator::Source(source, Some(_)) => !self.sources[source].watermark_lags,
                _ => ties.contains(&Ties::Accepted),
            });
            all.push(ties);
        }
        all
    }

    /// For each input of a node, the column of the event time if a row without one is a bad record
    /// to skip.
    ///
    /// `ignore-parse-errors` turns a time that cannot be parsed into NULL.
    pub fn skipped_null_times(&self, index: usize) -> Vec<Option<usize>> {
        let node = &self.nodes[index];
        let of_input = |(side, input): (usize, &usize)| {
            let time = time_of_input(&node.operator, side)
                .filter(|time| time.clock != Clock::Processing)?;
            let upstream = self.nodes.iter().zip(self.reachable(|node| node == *input));
            let mut sources = upstream.filter_map(|(node, feeds)| match node.operator {
                Operator::Source(source, _) if feeds => Some(&self.sources[source].table.options),
                _ => None,
            });
            let is_lenient = |(key, value): (&str, &str)| {
                key.ends_with(".ignore-parse-errors") && value.eq_ignore_ascii_case("true")
            };
            sources
                .any(|options| options.iter().any(is_lenient))
                .then_some(time.column)
        };
        node.inputs.iter().enumerate().map(of_input).collect()
    }
}

/// Whether a result for some time depends on all rows of this input that have that time.
fn needs_all_ties(logic: &Keyed, side: usize) -> bool {
    match logic {
        Keyed::Aggregate(_, window) => window.is_some(),
        Keyed::Rank(rank) => rank.window.is_some(),
        Keyed::EarlyAggregate(..) | Keyed::MergedWindows(_) | Keyed::Sessions(..) => true,
        Keyed::IntervalJoin(_, _, bounds) => bounds.is_none(),
        Keyed::TemporalJoin(..) => side == 1,
        Keyed::Over(_, frame, _) => matches!(frame, Frame::Range(_)),
        Keyed::Sort(time, order) => time.is_some() && order.len() > 1,
        Keyed::Pattern(pattern) => !pattern.order.is_empty(),
        Keyed::Join(_)
        | Keyed::SortedOver(_)
        | Keyed::During(_)
        | Keyed::Normalize
        | Keyed::Materialize
        | Keyed::OldRows(_) => false,
    }
}

fn time_of_input(operator: &Operator, side: usize) -> Option<Time> {
    match operator {
        Operator::Windows(time, _) => Some(*time),
        Operator::Keyed { logic, .. } => match logic {
            Keyed::MergedWindows(merged) => Some(merged.time),
            Keyed::Sessions(time, _) | Keyed::Over(time, ..) | Keyed::During(time) => Some(*time),
            Keyed::Pattern(pattern) => Some(pattern.time),
            Keyed::Sort(time, _) => *time,
            Keyed::IntervalJoin(_, times, _) | Keyed::TemporalJoin(_, times) => Some(times[side]),
            _ => None,
        },
        _ => None,
    }
}
