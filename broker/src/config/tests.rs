//! Tests of reading and validating a node's configuration.

use std::path::PathBuf;

use super::*;

fn load(
    file: impl AsRef<[u8]>,
    variables: &[(&str, &str)],
    overrides: &[(&str, &str)],
) -> Result<BrokerConfig, String> {
    let folder = tempfile_folder();
    let path = folder.join("server.properties");
    std::fs::write(&path, file).unwrap();
    let owned = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
        let pairs = pairs.iter();
        pairs
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    };
    let options = StartOptions {
        properties: Some(path),
        overrides: owned(overrides),
        ..StartOptions::default()
    };
    let loaded = BrokerConfig::load(&options, owned(variables));
    std::fs::remove_dir_all(&folder).unwrap();
    let name = folder.display().to_string();
    loaded.map_err(|error| error.to_string().replace(&name, "F"))
}

/// A unique temporary directory.
fn tempfile_folder() -> PathBuf {
    use std::sync::atomic::{AtomicU32, Ordering};
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let name = format!("thalweg-config-{}-{number}", std::process::id());
    let folder = std::env::temp_dir().join(name);
    std::fs::create_dir_all(&folder).unwrap();
    folder
}

fn load_error(file: impl AsRef<[u8]>) -> String {
    load(file, &[], &[]).unwrap_err()
}

/// Editors and shells save files with different encodings and line endings.
#[test]
fn properties_files_are_read_in_common_encodings() {
    let text = "log.retention.hours=48\r\nbroker.rack=k\u{f6}ln\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [
        text.as_bytes().to_vec(),
        [b"\xEF\xBB\xBF", text.as_bytes()].concat(),
        [b"\xFF\xFE".to_vec(), utf16].concat(),
        [b"# f\xfcr K\xf6ln\r\n", text.as_bytes()].concat(),
    ] {
        let config = load(&bytes, &[], &[]).unwrap();
        let settings = config.static_configs();
        assert_eq!(settings.get("log.retention.hours"), Some("48"), "{bytes:?}");
        assert_eq!(config.rack(), Some("k\u{f6}ln"));
        assert_eq!(config.report().notices.len(), 1, "{:?}", config.report());
    }

    for (bytes, line) in [(&b"\x7fELF\0\0\0"[..], 1), (b"#\nbroker.rack=k\xf6ln", 2)] {
        let message = load_error(bytes);
        let cause = format!("server.properties: line {line} is not valid UTF-8 text");
        assert!(message.contains(&cause), "{message}");
    }
}

/// An invalid value is reported once, and causes no follow-on errors.
#[test]
fn one_mistake_has_one_message() {
    for (file, advice) in [
        (
            "log.retention.hours=48   # two days\n",
            "a comment needs a line of its own: write log.retention.hours=48",
        ),
        ("log.retention.hours=1,000\n", "write 1000"),
        ("message.max.bytes=2MB\n", "write 2000000: it is in bytes"),
        ("log.roll.hours='7'\n", "write 7, without quotation marks"),
        (
            "node.id=one\ncontroller.quorum.voters=1@h:1\n",
            "remove node.id",
        ),
        (
            "group.min.session.timeout.ms=6s\n",
            "write 6000: it is in milliseconds",
        ),
        (
            "listeners=PLAINTEXT://:9092 # clients\nadvertised.listeners=PLAINTEXT://h:9092\n",
            "a comment needs a line of its own",
        ),
    ] {
        let message = load_error(file);
        assert!(message.starts_with("one setting is wrong:"), "{message}");
        assert!(message.contains(advice), "{message}");
    }
}

#[test]
fn ambiguous_values_produce_notices() {
    let file = "log.dirs=/data # the large disk\nbroker.rack=\"a\"\n";
    let config = load(file, &[], &[]).unwrap();
    let notices = &config.report().notices;
    assert!(
        notices[0].contains("the quotation marks belong to the value"),
        "{notices:?}"
    );
    assert!(notices[1].contains("write log.dirs=/data"), "{notices:?}");
}

