//! Runs seeds: `cargo xtask sim` builds and calls this.
#![expect(
    clippy::print_stdout,
    reason = "a command line tool prints its results"
)]
#![expect(clippy::print_stderr, reason = "progress goes to stderr")]

use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use thalweg_sim::{
    Outcome, Plan, PowerLoss, Progress, Workload, check_balancer, power_loss, run, run_drill,
    run_with_follower_reads, run_with_write_caching,
};

const USAGE: &str = "usage: thalweg-sim [--seeds N] [--from SEED] [--nodes N] [--seconds N] [--workload mixed|contest|moves|tight|lag|groups|compaction|pairs|production|bulk|large|balance]
       thalweg-sim --balancer [--seeds N] [--from SEED]
       thalweg-sim --write-caching [--seeds N] [--from SEED] [--nodes N] [--seconds N] [--trace]
       thalweg-sim --drills [--seeds N] [--from SEED] [--trace]
       thalweg-sim --seed SEED [--nodes N] [--workload W] [--follower-reads] [--trace]
       thalweg-sim --power-loss [--seed SEED] [--operations N] [--images N] [--threads N]";

/// The interval between progress lines of a long run.
const PROGRESS_SECONDS: u64 = 10;

/// What is simulated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Workload,
    /// A workload on nodes that announce each commit promptly, whatever the seed.
    FollowerReads,
    WriteCaching,
    Drills,
    PowerLoss,
    Balancer,
}

impl Mode {
    fn of_flag(flag: &str) -> Option<Self> {
        match flag {
            "--follower-reads" => Some(Self::FollowerReads),
            "--write-caching" => Some(Self::WriteCaching),
            "--drills" => Some(Self::Drills),
            "--power-loss" => Some(Self::PowerLoss),
            "--balancer" => Some(Self::Balancer),
            _ => None,
        }
    }
}

/// Command line arguments.
#[derive(Debug)]
struct Args {
    first: u64,
    count: u64,
    nodes: Option<u64>,
    workload: Workload,
    seconds_max: u64,
    traced: bool,
    mode: Mode,
    operations: u64,
    images: u64,
    threads: u64,
}

fn main() -> ExitCode {
    match parse(std::env::args().skip(1)) {
        Some(args) => match args.mode {
            Mode::Workload | Mode::FollowerReads | Mode::WriteCaching | Mode::Drills => {
                run_all(&args)
            }
            Mode::PowerLoss => run_power_loss(&args),
            Mode::Balancer => run_balancer(&args),
        },
        None => {
            println!("{USAGE}");
            ExitCode::FAILURE
        }
    }
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Option<Args> {
    let mut args = Args {
        first: 1,
        count: 100,
        nodes: None,
        workload: Workload::Mixed,
        seconds_max: Plan::WITHOUT_END,
        traced: false,
        mode: Mode::Workload,
        operations: 10_000,
        images: 30,
        threads: processors(),
    };

    while let Some(argument) = arguments.next() {
        if argument == "--trace" {
            args.traced = true;
            continue;
        }
        if let Some(mode) = Mode::of_flag(&argument) {
            args.mode = mode;
            continue;
        }
        if argument == "--workload" {
            args.workload = Workload::named(&arguments.next()?)?;
            continue;
        }
        let number: u64 = arguments.next()?.parse().ok()?;
        match argument.as_str() {
            "--seeds" => args.count = number,
            "--from" => args.first = number,
            "--seed" => (args.first, args.count) = (number, 1),
            "--operations" => args.operations = number,
            "--images" => args.images = number,
            "--threads" if number > 0 => args.threads = number,
            "--seconds" => args.seconds_max = number,
            "--nodes" => args.nodes = Some(number),
            _ => return None,
        }
    }

    Some(args)
}

fn processors() -> u64 {
    let count = thread::available_parallelism().map_or(1, NonZero::get);
    u64::try_from(count).unwrap_or(1)
}

fn run_balancer(args: &Args) -> ExitCode {
    let (mut moves, mut failed) = (0, 0);
    for seed in args.first..args.first + args.count {
        match check_balancer(seed) {
            Ok(count) => moves += count,
            Err(violation) => {
                println!("seed {seed}: {violation}");
                failed += 1;
            }
        }
    }

    println!("{} seeds, {failed} failed, {moves} moves", args.count);
    ExitCode::from(u8::from(failed > 0))
}

fn run_power_loss(args: &Args) -> ExitCode {
    let plan = PowerLoss {
        seed: args.first,
        operations: args.operations,
        images: args.images,
        threads: args.threads,
    };

    let progress = Progress::default();
    let outcome = thread::scope(|scope| {
        // Nothing is sent: dropping the sender signals the end of the run.
        let (running, ended) = channel::<()>();
        let progress = &progress;
        scope.spawn(move || print_progress(plan, progress, &ended));
        let outcome = power_loss(plan, progress);
        drop(running);
        outcome
    });

    match outcome {
        Ok(outcome) => {
            println!(
                "{} operations, {} changes of the disk, {} images recovered, {} batches read, {} bytes of bulk writes",
                args.operations,
                outcome.moments,
                outcome.images,
                outcome.batches,
                outcome.bulk_bytes
            );
            ExitCode::SUCCESS
        }
        Err(violation) => {
            println!("seed {}: {violation}", args.first);
            ExitCode::FAILURE
        }
    }
}

/// Prints progress periodically until the run ends.
fn print_progress(plan: PowerLoss, progress: &Progress, ended: &Receiver<()>) {
    let pause = Duration::from_secs(PROGRESS_SECONDS);
    let mut seconds = 0;
    while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
        seconds += PROGRESS_SECONDS;
        eprintln!(
            "{} of {} operations, {} images, {seconds} s",
            progress.operations(),
            plan.operations,
            progress.images(),
        );
    }
}

