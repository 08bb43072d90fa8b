//! A source with TLS, SASL and ACLs; and the schema registry.

use super::{await_cause, await_drained, cli_error, produce, records, status};
use crate::authorization::AUTHORIZER;
use crate::commands::{cli, run};
use crate::harness::{Broker, eventually};
use crate::secure::{self, store};

#[test]
fn acls_and_quotas_follow_and_missing_rights_stop_one_topic() {
    let [source_data, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let rights = [AUTHORIZER, "super.users=User:ANONYMOUS"];
    let keystore = format!("ssl.keystore.location={}", store("new.p12").display());
    let settings = [
        &keystore,
        "ssl.keystore.password=secret",
        "sasl.enabled.mechanisms=PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required user_link=\"hunter2\";",
    ];
    let (source, address) = secure::start(
        source_data.path(),
        "SASL_SSL",
        &[&settings[..], &rights].concat(),
    );
    let files = tempfile::tempdir().unwrap();
    let sources = format!("thalweg.link.sources.dir={}", files.path().display());
    let mut mirror = Broker::start_with(
        data.path(),
        &[&rights[..], &[&sources, "thalweg.audit.enable=true"]].concat(),
    );
    for topic in ["open", "closed"] {
        produce(&source, topic, "a=0\n");
    }
    for line in [
        "acl allow link describe describe-configs --topic *",
        "acl allow link describe describe-configs --cluster",
        "acl allow link read --topic open",
        "acl allow alice read --topic open",
        "quota set --user alice producer_byte_rate=4242 consumer_byte_rate=4343",
    ] {
        cli(&source, line);
    }
    cli(&mirror, "acl allow local read --topic open");
    cli(&mirror, "quota set --user local producer_byte_rate=4444");
    let (file, ca) = (data.path().join("source.properties"), store("node.pem"));
    let properties = format!(
        "bootstrap.servers={address}\nsecurity.protocol=SASL_SSL\nssl.ca.location={}\nsasl.mechanism=PLAIN\nsasl.username=link\nsasl.password=hunter2\n",
        ca.display()
    );
    std::fs::write(&file, &properties).unwrap();
    let plan = run(
        &mirror,
        &["link", "plan", "--source-config", file.to_str().unwrap()],
        b"",
    );
    assert!(
        plan.stdout.contains("closed\tblocks") && plan.stdout.contains("open\tworks"),
        "{}{}",
        plan.stdout,
        plan.stderr
    );
    let create = format!("link create l --source-config {}", file.display());
    let error = cli_error(&mirror, &create);
    assert!(
        error.contains("--source-on-nodes") && error.contains("--store-credentials"),
        "{error}"
    );
    cli(&mirror, &format!("{create} --store-credentials"));
    await_drained(&mirror, "open");
    await_cause(&mirror, "closed", "stopped", "lacks READ");
    assert!(
        cli(&mirror, "acl list").contains("alice") && cli(&mirror, "quota list").contains("4242")
    );
    let shown = status(&mirror).to_string() + &mirror.log();
    assert!(
        shown.contains("SASL_SSL") && !shown.contains("hunter2") && !shown.contains("CERTIFICATE"),
        "{shown}"
    );

    cli(&source, "acl allow link read --topic closed");
    cli(&source, "acl deny * write --topic open");
    cli(&source, "acl remove --user alice --yes");
    cli(
        &source,
        "quota delete --user alice producer_byte_rate --yes",
    );

    // The node resolves placeholders, but only in its own file.
    let secrets = file.display();
    let properties = properties.replace("hunter2", &format!("${{file:{secrets}:sasl.password}}"));
    assert!(cli_error(&mirror, "link alter l --source-on-nodes").contains("l.properties"));
    let own = files.path().join("l.properties");
    std::fs::write(&own, &properties).unwrap();
    assert!(
        cli_error(&mirror, "link alter l --source-on-nodes").contains("does not list its provider")
    );
    std::fs::write(&own, properties + "config.providers=file\n").unwrap();
    let sent = format!("link alter l --source-config {}", own.display());
    assert!(cli_error(&mirror, &sent).contains("do not resolve config providers"));
    cli(&mirror, "link alter l --source-on-nodes");
    assert_eq!(
        status(&mirror)["settings"].to_string(),
        r#"{"source.on.nodes":"true"}"#
    );
    await_drained(&mirror, "closed");
    assert_eq!(records(&mirror, "closed"), ["0@0:a=0"]);
    assert!(eventually(|| !cli(&mirror, "acl list").contains("alice")));
    let acls = cli(&mirror, "acl list");
    assert!(
        acls.contains("local") && !acls.to_lowercase().contains("deny"),
        "{acls}"
    );
    assert!(eventually(|| !cli(&mirror, "quota list").contains("4242")));
    let quotas = cli(&mirror, "quota list");
    assert!(
        quotas.contains("4343") && quotas.contains("4444"),
        "{quotas}"
    );

    let audit = || cli(&mirror, "consume __thalweg_audit --from-beginning");
    assert!(eventually(
        || audit().contains(&format!("\"bootstrap.servers\":\"{address}\""))
    ));
    assert!(!audit().contains("hunter2"));
    assert!(mirror.terminate().success());
    let log = data.path().join("__cluster_metadata-0");
    let dump = cli(&mirror, &format!("debug log --records {}", log.display()));
    assert!(
        dump.contains("sasl.password") && !dump.contains("hunter2"),
        "{dump}"
    );
}

#[test]
fn acls_of_promoted_topics_and_local_duplicates_are_kept() {
    let data = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let rights = [
        AUTHORIZER,
        "super.users=User:ANONYMOUS",
        "offsets.topic.num.partitions=1",
    ];
    let [source, mirror] = [0, 1].map(|at| Broker::start_with(data[at].path(), &rights));
    for topic in ["first", "second"] {
        produce(&source, topic, "a=0\n");
        cli(
            &source,
            &format!("acl allow of-{topic} read --topic {topic}"),
        );
    }
    let repeated = "acl deny repeated read --topic second";
    for line in [
        repeated,
        "acl deny of-all read --topic *",
        "acl deny of-fi read --topic fi --prefix",
        "acl deny of-se read --topic se --prefix",
    ] {
        cli(&source, line);
    }
    super::create(&mirror, &source, "");
    await_drained(&mirror, "first");
    cli(&mirror, repeated);
    cli(&mirror, "link promote l --topic first --wait");

    cli(&source, "acl deny added read --topic first");
    let kept = ["of-all", "of-fi", "of-first", "repeated"];
    for user in kept.into_iter().chain(["of-se", "of-second"]) {
        cli(&source, &format!("acl remove --user {user} --yes"));
    }
    super::refresh_link(&mirror);
    let acls = || cli(&mirror, "acl list");
    assert!(eventually(|| !acls().contains("of-second")));
    let acls = acls();
    let users = acls
        .lines()
        .filter_map(|line| line.strip_prefix("User:")?.split('\t').next());
    let mut users: Vec<_> = users.collect();
    users.sort_unstable();
    assert_eq!(users, [&["added"][..], &kept].concat());
}

#[cfg(feature = "http-api")]
#[test]
fn the_registry_is_read_only_until_its_topic_is_promoted() {
    use crate::commands::single_node;
    use crate::http::{get, send};

    let ((source, _source_data), (mirror, _data)) = (single_node(), single_node());
    let register = |broker, kind: &str| {
        let schema = format!(r#"{{"schema": "\"{kind}\""}}"#);
        send(
            broker,
            &format!("POST /subjects/{kind}/versions"),
            &schema,
            &[],
        )
    };
    assert_eq!(register(&source, "int").ok()["id"], 1);
    super::create(&mirror, &source, "");
    await_drained(&mirror, "_schemas");
    assert_eq!(get(&mirror, "/schemas/ids/1").ok()["schema"], "\"int\"");
    register(&mirror, "long").assert(422, "read-only until link 'l' promotes");
    assert_eq!(register(&source, "long").ok()["id"], 2);
    cli(&mirror, "link promote l --wait");
    assert_eq!(register(&mirror, "string").ok()["id"], 3);
}

#[test]
fn a_protected_source_is_not_mirrored_into_an_open_cluster() {
    let data = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let source = Broker::start_with(data[0].path(), &[AUTHORIZER, "super.users=User:ANONYMOUS"]);
    let mirror = Broker::start(data[1].path());
    produce(&source, "t", "a=0\n");
    cli(&source, "acl allow alice read --topic t");
    let error = cli_error(
        &mirror,
        &format!("link create l --source 127.0.0.1:{}", source.port),
    );
    assert!(error.contains("--copy-acls false"), "{error}");
    assert_eq!(cli(&mirror, "topic list"), "");

    super::create(&mirror, &source, "--copy-acls false");
    await_drained(&mirror, "t");
    cli(&mirror, "link alter l --copy-acls true");
    let notices = || status(&mirror)["notices"].to_string();
    assert!(eventually(|| notices().contains("no new topic is mirrored")));
    produce(&source, "new", "a=0\n");
    assert!(cli_error(&mirror, "link promote l").contains("'new' is not mirrored"));
}

#[test]
fn a_promoted_topic_masks_as_its_source_did() {
    let data = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [source, mirror] = [0, 1].map(|at| Broker::start(data[at].path()));
    for broker in [&source, &mirror] {
        crate::module_cache::share(broker, &["filter.wasm.gz"]);
    }
    let mask = "produce.transforms=mask-json(field:card)";
    cli(&source, "topic create refused");
    cli(
        &source,
        &format!(
            "topic create early -c {mask} -c produce.errors.deadletterqueue.topic.name=refused"
        ),
    );
    for topic in ["late", "module"] {
        cli(&source, &format!("topic create {topic}"));
    }
    produce(&source, "early", "a={\"card\":\"4111\"}\n");
    super::create(&mirror, &source, "");
    for topic in ["early", "late", "module", "refused"] {
        await_drained(&mirror, topic);
    }
    cli(&source, &format!("topic alter late --set {mask}"));
    crate::chains::store(&mut source.connect(), "eu", "filter.wasm.gz");
    cli(
        &source,
        "topic alter module --set produce.transforms=eu --yes",
    );
    let error = cli_error(&mirror, "link promote l");
    assert!(
        error.contains("'module' lacks the source's produce.transforms"),
        "{error}"
    );
    crate::chains::store(&mut mirror.connect(), "eu", "filter.wasm.gz");
    cli(&mirror, "link promote l --wait");

    produce(&mirror, "early", "b={\"card\":\"5500\"}\nc=broken\n");
    produce(&mirror, "late", "b={\"card\":\"5500\"}\n");
    produce(&mirror, "module", "a=US\nb=EU\n");
    assert_eq!(
        records(&mirror, "early"),
        [r#"0@0:a={"card":"***"}"#, r#"0@1:b={"card":"***"}"#]
    );
    assert_eq!(records(&mirror, "late"), [r#"0@0:b={"card":"***"}"#]);
    assert_eq!(records(&mirror, "module"), ["0@0:b=EU"]);
    assert_eq!(records(&mirror, "refused").len(), 1);
}