/// `docker run --env-file` does not strip quotation marks.
#[test]
fn quotes_around_variables_are_stripped() {
    let variables = [
        ("KAFKA_LOG_RETENTION_HOURS", "\"48\""),
        ("KAFKA_AUTO_CREATE_TOPICS_ENABLE", "'true'"),
        ("KAFKA_BROKER_RACK", "\"shelf 1\""),
        ("KAFKA_LISTENERS", "PLAINTEXT://:33092"),
        // A file from Windows.
        ("CLUSTER_ID", "a-cluster\r"),
    ];

    let config = load("", &variables, &[]).unwrap();
    assert_eq!(
        config.static_configs().get("log.retention.hours"),
        Some("48")
    );
    assert_eq!(config.rack(), Some("shelf 1"));
    assert_eq!(config.cluster_id(), Some("a-cluster"));
    assert_eq!(
        config.report().notices[0],
        "KAFKA_LOG_RETENTION_HOURS, KAFKA_AUTO_CREATE_TOPICS_ENABLE, KAFKA_BROKER_RACK: ignoring the quotation \
         marks around the value"
    );
}

/// Each listener's name and port, followed by its advertised address.
fn listener_summaries(variables: &[(&str, &str)]) -> Vec<String> {
    let config = load("", variables, &[]).unwrap();
    let listeners = config.listeners().iter();
    listeners
        .map(|listener| {
            let Listener {
                bound,
                advertised_host,
                advertised_port,
                ..
            } = listener;
            format!(
                "{}:{} {advertised_host}:{advertised_port}",
                bound.name, bound.port
            )
        })
        .collect()
}

/// The variables that compose files use for the Apache, Confluent and wurstmeister images.
#[test]
fn variables_of_known_images_configure_the_same_listeners() {
    let map = (
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    );
    let advertised = (
        "KAFKA_ADVERTISED_LISTENERS",
        "PLAINTEXT://broker:33292,PLAINTEXT_HOST://localhost:33092",
    );
    let both = [
        "PLAINTEXT:33292 broker:33292",
        "PLAINTEXT_HOST:33092 localhost:33092",
    ];
    let zookeeper = ("KAFKA_ZOOKEEPER_CONNECT", "zookeeper:2181");
    assert_eq!(
        listener_summaries(&[("KAFKA_BROKER_ID", "1"), zookeeper, map, advertised]),
        both
    );

    let kraft = [
        ("KAFKA_PROCESS_ROLES", "broker,controller"),
        ("KAFKA_NODE_ID", "1"),
        ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@broker:33293"),
        ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        (
            "KAFKA_LISTENERS",
            "PLAINTEXT://broker:33292,CONTROLLER://broker:33293,PLAINTEXT_HOST://0.0.0.0:33092",
        ),
        map,
        advertised,
    ];
    assert_eq!(listener_summaries(&kraft), both);
    assert_eq!(
        listener_summaries(&[("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:33292")]),
        ["PLAINTEXT:33292 kafka:33292"]
    );

    let old = [
        ("KAFKA_ADVERTISED_HOST_NAME", "192.0.2.7"),
        ("KAFKA_ADVERTISED_PORT", "33092"),
        ("KAFKA_PORT", "33093"),
        ("KAFKA_CREATE_TOPICS", "orders:3:1, users:1:1:compact"),
        zookeeper,
    ];
    assert_eq!(
        listener_summaries(&old),
        ["PLAINTEXT:33093 192.0.2.7:33092"]
    );
    let config = load("", &old, &[]).unwrap();
    let topics = config.first_topics();
    assert_eq!((&*topics[0].name, topics[0].partitions), ("orders", 3));
    assert_eq!(topics[1].policy.as_deref(), Some("compact"));
}

#[test]
fn cluster_id_variables_of_all_known_images_are_accepted() {
    for name in ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"] {
        let config = load("", &[(name, "4L6g3nShT-eMCtK--X86sw")], &[]).unwrap();
        assert_eq!(
            config.cluster_id(),
            Some("4L6g3nShT-eMCtK--X86sw"),
            "{name}"
        );
    }
}

#[test]
fn jvm_variables_are_counted_as_having_no_effect() {
    let variables = [
        ("KAFKA_HEAP_OPTS", "-Xmx1g"),
        ("KAFKA_JMX_PORT", "9101"),
        ("KAFKA_NUM_PARTITIONS", "3"),
    ];
    let config = load("", &variables, &[]).unwrap();
    assert_eq!(
        config.report().notices[0],
        "2 of 3 settings have no effect: KAFKA_HEAP_OPTS, KAFKA_JMX_PORT"
    );
}