/// The cluster size, which cycles with the seed.
fn node_count(seed: u64, workload: Workload) -> u64 {
    match seed % 4 {
        remainder if workload == Workload::Production => 2 + remainder,
        remainder if workload == Workload::Balance => 4 + remainder % 2,
        0 => 5,
        1 => 1,
        _ => 3,
    }
}

fn run_all(args: &Args) -> ExitCode {
    let (mut failed, mut simulated_us, mut acknowledged, mut crashes) = (0, 0, 0, 0);
    let (mut restores, mut unwitnessed, mut remote_reads) = (0, 0, 0);
    let (mut flips, mut elections, mut given_up, mut partitions) = (0, 0, 0, 0);
    let (mut bulk_seeds, mut bulk_bytes, mut moves) = (0, 0, 0);
    let (mut cached, mut survivals, mut losses) = (0, 0, 0);
    let mut unprotected = 0;
    let mut run_seed = |plan: Plan| {
        if args.mode == Mode::Drills {
            let result = run_drill(plan.seed, plan.traced);
            unprotected += result.unprotected;
            return result.outcome;
        } else if args.mode == Mode::FollowerReads {
            return run_with_follower_reads(plan);
        } else if args.mode != Mode::WriteCaching {
            return run(plan);
        }
        let result = run_with_write_caching(plan);
        cached += result.cached;
        survivals += result.survivals;
        losses += result.losses;
        result.outcome
    };
    for seed in args.first..args.first + args.count {
        let nodes = args
            .nodes
            .unwrap_or_else(|| node_count(seed, args.workload));
        let traced = args.traced;
        let plan = Plan {
            seed,
            nodes,
            workload: args.workload,
            seconds_max: args.seconds_max,
            traced,
        };

        match catch_unwind(AssertUnwindSafe(|| run_seed(plan))) {
            Ok(outcome) => {
                simulated_us += outcome.simulated_us;
                acknowledged += outcome.acknowledged;
                crashes += outcome.crashes;
                restores += outcome.restores;
                unwitnessed += u64::from(outcome.has_unwitnessed_loss);
                partitions += outcome.partitions_given_up;
                flips += outcome.flips;
                moves += outcome.balancer_moves;
                elections += outcome.unclean_elections;
                given_up += outcome.batches_given_up;
                remote_reads += outcome.remote_reads;
                bulk_seeds += u64::from(outcome.bulk_bytes > 0);
                bulk_bytes += outcome.bulk_bytes;
                failed += u64::from(!report(plan, args.mode, &outcome));
            }
            Err(_) => {
                println!("seed {seed}: a machine's invariant is broken");
                println!("  replay: {}", replay_command(plan, args.mode));
                failed += 1;
            }
        }
    }

    println!(
        "{} seeds, {failed} failed, {} simulated seconds, {crashes} crashes, {acknowledged} batches acknowledged",
        args.count,
        simulated_us / 1_000_000,
    );
    println!("{bulk_bytes} bytes of bulk writes, in {bulk_seeds} seeds");
    if args.mode == Mode::WriteCaching {
        println!(
            "{cached} records were readable before their sync; {survivals} new leaders kept such records, and {losses} lacked some after a power loss of a majority"
        );
    }
    if args.mode == Mode::Drills {
        println!(
            "{restores} stale disks; {unprotected} batches met a condition for a loss (ADR 0047)"
        );
    }
    if args.workload == Workload::Balance {
        println!("{moves} moves of the balancer");
    }
    if matches!(args.workload, Workload::Production | Workload::Balance) {
        println!(
            "{restores} stale disks, {unwitnessed} seeds in which one without a witness has cost records, {remote_reads} fetches from the bucket"
        );
        println!(
            "{flips} flipped bits, {elections} unclean elections that gave up {given_up} acknowledged batches"
        );
        println!("{partitions} partitions lost their last copy");
    }
    if failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Prints the trace and any violation. Returns true if the seed passed.
fn report(plan: Plan, mode: Mode, outcome: &Outcome) -> bool {
    let Plan { seed, nodes, .. } = plan;
    print!("{}", outcome.trace.text());
    if outcome.has_unwitnessed_loss {
        println!(
            "seed {seed}, {nodes} nodes: a restore without a witness has cost records (ADR 0047)"
        );
    }
    let Some(violation) = &outcome.violation else {
        return true;
    };
    println!("seed {seed}: {violation}");
    println!("  replay: {}", replay_command(plan, mode));
    false
}

fn replay_command(plan: Plan, mode: Mode) -> String {
    let Plan {
        seed,
        nodes,
        workload,
        seconds_max,
        ..
    } = plan;
    if mode == Mode::Drills {
        return format!("cargo xtask sim --drills --seed {seed} --trace");
    }
    let seconds = match seconds_max {
        Plan::WITHOUT_END => String::new(),
        seconds => format!(" --seconds {seconds}"),
    };
    let kind = if mode == Mode::WriteCaching {
        "--write-caching".to_owned()
    } else if mode == Mode::FollowerReads {
        format!("--workload {workload} --follower-reads")
    } else {
        format!("--workload {workload}")
    };
    format!("cargo xtask sim --seed {seed} --nodes {nodes} {kind}{seconds} --trace")
}
