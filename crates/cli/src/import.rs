//! `thalweg import`: what it takes and how its answer is shown. The binary does the work.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};

use crate::failure::Failure;
use crate::inspect::Listing;
use crate::output::{FormatArgs, Output};

/// Without a terminal, so many lines tell how far an import is.
const STEPS: u64 = 10;

/// Imports of fewer bytes are over before anybody wonders.
const LONG_FROM_BYTES: u64 = 1 << 30;

/// Which data of Apache Kafka is to be taken, and where to.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct ImportOptions {
    /// Log directory of the stopped Kafka node; repeat it for each entry of log.dirs.
    #[arg(long = "log-dir", value_name = "DIR", required = true)]
    pub log_dirs: Vec<PathBuf>,
    /// New data directory; must be empty or absent [default: ./thalweg-data].
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Skip topics that cannot be imported instead of failing.
    #[arg(long)]
    pub partial: bool,
    /// Only list what would be imported.
    #[arg(long)]
    pub dry_run: bool,
}

/// The arguments of `thalweg import`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    format: FormatArgs,
    #[command(flatten)]
    options: ImportOptions,
}

/// Why nothing was imported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportFailure {
    /// What went wrong.
    pub what: String,
    /// The reason.
    pub why: Option<String>,
    /// What to do.
    pub fix: Option<String>,
}

impl ImportFailure {
    /// Adds the reason.
    #[must_use]
    pub fn because(mut self, why: impl Into<String>) -> Self {
        self.why = Some(why.into());
        self
    }

    /// Adds what to do.
    #[must_use]
    pub fn fix(mut self, fix: impl Into<String>) -> Self {
        self.fix = Some(fix.into());
        self
    }
}

/// Imports: it is given the options, and something to tell how many of how many bytes are done.
pub type Import = fn(&ImportOptions, &mut dyn FnMut(u64, u64)) -> Result<Listing, ImportFailure>;

/// Imports, and shows what came of it.
pub(crate) fn run(args: &ImportArgs, import: Import) -> ExitCode {
    let mut out = Output::stdio();
    out.choose(args.format);
    let imported = {
        let mut progress = Progress::new(out.notices_on_terminal());
        import(&args.options, &mut |done, total| {
            if let Some(line) = progress.tell(done, total) {
                out.notice(line);
            }
        })
    };
    let listing = match imported {
        Ok(listing) => listing,
        Err(failure) => {
            out.failure(&failure.into());
            return ExitCode::FAILURE;
        }
    };
    let written = out.listing(&listing).and_then(|()| out.flush());
    for notice in &listing.notices {
        out.notice(notice);
    }
    match written.map_err(Failure::from) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) if failure.is_output_closed() => ExitCode::SUCCESS,
        Err(failure) => {
            out.failure(&failure);
            ExitCode::FAILURE
        }
    }
}

impl From<ImportFailure> for Failure {
    fn from(failure: ImportFailure) -> Self {
        let mut told = Self::new(failure.what);
        for why in failure.why.iter().flat_map(|reasons| reasons.split("\n ")) {
            told = told.why(why.trim_start());
        }
        if let Some(fix) = failure.fix {
            told = told.fix(fix);
        }
        told
    }
}

/// How far it is: a bar for a person, else a line now and then.
struct Progress {
    bar: Option<ProgressBar>,
    step: u64,
}

impl Progress {
    fn new(is_watched: bool) -> Self {
        let style = ProgressStyle::with_template(
            "{spinner} {bar:30} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left",
        );
        let bar = is_watched.then(|| {
            let style = style.expect("the template is valid");
            ProgressBar::new(0).with_style(style)
        });
        Self { bar, step: 0 }
    }

    /// Takes note of how far it is; a line to print, if it is time for one.
    fn tell(&mut self, done: u64, total: u64) -> Option<String> {
        if let Some(bar) = &self.bar {
            bar.set_length(total);
            bar.set_position(done);
            return None;
        }
        let step = u128::from(done) * u128::from(STEPS) / u128::from(total.max(1));
        let step = u64::try_from(step).unwrap_or(STEPS);
        if total < LONG_FROM_BYTES || step <= self.step {
            return None;
        }
        self.step = step;
        Some(format!("{} of {}", HumanBytes(done), HumanBytes(total)))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_terminal_a_long_import_says_ten_times_how_far_it_is() {
        let lines = |total: u64| {
            let mut progress = Progress::new(false);
            let told = (0..=100).filter_map(|part| progress.tell(total / 100 * part, total));
            told.collect::<Vec<_>>()
        };
        assert_eq!(lines(1 << 20), [""; 0]);
        let long = lines(100 << 30);
        assert_eq!(long.len(), 10);
        assert_eq!(long[0], "10.00 GiB of 100.00 GiB");
    }
}