#[test]
fn auto_listener_advertises_the_connections_local_address() {
    let address = |text: &str| text.parse::<SocketAddr>().unwrap();
    let advertised = |advertised: &str| {
        let file = format!("listeners=PLAINTEXT://:9092\nadvertised.listeners={advertised}\n");
        let config = load(&file, &[], &[]).unwrap();
        config.auto_advertised_address(
            "PLAINTEXT",
            address("192.0.2.1:5"),
            address("192.0.2.7:9092"),
        )
    };
    let local = Some(("192.0.2.7".to_owned(), 9092));
    assert_eq!(advertised("auto"), local);
    assert_eq!(advertised("PLAINTEXT://auto:19092"), local);
    assert_eq!(advertised("PLAINTEXT://h:9092"), None);
}

#[test]
fn a_node_needs_no_settings() {
    let config = BrokerConfig::load(&StartOptions::default(), Vec::new()).unwrap();
    assert_eq!(config.node_id(), BrokerId(1));
    assert_eq!(config.data(), Path::new("./thalweg-data"));
    let [listener] = config.listeners() else {
        panic!("one listener")
    };
    assert_eq!(
        (listener.bound.name.as_str(), listener.bound.port),
        ("PLAINTEXT", 9092)
    );
    assert_eq!(
        (listener.advertised_host.as_str(), listener.advertised_port),
        ("localhost", 9092)
    );
    assert!(listener.bound.is_wildcard());
    assert_eq!(config.socket_request_max_bytes(), 104_857_600);
    assert_eq!(config.connections_max_idle(), Duration::from_secs(600));
    assert!(config.auto_create_topics_enable());
    assert_eq!(
        config.groups(&MetadataImage::default()),
        GroupConfig::default()
    );
    assert_eq!(
        config.report().notices,
        [
            "listener PLAINTEXT tells clients to connect to localhost:9092; for clients on other hosts set advertised.listeners"
        ]
    );
}

#[test]
fn command_line_overrides_environment_which_overrides_file() {
    let file = "num.partitions=2\nbroker.rack=file\nfetch.max.bytes=5000\n";
    let variables = [
        ("KAFKA_NUM_PARTITIONS", "3"),
        ("KAFKA_BROKER_RACK", "env"),
        ("CLUSTER_ID", "c"),
    ];
    let config = load(file, &variables, &[("num.partitions", "4")]).unwrap();
    assert_eq!(config.static_configs().get("num.partitions"), Some("4"));
    assert_eq!(config.rack(), Some("env"));
    assert_eq!(config.fetch_max_bytes(), 5000);
    assert_eq!(config.cluster_id(), Some("c"));

    let options = StartOptions {
        data: Some(PathBuf::from("d")),
        overrides: vec![("log.dirs".to_owned(), "e".to_owned())],
        ..StartOptions::default()
    };
    let config =
        BrokerConfig::load(&options, [("KAFKA_LOG_DIR".to_owned(), "f".to_owned())]).unwrap();
    assert_eq!(config.data(), Path::new("d"));
}

#[test]
fn old_names_and_lists_of_directories_are_understood() {
    let config = load("broker.id=7\nlog.dir=a\n", &[], &[]).unwrap();
    assert_eq!(config.node_id(), BrokerId(7));
    assert_eq!(config.data(), Path::new("a"));
    assert_eq!(config.static_configs().get("node.id"), Some("7"));
    let config = load("log.dirs=a, b ,c\n", &[], &[]).unwrap();
    assert_eq!(config.data(), Path::new("a"));
    assert_eq!(config.extra_data_dirs(), ["b", "c"].map(Path::new));
}

#[test]
fn empty_variable_leaves_the_setting_unset() {
    let config = load(
        "",
        &[("KAFKA_NUM_PARTITIONS", ""), ("KAFKA_BROKER_RACK", "")],
        &[],
    )
    .unwrap();
    assert_eq!(config.static_configs().get("num.partitions"), None);
    assert_eq!(config.rack(), None);
}

/// Containers on one network reach each other by host name, which Kafka advertises by default.
#[test]
fn listener_without_host_advertises_the_host_name() {
    let advertised = |listeners: &str| {
        let config = load(listeners, &[], &[]).unwrap();
        config.listeners()[0].advertised_host.clone()
    };
    let name = advertised("listeners=PLAINTEXT://:9092\n");
    let machine = rustix::system::uname();
    assert!(
        name == host_name::LOCALHOST || Ok(&*name) == machine.nodename().to_str(),
        "{name}"
    );
    assert!(
        host_name::resolves_locally(&name),
        "{name} does not resolve locally"
    );
    // Kafka refuses to start with this setting; here it serves local clients.
    assert_eq!(
        advertised("listeners=PLAINTEXT://0.0.0.0:9092\n"),
        "localhost"
    );
    assert_eq!(
        advertised("listeners=PLAINTEXT://127.0.0.1:9092\n"),
        "127.0.0.1"
    );
}

