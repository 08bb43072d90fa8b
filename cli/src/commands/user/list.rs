//! `thalweg user list`.

use serde::Serialize;
use thalweg_credentials::sasl::Mechanism;
use thalweg_wire::messages::DescribeUserScramCredentialsRequest;

use crate::client::{check, check_text};
use crate::failure::Failure;
use crate::output::Row;
use crate::session::Session;

#[derive(Serialize)]
struct User {
    name: String,
    mechanisms: Vec<String>,
}

impl Row for User {
    const HEADS: &'static [&'static str] = &["NAME", "MECHANISMS"];

    fn cells(&self) -> Vec<String> {
        vec![self.name.clone(), self.mechanisms.join(",")]
    }
}

/// Runs the command.
pub(crate) async fn execute(session: &mut Session) -> Result<(), Failure> {
    let request = DescribeUserScramCredentialsRequest::default();
    let answer = session.client.ask(&request).await?;
    check(answer.error_code, "cannot list users")?;
    let mut users = Vec::new();
    for found in answer.results {
        let subject = format!("cannot describe '{}'", found.user);
        check_text(found.error_code, found.error_message.as_ref(), &subject)?;
        let kept = found.credential_infos.iter().map(|info| {
            let known = Mechanism::numbered(info.mechanism);
            let name = known.map_or("unknown", Mechanism::name);
            name.to_owned()
        });
        users.push(User {
            mechanisms: kept.collect(),
            name: found.user.into(),
        });
    }
    session.out.rows(&users)?;
    if users.is_empty() {
        session
            .out
            .notice("no SCRAM users found; create one with `thalweg user set NAME`");
    }
    Ok(())
}
