//! Authorizes the statements that change a cluster. Before each, the worker sends the ACLs that it
//! needs, and waits for the verdict.

use serde_json::json;
use thalweg_client::Pool;
use thalweg_client::sql::{Event, Statement, Verdict};
use thalweg_model::acl::{Operation, PatternType, ResourceType};

use super::pools::audited_name;
use crate::admin::{allows, image};
use crate::audit::Audited;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

/// The changes that the audit log records.
const AUDITED: [&str; 4] = ["DeployJob", "CreateTable", "AlterTable", "DropTable"];

/// What a worker's request for authorization starts with.
const REQUEST_START: &[u8] = br#"{"authorize":"#;

fn unknown_statement() -> ApiError {
    ApiError::new(502, "upgrade the brokers to run this statement here")
}

/// Fails unless the caller has all rights that the statement needs. `refusal` precedes the first
/// that is missing.
pub(super) fn require(caller: &Caller, statement: &Statement, refusal: &str) -> ApiResult<()> {
    for (operation, kind, name) in &statement.needs {
        let operation = Operation::numbered(*operation).ok_or_else(unknown_statement)?;
        let kind = ResourceType::numbered(*kind).ok_or_else(unknown_statement)?;
        require_right(caller, refusal, operation, (kind, name))?;
    }
    Ok(())
}

/// Fails unless the caller has a right. A topic's name that ends with `*` stands for all topics with
/// that prefix, also for those that do not exist yet.
fn require_right(
    caller: &Caller,
    refusal: &str,
    operation: Operation,
    (kind, name): (ResourceType, &str),
) -> ApiResult<()> {
    let is_allowed = |name: &str| {
        // An ACL that was written with a `*` at its end covers no topic, and must not count.
        let name = &match name
            .strip_suffix('*')
            .filter(|_| kind == ResourceType::Topic)
        {
            Some(prefix) => format!("{prefix}…"),
            None => name.to_owned(),
        };
        let is_covered = (operation, kind) == (Operation::Create, ResourceType::Topic)
            && (caller.guard.node).cluster_allows_creating(&caller.identity, name);
        is_covered || caller.is_authorized(operation, (kind, name))
    };
    let mut names = vec![name.to_owned()];
    if let Some(prefix) = name
        .strip_suffix('*')
        .filter(|_| kind == ResourceType::Topic)
    {
        names.extend(topics_with_own_acls(caller, prefix)?);
    }
    let Some(denied) = names.iter().find(|name| !is_allowed(name)) else {
        return Ok(());
    };
    let is_known = names.len() > 1 && allows(caller, Operation::Describe, denied);
    let shown = if is_known { denied.as_str() } else { name };
    let (right, kind) = (
        operation.name(),
        kind.name().to_lowercase().replace('_', " "),
    );
    Err(ApiError::new(
        403,
        format!("{refusal} {right} on {kind} '{shown}'"),
    ))
}

/// Returns a name for each ACL that covers some of the topics with a prefix. All other topics with
/// it get the same verdict as the prefix itself.
fn topics_with_own_acls(caller: &Caller, prefix: &str) -> ApiResult<Vec<String>> {
    let image = image(caller)?;
    let acls = image.acls().iter().map(|(_, acl)| acl);
    // No pattern matches the topics of workers.
    let narrower = acls.filter(|acl| {
        acl.resource == ResourceType::Topic
            && acl.name.starts_with(prefix)
            && Pool::of_topic(&acl.name).is_none()
    });
    let names = narrower.map(|acl| match acl.pattern {
        PatternType::Literal => acl.name.to_string(),
        PatternType::Prefixed => format!("{}*", &*acl.name),
    });
    Ok(names.collect())
}

/// Follows the lines of one response.
pub(super) struct Authorizer<'a> {
    caller: &'a Caller,
    pool: &'a Pool,
    /// The action and the name of the change whose outcome is not audited yet.
    in_flight: Option<(&'static str, String)>,
}

impl<'a> Authorizer<'a> {
    pub(super) fn new(caller: &'a Caller, pool: &'a Pool) -> Self {
        Self {
            caller,
            pool,
            in_flight: None,
        }
    }

    /// Returns the verdict if the line is a request for authorization. Other lines are for the
    /// client.
    pub(super) fn on_line(&mut self, line: &[u8]) -> Option<Vec<u8>> {
        if line.starts_with(br#"{"completed":"#) {
            self.audit(Some(200));
        } else if line.starts_with(br#"{"error":"#) {
            self.audit(Some(422));
        } else if line.starts_with(REQUEST_START) {
            let verdict = match self.authorize(line) {
                Ok(()) => Verdict::Allowed,
                Err(error) => {
                    self.audit(Some(403));
                    Verdict::Denied(error.message)
                }
            };
            return Some(json!(verdict).to_string().into_bytes());
        }
        None
    }

    fn authorize(&mut self, line: &[u8]) -> ApiResult<()> {
        let Ok(Event::Authorize(statement)) = serde_json::from_slice(line) else {
            return Err(unknown_statement());
        };
        let action = AUDITED.into_iter().find(|known| *known == statement.action);
        self.in_flight = action.map(|action| (action, audited_name(self.pool, &statement.name)));
        require(
            self.caller,
            &statement,
            "cannot run this statement: that needs",
        )
    }

    fn audit(&mut self, status: Option<u16>) {
        if let Some((action, name)) = self.in_flight.take() {
            let event = Audited::JobControl(action, name, status);
            self.caller.guard.node.audit(&self.caller.identity, event);
        }
    }
}

impl Drop for Authorizer<'_> {
    fn drop(&mut self) {
        self.audit(None);
    }
}