#[test]
fn remote_or_unknown_host_name_is_not_local() {
    assert!(host_name::resolves_locally("127.0.0.1"));
    assert!(
        !host_name::resolves_locally("192.0.2.1"),
        "a reserved documentation address"
    );
    assert!(!host_name::resolves_locally("no such name"));
}

#[test]
fn kafka_listener_settings_are_accepted() {
    let file = "process.roles=broker,controller\nnode.id=1\n\
        controller.quorum.voters=1@localhost:9093\n\
        listeners=INTERNAL://0.0.0.0:29092,EXTERNAL://127.0.0.1:9092,CONTROLLER://:9093\n\
        advertised.listeners=INTERNAL://kafka:29092,EXTERNAL://localhost:19092\n\
        controller.listener.names=CONTROLLER\n\
        listener.security.protocol.map=INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
        num.io.threads=8\n";
    let config = load(file, &[], &[]).unwrap();

    let [internal, external] = config.listeners() else {
        panic!("two listeners")
    };
    assert_eq!(
        (internal.advertised_host.as_str(), internal.advertised_port),
        ("kafka", 29092)
    );
    assert!(internal.bound.is_wildcard() && !external.bound.is_wildcard());
    assert_eq!(
        (
            external.bound.host.as_str(),
            external.bound.port,
            external.advertised_port
        ),
        ("127.0.0.1", 9092, 19092)
    );
    assert_eq!(external.addresses().unwrap().len(), 1);
    assert_eq!(
        config.report().notices,
        ["1 of 8 settings have no effect: num.io.threads",]
    );

    let ipv6 = load("listeners=PLAINTEXT://[::1]:9092\n", &[], &[]).unwrap();
    assert_eq!(ipv6.listeners()[0].bound.host, "::1");
}

#[test]
fn all_invalid_settings_are_reported_together() {
    let message = load(
        "num.partitions=abc\nnode.id=1\nbroker.id=2\n",
        &[("KAFKA_SOCKET_REQUEST_MAX_BYTES", "0")],
        &[],
    )
    .unwrap_err();
    assert_eq!(
        message,
        "several settings are wrong:\n  \
         num.partitions (F/server.properties line 1): Invalid value abc for configuration num.partitions: Not a number \
         of type INT; correct the value or remove num.partitions\n  \
         socket.request.max.bytes (KAFKA_SOCKET_REQUEST_MAX_BYTES): Invalid value 0 for configuration \
         socket.request.max.bytes: Value must be at least 1; correct the value or remove socket.request.max.bytes\n  \
         node.id (F/server.properties line 2): You must set `node.id` to the same value as `broker.id`, which is 2; \
         remove one of the two"
    );
}

