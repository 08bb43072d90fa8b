//! Searches for every defect of the bug bank and prints one line for each. `cargo xtask sim --bank`
//! builds and runs this.
#![expect(
    clippy::print_stdout,
    reason = "a command line tool prints its results"
)]

use std::io::Write as _;
use std::process::ExitCode;

use thalweg_model::defect::Defect;
use thalweg_sim::bank::{Search, is_known, search};

const USAGE: &str = "usage: thalweg-bank [--known] [--seeds N] [DEFECT...]";

fn main() -> ExitCode {
    let mut options = Search {
        known_first: false,
        seeds_max: 300,
    };
    let mut defects = Vec::new();
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--known" => {
                options.known_first = true;
                // If the state machines have changed since the table was written, another seed may
                // be needed.
                options.seeds_max = 1_000;
            }
            "--seeds" => match arguments.next().and_then(|number| number.parse().ok()) {
                Some(number) => options.seeds_max = number,
                None => return usage(),
            },
            name => match Defect::ALL
                .iter()
                .copied()
                .find(|defect| defect.name() == name)
            {
                Some(defect) => defects.push(defect),
                None => return usage(),
            },
        }
    }

    if defects.is_empty() {
        defects = Defect::ALL.to_vec();
        defects.retain(|&defect| !options.known_first || is_known(defect));
    }

    let mut all_found = true;
    for defect in defects {
        match search(defect, options) {
            Some(found) => println!(
                "{}\t{}\t{}\t{}\t{}\t{}",
                defect.name(),
                defect.about(),
                found.course,
                found.seed,
                found.runs,
                found.rule
            ),
            None => {
                println!("{}\tnot found", defect.name());
                all_found = false;
            }
        }
        // The caller measures the time between lines.
        std::io::stdout().flush().ok();
    }

    if all_found {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn usage() -> ExitCode {
    println!("{USAGE}");
    ExitCode::FAILURE
}
