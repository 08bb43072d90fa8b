//! Runs the Nexmark queries on both engines, and compares output, CPU time and memory.

use std::fs;

use crate::broker::Broker;
use crate::digest::{Digest, hash};
use crate::flink::{Flink, JVM_OPTIONS};
use crate::job::{Input, Job, template};
use crate::process::Usage;
use crate::{Arguments, Result, events};

pub(crate) const QUERIES: [&str; 12] = [
    "q0", "q1", "q2", "q3", "q4", "q5", "q7", "q8", "q11", "q17", "q18", "q19",
];
const TOPIC: &str = "events";

/// Flink's figures, from the cache or from a JVM that starts on first use.
struct Reference<'a> {
    broker: &'a Broker,
    arguments: &'a Arguments,
    flink: Option<Flink<'a>>,
}

impl Reference<'_> {
    fn get(&mut self, query: &str, template: &str) -> Result<(Usage, Digest)> {
        let Some(directory) = &self.arguments.flink_cache else {
            return self.measure(template);
        };
        let sample: Vec<_> = events::backlog(1_000).collect();
        let pom = include_str!("../../flink/pom.xml");
        let conditions = hash((template, self.arguments.events, sample, JVM_OPTIONS, pom));
        let file = directory.join(format!("{query}-{conditions:016x}.json"));
        if !file.exists() {
            fs::create_dir_all(directory)?;
            fs::write(&file, serde_json::to_vec(&self.measure(template)?)?)?;
        }
        Ok(serde_json::from_slice(&fs::read(&file)?)
            .map_err(|cause| format!("cannot read {}: {cause}", file.display()))?)
    }

    fn measure(&mut self, template: &str) -> Result<(Usage, Digest)> {
        let flink = match &mut self.flink {
            Some(flink) => flink,
            none => none.insert(Flink::start(self.broker)?),
        };
        let job = Job::new(self.broker, template, Input::Bounded(TOPIC))?;
        Ok((flink.measure(template, &job)?, job.into_digest()?))
    }
}

/// Prints a Markdown table.
pub(crate) fn compare(broker: &Broker, arguments: &Arguments) -> Result {
    broker
        .writer(TOPIC)?
        .write(events::backlog(arguments.events))?;
    let mut reference = Reference {
        broker,
        arguments,
        flink: None,
    };
    println!(
        "| query | result rows | thousand events per CPU second | Flink | ratio | peak RSS, MiB | Flink | ratio |"
    );
    println!("|---|--:|--:|--:|--:|--:|--:|--:|");
    let (mut speed_product, mut memory_product, mut differences) = (1.0, 1.0, Vec::new());
    for query in &arguments.queries {
        let template = template(&["prelude", query])?;
        let (flink, expected) = reference.get(query, &template)?;
        let job = Job::new(broker, &template, Input::Bounded(TOPIC))?;
        let (flow, output) = (job.start("run")?.finish()?, job.into_digest()?);
        if output != expected || output.rows == 0 {
            differences.push(format!(
                "{query} gives {output:?}, and on Flink {expected:?}"
            ));
        }
        let rate = |usage: Usage| arguments.events as f64 / usage.cpu_seconds / 1e3;
        let (speed, memory) = (rate(flow) / rate(flink), flow.peak_mib / flink.peak_mib);
        println!(
            "| {query} | {} | {:.0} | {:.0} | {speed:.1} | {:.0} | {:.0} | {memory:.2} |",
            output.rows,
            rate(flow),
            rate(flink),
            flow.peak_mib,
            flink.peak_mib
        );
        speed_product *= speed;
        memory_product *= memory;
    }
    let mean = |product: f64| product.powf(1.0 / arguments.queries.len() as f64);
    println!(
        "| geometric mean | | | | {:.1} | | | {:.2} |",
        mean(speed_product),
        mean(memory_product)
    );
    if !differences.is_empty() {
        return Err(differences.join("\n").into());
    }
    println!("\nAll results equal Flink's.");
    Ok(())
}
