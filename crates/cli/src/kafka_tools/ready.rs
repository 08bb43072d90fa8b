//! `cub kafka-ready` of Confluent's images: waits until enough brokers are there.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::options::{Options, value};
use crate::client::{Client, Security, parse_bootstrap};
use crate::output::Output;
use crate::session::block_on;

const PAUSE: Duration = Duration::from_millis(500);

/// Runs the tool: `kafka-ready [-b HOST:PORT] BROKERS SECONDS`.
pub(super) fn run(out: &mut Output, words: &[String]) -> u8 {
    match wait(words) {
        Ok(()) => 0,
        Err(why) => {
            out.notice_lines(why);
            1
        }
    }
}

fn wait(words: &[String]) -> Result<(), String> {
    match words.first().map(String::as_str) {
        Some("kafka-ready") => {}
        // There is none, and nothing needs it.
        Some("zk-ready") => return Ok(()),
        other => {
            let what = other.unwrap_or("nothing");
            return Err(format!("unsupported command ({what}); use kafka-ready"));
        }
    }
    let known = [
        value("b"),
        value("bootstrap-servers"),
        value("c"),
        value("config"),
        value("z"),
        value("s"),
    ];
    let options = Options::parse(&known, &words[1..])?;
    let servers = options
        .first_of(&["b", "bootstrap-servers"])
        .and_then(|name| options.get(name));
    let servers = parse_bootstrap(servers.unwrap_or(crate::connect::DEFAULT_BOOTSTRAP))?;
    let number = |at: usize| {
        let word = options.words.get(at);
        let number = word.and_then(|word| word.parse::<u32>().ok());
        number.ok_or_else(|| "usage: kafka-ready -b HOST:PORT BROKERS SECONDS".to_owned())
    };
    let (wanted, seconds) = (number(0)?, number(1)?);
    let limit = Duration::from_secs(seconds.into());
    let mut found = Err("no broker was contacted".to_owned());
    let done = block_on(async {
        let begun = Instant::now();
        loop {
            let client = Client::new(servers.clone(), limit.max(PAUSE), Security::default());
            found = match client.metadata(Some(&[]), false).await {
                Ok(answer) if answer.brokers.len() >= wanted as usize => Ok(()),
                Ok(answer) => Err(format!(
                    "{} of {wanted} brokers are available",
                    answer.brokers.len()
                )),
                Err(error) => Err(error.to_string()),
            };
            if found.is_ok() || begun.elapsed() >= limit {
                return Ok(());
            }
            sleep(PAUSE).await;
        }
    });
    done.map_err(|failure| failure.to_string())?;
    found.map_err(|why| format!("not ready after {seconds} seconds: {why}"))
}