#[test]
fn unsafe_or_inconsistent_settings_are_rejected() {
    for (file, part) in [
        (
            "listeners=SSL://:9092",
            "listener SSL: TLS needs a key and a certificate",
        ),
        (
            "listeners=SASL_PLAINTEXT://:9092",
            "listener SASL_PLAINTEXT: SASL mechanism GSSAPI needs a keytab and a principal",
        ),
        (
            "listeners=SASL_PLAINTEXT://:9092\nsasl.enabled.mechanisms=NTLM",
            "SASL mechanism NTLM is not supported; use one or more of PLAIN",
        ),
        (
            "listeners=SASL_PLAINTEXT://:9092\nsasl.enabled.mechanisms=PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        ),
        (
            "listeners=SSL://:9092\nssl.keystore.location=/nowhere/key.p12",
            "/nowhere/key.p12 cannot be read",
        ),
        (
            "listeners=PLAINTEXT://:9092,C://:9093\ncontroller.listener.names=C\n\
             listener.security.protocol.map=C:SASL_SSL,PLAINTEXT:PLAINTEXT\n\
             controller.quorum.voters=1@a:1,2@b:1",
            "SASL mechanism GSSAPI is not supported between nodes",
        ),
        (
            "listeners=PLAINTEXT://:9092,C://:9093\ncontroller.listener.names=C\n\
             listener.security.protocol.map=C:SSL,PLAINTEXT:PLAINTEXT\n\
             controller.quorum.voters=1@a:1,2@b:1",
            "listener C: TLS needs a key and a certificate",
        ),
        ("authorizer.class.name=x.Y", "x.Y is not supported"),
        (
            "authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nsuper.users=admin",
            "write User:admin",
        ),
        (
            "authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nallow.everyone.if.no.acl.found=yes",
            "yes is neither true nor false",
        ),
        (
            "controller.quorum.voters=1@a:1,2@b:1,3@c:1",
            "has no controller listener",
        ),
        ("process.roles=controller", "needs a controller listener"),
        (
            "advertised.listeners=PLAINTEXT://0.0.0.0:9092",
            "clients cannot connect to 0.0.0.0",
        ),
        (
            "advertised.listeners=OTHER://h:9092",
            "listener OTHER is not in listeners",
        ),
        (
            "listeners=A://:1",
            "No security protocol defined for listener A",
        ),
        (
            "listeners=PLAINTEXT://:1,PLAINTEXT://:2",
            "must have a different name",
        ),
        ("listeners=9092", "9092 is not a valid listener"),
        (
            "log.retention.hours=0",
            "must be unlimited (-1) or, greater than or equal to 1",
        ),
        (
            "log.cleaner.threads=1000",
            "at least 1MB per cleaner thread",
        ),
        (
            "group.consumer.session.timeout.ms=1",
            "must be greater than or equal to group.consumer.min.session.timeout.ms",
        ),
    ] {
        let message = load_error(file);
        assert!(message.contains(part), "{file}: {message}");
    }
}

#[test]
fn extreme_values_that_kafka_accepts_are_accepted() {
    let file = "group.min.session.timeout.ms=0\ntransaction.max.timeout.ms=2147483647\n\
        log.message.timestamp.after.max.ms=9223372036854775807\nlog.retention.ms=-1\ngroup.initial.rebalance.delay.ms=0\n";
    let config = load(file, &[], &[]).unwrap();
    let groups = config.groups(&MetadataImage::default());
    assert_eq!(
        (
            groups.session_timeout_ms_min,
            groups.initial_rebalance_delay_ms
        ),
        (0, 0)
    );
}

#[test]
fn variable_name_in_properties_file_is_reported_once() {
    let config = load("KAFKA_LOG_RETENTION_HOURS=\"48\"\n", &[], &[]).unwrap();
    let notices = &config.report().notices;
    assert!(
        notices[0].ends_with("is a variable and is ignored; the setting is log.retention.hours"),
        "{notices:?}"
    );
    assert!(!notices.iter().any(|message| message.contains("quotation")));
}

#[test]
fn a_mistyped_key_is_reported_and_others_are_counted() {
    let file = "log.retention.hour=5\nnum.io.threads=4\nlog.retention.ms=5\nzookeeper.connect=z\n";
    let config = load(file, &[("KAFKA_WHATEVER", "1")], &[]).unwrap();
    let report = config.report();
    assert!(
        report.notices[0]
            .ends_with("is an unknown setting and is ignored; did you mean log.retention.hours?"),
        "{:?}",
        report.notices
    );
    assert_eq!(
        report.notices[1],
        "whatever (KAFKA_WHATEVER) is an unknown setting and is ignored"
    );
    assert_eq!(
        report.notices[2],
        "1 of 5 settings have no effect: num.io.threads"
    );
}

#[test]
fn malformed_escape_is_reported_with_its_line_number() {
    let message = load_error("log.retention.hours=1\nlog.dirs=C:\\users\n");
    assert!(
        message.contains("server.properties: line 2 has"),
        "{message}"
    );
}

#[test]
fn image_variable_sets_the_default_metrics_listener() {
    let image = ("THALWEG_METRICS", "0.0.0.0:9644");
    let metrics_listener =
        |file, variables: &[_]| load(file, variables, &[]).unwrap().metrics().cloned();
    let open = metrics_listener("", &[image]).unwrap();
    assert_eq!((open.host.as_str(), open.port), ("0.0.0.0", 9644));
    assert!(!open.required, "a default listener is optional");
    assert_eq!(
        metrics_listener("thalweg.metrics.listener=", &[image]),
        None
    );
    let explicit = ("KAFKA_THALWEG_METRICS_LISTENER", "127.0.0.1:1");
    let explicit = metrics_listener("", &[explicit, image]).unwrap();
    assert!(explicit.port == 1 && explicit.required);
}

#[test]
fn a_misspelled_security_setting_is_refused_with_the_name_that_applies() {
    let listener =
        "listeners=MY_OWN://127.0.0.1:1\nlistener.security.protocol.map=MY_OWN:PLAINTEXT";
    let class = "kafka.security.authorizer.AclAuthorizer";
    for (written, value, key) in [
        ("authoriser.class.name", class, "authorizer.class.name"),
        ("AUTHORIZER_CLASS_NAME", class, "authorizer.class.name"),
        ("KAFKA_AUTHORIZER_CLASS", class, "authorizer.class.name"),
        ("ssl.client.authentication", "required", "ssl.client.auth"),
        ("thalweg.http.anonymus", "false", "thalweg.http.anonymous"),
        (
            "KAFKA_LISTENER_NAME_MY_OWN_SSL_CLIENT_AUTH",
            "required",
            "listener.name.my_own.ssl.client.auth",
        ),
    ] {
        let with = |name: &str| match name.starts_with("KAFKA_") {
            true => load(listener, &[(name, value)], &[]),
            false => load(format!("{listener}\n{name}={value}"), &[], &[]),
        };
        let refusal = with(written).unwrap_err();
        let advised = refusal
            .split_once("; write ")
            .unwrap()
            .1
            .split_once(',')
            .unwrap()
            .0;
        assert_eq!(
            with(advised).unwrap().static_configs().get(key),
            Some(value)
        );
    }
}

#[test]
fn bitnamis_tls_needs_a_decision_on_client_certificates() {
    let store = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../crates/credentials/tests/stores/new.p12"
    );
    let mut variables = vec![
        ("KAFKA_CFG_LISTENERS", "SSL://127.0.0.1:9092"),
        ("KAFKA_CFG_SSL_KEYSTORE_LOCATION", store),
        ("KAFKA_CFG_SSL_KEYSTORE_PASSWORD", "secret"),
        ("KAFKA_CFG_SSL_TRUSTSTORE_LOCATION", store),
        ("KAFKA_CFG_SSL_TRUSTSTORE_PASSWORD", "secret"),
    ];
    let refusal = load("", &variables, &[]).unwrap_err();
    assert!(refusal.contains("set KAFKA_TLS_CLIENT_AUTH"), "{refusal}");
    variables.push(("KAFKA_TLS_CLIENT_AUTH", "required"));
    let config = load("", &variables, &[]).unwrap();
    assert_eq!(
        config.static_configs().get("ssl.client.auth"),
        Some("required")
    );

    variables.push(("JAVA_TOOL_OPTIONS", "-Djdk.tls.server.protocols=TLSv1.3"));
    assert!(
        load("", &variables, &[])
            .unwrap_err()
            .contains("JAVA_TOOL_OPTIONS")
    );
}

