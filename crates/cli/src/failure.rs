//! The error type of commands: a message, its reasons and a suggested fix.

use std::fmt;
use std::io;

use thalweg_model::ErrorCode;

use crate::client::{Address, ClientError, DEFAULT_PORT};
use crate::output::escape_controls;
use crate::source::InputError;

/// The failure of a command, as shown to the user.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    message: String,
    /// One line for each reason.
    reasons: Vec<String>,
    fix: Option<String>,
    /// The work that was completed despite the failure.
    done: Option<String>,
    /// The output pipe was closed, so there is nothing to report.
    output_closed: bool,
}

impl Failure {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            reasons: Vec::new(),
            fix: None,
            done: None,
            output_closed: false,
        }
    }

    /// Adds a reason.
    pub(crate) fn why(mut self, reason: impl Into<String>) -> Self {
        self.reasons.push(reason.into());
        self
    }

    /// Adds a suggested fix.
    pub(crate) fn fix(mut self, fix: impl Into<String>) -> Self {
        self.fix = Some(fix.into());
        self
    }

    /// Describes the work that was completed despite the failure.
    pub(crate) fn partly_done(mut self, done: impl Into<String>) -> Self {
        self.done = Some(done.into());
        self
    }

    /// Whether the command ended because its output pipe was closed, as in `thalweg … | head -1`.
    pub(crate) fn is_output_closed(&self) -> bool {
        self.output_closed
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "error: {}", escape_controls(&self.message))?;
        for reason in &self.reasons {
            writeln!(f, "  why: {}", escape_controls(reason))?;
        }
        for (label, text) in [("done", &self.done), ("try", &self.fix)] {
            if let Some(text) = text {
                writeln!(f, "  {label}: {}", escape_controls(text))?;
            }
        }
        Ok(())
    }
}

impl From<io::Error> for Failure {
    /// Output is the only thing that commands write to.
    fn from(cause: io::Error) -> Self {
        let output_closed = cause.kind() == io::ErrorKind::BrokenPipe;
        Self {
            output_closed,
            ..Self::new("cannot write the output").why(cause.to_string())
        }
    }
}

