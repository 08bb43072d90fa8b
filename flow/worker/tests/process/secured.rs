//! Workers and commands over TLS and SASL, with no more ACLs than the manual lists.

use crate::broker::Broker;
use crate::harness::{Process, Workspace, wait_until};
use crate::totals::{Totals, script};

const ACLS: [&str; 17] = [
    "worker read --topic events",
    "worker write --topic totals",
    "worker create,read,write,describe-configs --topic _flow-job-changelog",
    "worker write --transactional-id thalweg-flow-job",
    "worker read --group thalweg-flow-job",
    "worker read --topic _flow-jobs",
    "worker write --topic _flow-status",
    "worker read --group thalweg-flow.workers",
    "operator create,read,write --topic _flow-jobs",
    "operator create,read,write --topic _flow-status",
    "operator read --topic _flow-job-changelog",
    "operator delete --topic _flow-job-changelog",
    "operator write --transactional-id thalweg-flow-job",
    "operator delete --group thalweg-flow-job",
    "analyst read --topic _flow-job-changelog",
    "analyst read --topic totals",
    "analyst describe --topic events",
];

#[test]
fn the_documented_acls_suffice_over_tls_and_sasl() {
    let workspace = Workspace::new("");
    let certificate = workspace.certificate();
    workspace.write(
        "keystore.pem",
        ["key.pem", "cert.pem"]
            .map(|name| std::fs::read(workspace.path(name)).unwrap())
            .concat(),
    );
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let broker = Broker::start_with(&format!(
        r#"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT
        listener.name.sasl_plaintext.plain.sasl.jaas.config={module} user_worker="pw" user_operator="pw" user_analyst="pw";
        ssl.keystore.type=PEM
        ssl.keystore.location={}
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        super.users=User:ANONYMOUS"#,
        workspace.path("keystore.pem").display()
    ));
    for acl in ACLS {
        broker.admin(&format!("acl allow {acl}"));
    }
    for user in ["worker", "operator", "analyst"] {
        let properties = format!(
            r#"security.protocol=SASL_SSL
            ssl.truststore.location={certificate}
            sasl.mechanism=PLAIN
            sasl.jaas.config={module} username="{user}" password="pw";"#
        );
        workspace.write(user, properties);
    }
    let command = |user, arguments| {
        workspace.command(&format!(
            "{arguments} -b {} --command-config {user}",
            broker.sasl_address
        ))
    };
    let flow = |user, arguments| Process::spawn(&mut command(user, arguments));
    workspace.write(
        "job.sql",
        script(&broker).replace(&broker.address, &broker.sasl_address),
    );
    let mut totals = Totals::new(&broker, 20);

    flow("operator", "deploy job.sql").succeeds();
    let worker = Process::spawn(command("worker", "worker").env_remove("THALWEG_FLOW_POSTGRES"));
    totals.feed(&broker, 100);
    totals.verify(&broker);
    wait_until("the worker reports", || {
        flow("operator", "list").succeeds().contains("running")
    });
    flow("worker", "pause job").fails_with("AUTHORIZATION");
    flow("operator", "pause job").succeeds();
    workspace.wipe_state();
    flow("operator", "resume job").succeeds();
    totals.feed(&broker, 100);
    totals.verify(&broker);

    if cfg!(feature = "query") {
        assert!(
            worker
                .stderr()
                .contains("--postgres is off: on a secured cluster")
        );
        let query = |sql| Process::spawn(command("analyst", "sql -o json").args(["-e", sql]));
        assert_eq!(
            query("SELECT SUM(n) AS n FROM totals").succeeds(),
            "{\"n\":200}\n"
        );
        query("SELECT * FROM events").fails_with("AUTHORIZATION");
        assert_eq!(
            query("SELECT DISTINCT table_name FROM information_schema.columns").succeeds(),
            "{\"table_name\":\"totals\"}\n"
        );
    }
    flow("operator", "pause job").succeeds();
    worker.stops();
    broker.admin("acl deny worker write --topic _flow-status");
    let unlisted = flow("worker", "run job.sql");
    wait_until("the job is refused its status", || {
        unlisted
            .stderr()
            .contains("`list` and the console do not show it")
    });
    totals.feed(&broker, 100);
    totals.verify(&broker);
    unlisted.stops();
    flow("operator", "delete job --yes").succeeds();
}

#[cfg(feature = "query")]
#[test]
fn the_console_is_on_by_default_only_without_an_authorizer() {
    use thalweg_client::sql::Tunnel;
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        super.users=User:ANONYMOUS";
    let (open, secured) = (Broker::start(), Broker::start_with(authorizer));
    let workspace = Workspace::new("");
    let serve =
        |broker: &Broker, more| workspace.flow(&format!("serve -b {} {more}", broker.address));
    let unasked = serve(&secured, "");
    wait_until("the console is off", || {
        unasked.stderr().contains("requires --console on")
    });
    for (broker, more) in [(&open, ""), (&secured, "--console on")] {
        let _server = serve(broker, more);
        wait_until("the server responds", || {
            broker
                .runtime
                .block_on(Tunnel::connect(
                    broker.client.clone(),
                    &thalweg_client::Pool::default(),
                ))
                .is_ok()
        });
    }
}
