//! The ratios to the peers as an SVG bar chart, on a logarithmic axis on which right is better.

use super::figure;
use crate::bench::metric::Metric;
use crate::bench::outcome::{Case, Outcome};
use crate::bench::session::CACHED_LABEL;
use crate::bench::suites::Suite;

/// The name and the colour of the two bars of a row.
const BARS: [(&str, &str); 2] = [
    ("throughput", "#1f6fb2"),
    ("work per CPU second", "#d9822b"),
];

const WIDTH: f64 = 880.0;
/// The ends of the axis, with room for the labels and the values.
const AXIS: (f64, f64) = (340.0, 830.0);
const TOP: f64 = 62.0;
const BAR_HEIGHT: f64 = 11.0;
const ROW_GAP: f64 = 8.0;

struct Row {
    label: String,
    /// The index of a bar in [`BARS`], and its multiple of the peer.
    bars: Vec<(usize, f64)>,
}

/// `None` if no result has a ratio to a peer.
pub(super) fn draw(sections: &[(&Suite, Vec<&Outcome>)]) -> Option<String> {
    let mut rows = Vec::new();
    for (suite, outcomes) in sections.iter().filter(|(suite, _)| suite.is_charted) {
        for outcome in outcomes {
            let name = format!("{}/{}", suite.name, outcome.scenario);
            for (ours, _) in outcome.pairs().into_iter().filter(|&(_, peer)| peer == 0) {
                rows.extend(
                    outcome
                        .cases
                        .iter()
                        .filter_map(|case| row(&name, case, ours)),
                );
            }
        }
    }
    let exponents = || {
        rows.iter()
            .flat_map(|row| &row.bars)
            .map(|(_, ratio)| ratio.log2())
    };
    let low = exponents().reduce(f64::min)?.floor().min(-1.0);
    let high = exponents().reduce(f64::max)?.ceil().max(1.0);
    let x_of = |exponent: f64| AXIS.0 + (exponent - low) / (high - low) * (AXIS.1 - AXIS.0);

    let (mut marks, mut y) = (Vec::new(), TOP);
    for row in &rows {
        let middle = y + BAR_HEIGHT * row.bars.len() as f64 / 2.0;
        marks.push(text(8.0, middle, "start", &row.label));
        for &(bar, ratio) in &row.bars {
            let (one, end) = (x_of(0.0), x_of(ratio.log2()));
            marks.push(rectangle(one.min(end), y, (end - one).abs(), BARS[bar].1));
            marks.push(text(
                one.max(end) + 4.0,
                y + BAR_HEIGHT / 2.0,
                "start",
                &figure(ratio),
            ));
            y += BAR_HEIGHT;
        }
        y += ROW_GAP;
    }

    let mut frame = vec![text(
        8.0,
        16.0,
        "start",
        "Multiples of the peer's figure; more is better",
    )];
    for (x, (name, colour)) in [AXIS.0, AXIS.0 + 130.0].into_iter().zip(BARS) {
        frame.push(rectangle(x, 16.0 - BAR_HEIGHT / 2.0, BAR_HEIGHT, colour));
        frame.push(text(x + BAR_HEIGHT + 5.0, 16.0, "start", name));
    }
    let exponents = std::iter::successors(Some(low), |exponent| Some(exponent + 1.0));
    for exponent in exponents.take_while(|&exponent| exponent <= high) {
        let (x, top) = (x_of(exponent), TOP - ROW_GAP);
        let colour = if exponent == 0.0 { "#444" } else { "#ddd" };
        frame.push(format!(
            r#"<path d="M{x:.1} {top}V{y}" stroke="{colour}"/>"#
        ));
        frame.push(text(
            x,
            top - 10.0,
            "middle",
            &format!("{}×", exponent.exp2()),
        ));
    }
    Some(format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{y}\" \
         viewBox=\"0 0 {WIDTH} {y}\" font-family=\"sans-serif\" font-size=\"11\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{}\n{}\n</svg>\n",
        frame.join("\n"),
        marks.join("\n")
    ))
}

/// Compares a system with the first.
fn row(scenario: &str, case: &Case, system: usize) -> Option<Row> {
    let (peer, ours) = (case.series.first()?, case.series.get(system)?);
    let ratio = |metric| ours.ratio(peer, metric).map(|ratio| ratio.median);
    let per_gigabyte = ratio(Metric::CpuSecondsPerGigabyte).map(f64::recip);
    let ratios = [
        ratio(Metric::MegabytesPerSecond),
        per_gigabyte.or_else(|| ratio(Metric::EventsPerCpuSecond)),
    ];
    let bars = ratios
        .into_iter()
        .enumerate()
        .filter_map(|(bar, ratio)| Some((bar, ratio.filter(|ratio| ratio.is_normal())?)));
    let bars = Vec::from_iter(bars);
    let name = format!("{scenario} {}", case.name);
    let mode = if ours.system == CACHED_LABEL {
        ", cached,"
    } else {
        ""
    };
    let label = format!("{}{mode} beside {}", name.trim_end(), peer.system);
    (!bars.is_empty()).then_some(Row { label, bars })
}

/// `y` is the middle of the line.
fn text(x: f64, y: f64, anchor: &str, content: &str) -> String {
    let (baseline, content) = (y + 4.0, content.replace('&', "&amp;").replace('<', "&lt;"));
    format!(r#"<text x="{x:.1}" y="{baseline:.1}" text-anchor="{anchor}">{content}</text>"#)
}

fn rectangle(x: f64, y: f64, width: f64, colour: &str) -> String {
    let height = BAR_HEIGHT - 1.0;
    format!(r#"<rect x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height}" fill="{colour}"/>"#)
}
