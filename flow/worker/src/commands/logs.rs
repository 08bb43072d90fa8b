//! `logs`: what the operators of a deployed job have printed.

use flow_state::names::status_topic;
use flow_state::{Result, clock};

use super::{deploy, print};
use crate::fleet::registry::{Registry, Report};

pub(super) async fn logs(registry: &Registry, name: &str, follow: bool) -> Result<()> {
    let jobs = registry.jobs_if_allowed().await?;
    let mut reports = registry.read(status_topic()).await?;
    if !jobs
        .as_ref()
        .unwrap_or(&reports)
        .keys()
        .any(|it| it == name)
    {
        return Err(deploy::not_deployed(name));
    }
    let (mut shown, mut error) = (i64::MIN, None);
    loop {
        if let Some(report) = reports.get::<Report>(name)? {
            for line in report.log {
                if line.micros > shown {
                    shown = line.micros;
                    print(format_args!(
                        "{} {}",
                        clock::format_ms(shown / 1000),
                        line.text
                    ))?;
                }
            }
            if let Some(cause) = report
                .status
                .error
                .as_ref()
                .filter(|it| error.as_ref() != Some(*it))
            {
                print(format_args!("error: {cause}"))?;
            }
            error = report.status.error;
        }
        if !follow {
            return Ok(());
        }
        reports.advance().await?;
    }
}
