//! The time from a record to its committed result.
//!
//! An event's time is when it is due to be sent, so a delay of the producer counts too.

use std::time::{Duration, Instant};

use flow_model::time::parse_timestamp;

use crate::broker::{Broker, Writer};
use crate::job::{Input, Job};
use crate::nexmark::Suite;
use crate::{Arguments, Result, events, figures, simplified_events};

/// Without and with state. Both write one record for each bid, which ends with the bid's time.
const QUERIES: [&str; 2] = ["q0", "q18"];
const SECONDS: u64 = 20;
const LINGER: Duration = Duration::from_millis(5);
/// Their results show that the job is running.
const FIRST_EVENTS: u64 = 50;

pub(crate) fn measure(broker: Broker, arguments: &Arguments) -> Result {
    broker
        .writer("backlog")?
        .write(Suite::Simplified.events(arguments.events()))?;
    let mut runs = Vec::new();
    for query in QUERIES {
        let template = Suite::Simplified.template(query)?;
        let job = Job::new(&broker, &template, Input::Bounded("backlog"))?;
        let full_load = arguments.events() as f64 / job.start("run")?.finish()?.cpu_seconds;
        runs.push((query, template, (full_load / 10.0) as u64));
    }
    // Writing back or deleting those topics would stall the broker's disk during the measurement.
    drop(broker);
    for (query, template, rate) in runs {
        let broker = &Broker::start(arguments)?;
        let writer = broker.writer(query)?;
        let job = Job::new(broker, &template, Input::Unbounded(query))?;
        let process = job.start("run")?;
        let mut delays =
            delays_ms(broker, writer, &job.name, rate).or_else(|cause| process.fail(cause))?;
        delays.sort_unstable();
        let [p50, p99, max] =
            [50, 99, 100].map(|percent| delays[(delays.len() - 1) * percent / 100] as f64);
        figures::of_worker(
            query,
            &[
                ("input_events_per_second", rate as f64),
                ("latency_p50", p50),
                ("latency_p99", p99),
                ("latency_max", max),
            ],
        );
    }
    Ok(())
}

fn delays_ms(broker: &Broker, mut writer: Writer<'_>, output: &str, rate: u64) -> Result<Vec<i64>> {
    let bids = |numbers: std::ops::Range<u64>| {
        numbers.filter(|number| events::is_bid(*number)).count() as u64
    };
    let event = |number| simplified_events::event(number, rate);
    let mut reader = broker.reader(output);
    writer.write((0..FIRST_EVENTS).map(event))?;
    reader.take(bids(0..FIRST_EVENTS), |_| ())?;

    let (mut sent, total) = (FIRST_EVENTS, rate * SECONDS);
    let (expected, started) = (bids(sent..total), Instant::now());
    std::thread::scope(|scope| {
        let producer = scope.spawn(move || -> Result {
            while sent < total {
                std::thread::sleep(LINGER);
                let due =
                    ((started.elapsed().as_secs_f64() * rate as f64) as u64).clamp(sent, total);
                writer.write((sent..due).map(event))?;
                sent = due;
            }
            Ok(())
        });
        let mut delays = Vec::new();
        let read = reader.take(expected, |value| {
            let now_ms = events::START_MS + started.elapsed().as_millis() as i64;
            let text = value.rsplit(|byte| *byte == b'"').nth(1);
            delays.extend(text.and_then(|text| Some(now_ms - parse_timestamp(text, b' ')?.millis)));
        });
        producer.join().map_err(|_| "the producer panicked")??;
        read?;
        if delays.len() as u64 != expected {
            return Err(format!("{} results for {expected} bids", delays.len()).into());
        }
        Ok(delays)
    })
}
