//! Nodes whose only listener for clients needs a login, with settings as Kafka's users write them.

use crate::certificates::{borrowed, file, presenting};
use crate::commands::{CommandOutput, run};
use crate::harness::Broker;
use crate::trio::TestCluster;

pub(super) const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The credentials for traffic between brokers.
pub(super) const INTER_BROKER: &str = "sasl.mechanism.inter.broker.protocol=PLAIN";

/// The listener is called PLAINTEXT whatever its protocol is, because the harness names it so.
pub(super) fn settings(protocol: &str) -> Vec<String> {
    let mut settings = vec![
        format!("listener.security.protocol.map=PLAINTEXT:{protocol},CONTROLLER:PLAINTEXT"),
        "inter.broker.listener.name=PLAINTEXT".to_owned(),
    ];
    if protocol.starts_with("SASL") {
        settings.extend([
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512".to_owned(),
            "listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
             required username=\"admin\" password=\"pw\" user_admin=\"pw\";"
                .to_owned(),
        ]);
    } else {
        settings.push("ssl.client.auth=required".to_owned());
    }
    if protocol.ends_with("SSL") {
        settings.extend(presenting("server"));
    }
    settings
}

/// Nodes with these roles that do not run yet.
pub(super) fn cluster(roles: &[&str], protocol: &str, more: &[&str]) -> TestCluster {
    let mut cluster =
        TestCluster::with_roles(roles, "controller.quorum.voters", |id| format!("{id}@"));
    for (_, _, own) in &mut cluster.settings {
        own.extend(settings(protocol));
        own.extend(more.iter().map(|it| (*it).to_owned()));
    }
    cluster
}

/// The options of the command line for a user whose password is `pw`.
pub(super) fn login(protocol: &str, user: &str) -> Vec<String> {
    let mechanism = if user == "admin" {
        "PLAIN"
    } else {
        "SCRAM-SHA-512"
    };
    let mut settings = vec![format!("security.protocol={protocol}")];
    if protocol.starts_with("SASL") {
        settings.extend([
            format!("sasl.mechanism={mechanism}"),
            format!("sasl.username={user}"),
            "sasl.password=pw".to_owned(),
        ]);
    }
    match protocol {
        "SSL" => settings.extend(presenting("server")),
        "SASL_SSL" => settings.push(format!("ssl.ca.location={}", file("ca.pem").display())),
        _ => {}
    }
    settings.iter().map(|it| format!("-X{it}")).collect()
}

/// Runs a space-separated command line as a user.
pub(super) fn run_as(node: &Broker, login: &[String], line: &str, input: &str) -> CommandOutput {
    let args = Vec::from_iter(line.split(' ').chain(borrowed(login)));
    run(node, &args, input.as_bytes())
}

/// As [`run_as`], for a command that must succeed.
pub(super) fn ok_as(node: &Broker, login: &[String], line: &str, input: &str) -> String {
    let output = run_as(node, login, line, input);
    assert_eq!(output.code, Some(0), "{line}: {}", output.stderr);
    output.stdout
}

/// The address of a node's controller listener.
pub(super) fn controller_address(cluster: &TestCluster, node: usize) -> String {
    let mut settings = cluster.settings[node].2.iter();
    let listeners = settings.find(|it| it.starts_with("listeners=")).unwrap();
    listeners.split_once("CONTROLLER://").unwrap().1.to_owned()
}