impl From<InputError> for Failure {
    fn from(error: InputError) -> Self {
        Self {
            fix: error.fix,
            ..Self::new(error.why)
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let message = error.to_string();
        match error {
            ClientError::Connect { ref address, .. } if error.is_waiting_node() => {
                Self::new(format!("the broker at {address} does not serve clients yet"))
                    .why("it is waiting for other nodes")
                    .fix("run `thalweg cluster health`, which says how to end the wait")
            }
            ClientError::Connect { address, cause, .. } => unreachable_broker(&address, &cause),
            ClientError::Disconnected { .. } => Self::new(message)
                .why("the broker stopped, or the listener requires TLS or SASL, or it is not a Kafka listener")
                .fix("check security.protocol, and run `thalweg cluster health`"),
            ClientError::Refused { .. } => Self::new(message)
                .fix("check security.protocol and the ssl.* and sasl.* client properties"),
            ClientError::Token(_) => {
                Self::new(message).fix("check the sasl.oauthbearer.* client properties")
            }
            ClientError::Timeout { .. } => Self::new(message)
                .why("the broker is overloaded, or the port is not a Kafka listener")
                .fix("increase --timeout"),
            ClientError::Unsupported { .. } => Self::new(message)
                .why("the broker is older or newer than this command, or lacks the feature")
                .fix("use a version of thalweg that matches the broker"),
            ClientError::Decode { .. } => {
                Self::new(message).why("the port may not be a Kafka listener")
            }
            ClientError::Encode(_) => Self::new(message),
            ClientError::NoLeader { .. } => Self::new(message)
                .why("its replicas are offline, or a leader election is in progress")
                .fix("check the cluster with `thalweg cluster health`"),
            ClientError::Kafka { code, subject, .. } => with_advice(Self::new(message), code, &subject),
        }
    }
}

fn unreachable_broker(address: &Address, cause: &io::Error) -> Failure {
    use io::ErrorKind::{
        ConnectionRefused, ConnectionReset, InvalidData, UnexpectedEof, Unsupported,
    };

    let failure = Failure::new(format!("cannot reach a broker at {address}"));
    let (kind, reason) = (cause.kind(), cause.to_string());
    if kind == ConnectionRefused {
        failure.why("connection refused").fix(format!(
            "start a broker with `{}`, or name another with -b HOST:PORT or THALWEG_BOOTSTRAP",
            start_command(address)
        ))
    } else if kind == Unsupported && reason.contains("TLS") {
        failure.why(reason).fix(
            "pass --command-config FILE with security.protocol=SSL or SASL_SSL, and with ssl.truststore.location for a private CA",
        )
    } else if kind == Unsupported {
        failure.why(reason).fix(format!(
            "name the broker's Kafka port, which is {DEFAULT_PORT} by default; the console and the schema registry use HTTP"
        ))
    } else if matches!(kind, UnexpectedEof | ConnectionReset | InvalidData)
        || reason.contains("TLS")
    {
        // Before a connection is open, only a TLS handshake exchanges bytes.
        failure
            .why(format!("the TLS handshake failed: {reason}"))
            .fix("check the ssl.* client properties; if the listener does not use TLS, change security.protocol")
    } else {
        failure
            .why(reason)
            .fix("check the address in -b HOST:PORT, THALWEG_BOOTSTRAP or the profile, and the broker's advertised.listeners")
    }
}

/// The command that starts a broker where one was expected.
fn start_command(address: &Address) -> String {
    let port = address.port;
    if port == DEFAULT_PORT {
        "thalweg start".to_owned()
    } else {
        format!("thalweg start --override listeners=PLAINTEXT://:{port}")
    }
}

/// Reasons and fixes for the most common error codes.
const ADVICE: &[(ErrorCode, &str, &str)] = &[
    (
        ErrorCode::TopicAlreadyExists,
        "the topic already exists",
        "choose another name, or pass --if-not-exists",
    ),
    (
        ErrorCode::UnknownTopicOrPartition,
        "the topic or partition does not exist",
        "list the topics with `thalweg topic list`, or create it with `thalweg topic create NAME`",
    ),
    (
        ErrorCode::BrokerNotAvailable,
        "no live broker has this ID",
        "list the brokers with `thalweg cluster brokers`",
    ),
    (
        ErrorCode::InvalidTopicException,
        "the topic is read-only (a view, a mirror, an edge's or an internal topic)",
        "choose another topic",
    ),
    (
        ErrorCode::InvalidReplicationFactor,
        "the replication factor exceeds the number of available brokers",
        "lower --replicas, or omit it",
    ),
    (
        ErrorCode::InvalidPartitions,
        "the number of partitions can only be increased",
        "request more partitions than the topic has",
    ),
    (
        ErrorCode::InvalidConfig,
        "the broker rejected a config",
        "correct the config; docs/reference/configuration.md lists the names and their values",
    ),
    (
        ErrorCode::MessageTooLarge,
        "a batch is larger than the topic's max.message.bytes",
        "raise it with `thalweg topic alter NAME --set max.message.bytes=10MiB`, or compress with --compression zstd",
    ),
    (
        ErrorCode::NotEnoughReplicas,
        "the partition has fewer in-sync replicas than min.insync.replicas",
        "check the cluster with `thalweg cluster health`, or pass --acks 1",
    ),
    (
        ErrorCode::NonEmptyGroup,
        "the group has members",
        "stop its consumers first; `thalweg group describe NAME --members` names them",
    ),
    (
        ErrorCode::UnknownMemberId,
        "only members can commit offsets while the group is active",
        "stop its consumers first; `thalweg group list` shows which groups are in use",
    ),
    (
        ErrorCode::GroupIdNotFound,
        "the group does not exist",
        "list the groups with `thalweg group list`",
    ),
    (
        ErrorCode::InvalidGroupId,
        "the group ID is invalid",
        "choose another name",
    ),
    (
        ErrorCode::CoordinatorNotAvailable,
        "the broker is starting, or cannot create __consumer_offsets or __transaction_state",
        "retry shortly, or check the broker's log",
    ),
    (
        ErrorCode::OffsetOutOfRange,
        "the offset is outside the partition's log",
        "show the start and end offsets with `thalweg topic describe NAME`",
    ),
    (
        ErrorCode::TopicAuthorizationFailed,
        "the principal is not authorized for this operation on the topic",
        "ask an administrator for an ACL that allows it",
    ),
    (
        ErrorCode::GroupAuthorizationFailed,
        "the principal is not authorized for this operation on the group",
        "ask an administrator for an ACL that allows it",
    ),
    (
        ErrorCode::ClusterAuthorizationFailed,
        "the principal is not authorized for this operation on the cluster",
        "ask an administrator for an ACL that allows it",
    ),
    (
        ErrorCode::TransactionalIdAuthorizationFailed,
        "the principal is not authorized for this operation on the transactional ID",
        "ask an administrator for an ACL that allows it",
    ),
    (
        ErrorCode::IllegalSaslState,
        "the listener does not use SASL",
        "check the port and security.protocol",
    ),
    (
        ErrorCode::UnsupportedSaslMechanism,
        "the listener does not enable this SASL mechanism",
        "set sasl.mechanism to one of the broker's sasl.enabled.mechanisms",
    ),
    (
        ErrorCode::TransactionalIdNotFound,
        "the transactional ID does not exist or has expired",
        "list the IDs with `thalweg transaction list`",
    ),
    (
        ErrorCode::PolicyViolation,
        "the request violates a broker policy",
        "contact the cluster's administrator",
    ),
];

/// Adds the reason and the fix for `code`. `NAME` in a fix is replaced with the last quoted name in
/// `subject`.
fn with_advice(failure: Failure, code: ErrorCode, subject: &str) -> Failure {
    let Some((_, reason, fix)) = ADVICE.iter().find(|(known, _, _)| *known == code) else {
        return failure;
    };
    let name = subject.rsplit('\'').nth(1).unwrap_or("NAME");
    let is_about_name = subject.starts_with("cannot create topic")
        || thalweg_model::check_topic_name(name).is_err();
    if code == ErrorCode::InvalidTopicException && is_about_name {
        return failure.fix("choose another name, of 1 to 249 letters, digits, '.', '_' and '-'");
    }
    failure.why(*reason).fix(fix.replace("NAME", name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    use crate::args::Cli;
    use crate::client::check;

    #[test]
    fn refused_connection_suggests_starting_a_broker() {
        let error = ClientError::Connect {
            address: Address {
                host: "localhost".to_owned(),
                port: 9092,
            },
            cause: io::Error::from(io::ErrorKind::ConnectionRefused),
            known: false,
        };
        let text = Failure::from(error).to_string();
        assert_eq!(
            text,
            "error: cannot reach a broker at localhost:9092\n  \
             why: connection refused\n  \
             try: start a broker with `thalweg start`, or name another with -b HOST:PORT or THALWEG_BOOTSTRAP\n"
        );
    }

    #[test]
    fn known_codes_come_with_advice() {
        let error = check(ErrorCode::NonEmptyGroup.code(), "group 'g'").unwrap_err();
        let text = Failure::from(error).to_string();
        assert!(
            text.starts_with("error: group 'g': NON_EMPTY_GROUP\n  why: "),
            "{text}"
        );
        assert!(
            text.contains("`thalweg group describe g --members`"),
            "{text}"
        );
    }

    /// The commands that this crate's messages suggest, with their placeholders filled in.
    fn recommended() -> Vec<String> {
        let mut sources = vec![std::path::PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("src")];
        let mut commands = Vec::new();
        while let Some(path) = sources.pop() {
            if path.is_dir() {
                let inside = std::fs::read_dir(&path).unwrap();
                sources.extend(inside.map(|entry| entry.unwrap().path()));
                continue;
            }
            // That file generates documentation, not messages.
            if path.ends_with("page.rs") {
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap();
            let text = text.split("#[cfg(test)]").next().unwrap_or_default();
            let lines = text.lines().map(str::trim);
            let code: Vec<&str> = lines.filter(|line| !line.starts_with("//")).collect();
            let code = code.join(" ").replace("\\ ", "");
            let quoted = code.split('`').skip(1).step_by(2);
            commands.extend(
                quoted
                    .filter(|text| text.starts_with("thalweg "))
                    .map(fill_placeholders),
            );
        }
        commands
    }

    fn fill_placeholders(command: &str) -> String {
        let mut filled = String::new();
        let mut rest = command;
        while let Some((before, after)) = rest.split_once('{') {
            filled += before;
            filled += "1";
            rest = after.split_once('}').unwrap().1;
        }
        filled + rest
    }

    #[test]
    fn recommended_commands_parse() {
        let commands = recommended();
        assert!(commands.len() > 10, "{commands:?}");
        for command in commands {
            let parsed = Cli::try_parse_from(command.split_whitespace());
            assert!(parsed.and_then(Cli::validate).is_ok(), "{command}");
        }
    }

    #[test]
    fn broken_pipe_counts_as_closed_output() {
        let closed = Failure::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert!(closed.is_output_closed());
        let full = Failure::from(io::Error::from(io::ErrorKind::StorageFull));
        assert!(!full.is_output_closed());
    }
}