#[test]
fn jaas_variables_may_have_continued_lines() {
    for line_end in [" \\\n", "\\\r\n", " \\ "] {
        let value = ["Module required", "user_a=\"b\";"].join(line_end);
        let mut environment = [("KAFKA_SASL_JAAS_CONFIG".to_owned(), value)];
        jaas_file::join_continued_lines(&mut environment);
        let logins = thalweg_credentials::jaas::logins(&environment[0].1).unwrap();
        assert_eq!(logins[0].options["user_a"], "b");
    }
}

#[test]
fn security_variables_of_images_are_applied_or_refused() {
    for (variable, key) in [
        ("KAFKA_TLS_CLIENT_AUTH", "ssl.client.auth"),
        (
            "KAFKA_TLS_SASL_SSL_CLIENT_AUTH",
            "listener.name.sasl_ssl.ssl.client.auth",
        ),
    ] {
        let config = load("", &[(variable, "required")], &[]).unwrap();
        assert_eq!(config.static_configs().get(key), Some("required"));
    }
    for variable in [
        ("ALLOW_PLAINTEXT_LISTENER", "no"),
        ("KAFKA_ENABLE_FIPS", "true"),
        ("RP_BOOTSTRAP_USER", "root:hunter2:PLAIN"),
    ] {
        let refusal = load("", &[variable], &[]).unwrap_err();
        assert!(
            refusal.contains(variable.0) && !refusal.contains("hunter2"),
            "{refusal}"
        );
    }
    let revocation = [("KAFKA_OPTS", "-Dcom.sun.net.ssl.checkRevocation=true")];
    load("", &revocation, &[]).unwrap();
    let refusal = load("listeners=SSL://:1", &revocation, &[]).unwrap_err();
    assert!(refusal.contains("revocation is not checked"), "{refusal}");
}
