//! `thalweg smartmodule list` and `describe`.

use clap::Args;
use serde::Serialize;
use thalweg_model::Timestamp;
use thalweg_wire::messages::DescribeSmartModulesRequest;
use thalweg_wire::messages::describe_smart_modules_response::DescribedSmartModule;

use crate::client::check_text;
use crate::commands::answers::Failed;
use crate::failure::Failure;
use crate::output::Row;
use crate::session::Session;
use crate::time_text::show_time;

/// Arguments of `thalweg smartmodule describe`.
#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    /// Names of the modules
    #[arg(required = true)]
    names: Vec<String>,
}

#[derive(Serialize)]
struct Listed {
    name: String,
    kind: String,
    bytes: i32,
    stored: String,
    topics: Vec<String>,
    sha256: String,
}

impl Row for Listed {
    const HEADS: &'static [&'static str] = &["NAME", "KIND", "BYTES", "STORED", "USED BY"];

    fn cells(&self) -> Vec<String> {
        let topics = if self.topics.is_empty() {
            "-".to_owned()
        } else {
            self.topics.join(",")
        };
        vec![
            self.name.clone(),
            self.kind.clone(),
            self.bytes.to_string(),
            self.stored.clone(),
            topics,
        ]
    }
}

fn row(module: DescribedSmartModule) -> Listed {
    Listed {
        name: module.name.into(),
        kind: module.kind.into(),
        bytes: module.bytes,
        stored: show_time(Timestamp(module.stored_at_ms)),
        topics: module.topics.into_iter().map(String::from).collect(),
        sha256: module.hash.into(),
    }
}

/// Lists all modules.
pub(crate) async fn list(session: &mut Session) -> Result<(), Failure> {
    let answer = session
        .client
        .ask(&DescribeSmartModulesRequest::default())
        .await?;
    let rows: Vec<_> = answer.smart_modules.into_iter().map(row).collect();
    session.out.rows(&rows)?;
    if rows.is_empty() {
        session.out.notice(
            "no SmartModules found; upload one with `thalweg smartmodule create NAME --wasm-file FILE`",
        );
    }
    Ok(())
}

/// Shows all about some.
pub(crate) async fn describe(session: &mut Session, args: &DescribeArgs) -> Result<(), Failure> {
    let request = DescribeSmartModulesRequest {
        names: Some(args.names.iter().map(Into::into).collect()),
        ..DescribeSmartModulesRequest::default()
    };
    let answer = session.client.ask(&request).await?;
    let mut failed = Failed::default();
    for module in answer.smart_modules {
        let subject = format!("cannot describe '{}'", module.name);
        let error = check_text(module.error_code, module.error_message.as_ref(), &subject);
        if !failed.judge(error) {
            continue;
        }
        let shown = row(module);
        session.out.facts(&[
            ("name", shown.name),
            ("kind", shown.kind),
            ("bytes", shown.bytes.to_string()),
            ("sha-256", shown.sha256),
            ("stored", shown.stored),
            ("used by", shown.topics.join(", ")),
        ])?;
    }
    failed.outcome(|failure| session.out.failure(&failure))
}
