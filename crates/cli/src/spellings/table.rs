//! How Kafka's tools and rpk spell this program's commands and options.

/// Foreign command names and their native equivalents. An option in the foreign name must be
/// present; an option in the native one is added. The rows apply in order, each to the result of
/// those before it.
pub(super) const COMMANDS: &[(&str, &str)] = &[
    ("version", "--version"),
    ("topics", "topic"),
    ("groups", "group"),
    ("consumer-groups", "group"),
    ("configs", "config"),
    ("acls", "acl"),
    ("users", "user"),
    ("transactions", "transaction"),
    ("console-producer", "produce"),
    ("console-consumer", "consume"),
    ("security acl", "acl"),
    ("security user", "user"),
    ("acl user", "user"),
    ("topic produce", "produce"),
    ("topic consume", "consume"),
    ("topic alter-config", "topic alter"),
    ("topic alter --partitions", "topic add-partitions"),
    ("topic trim-prefix", "topic delete-records"),
    ("topic trim", "topic delete-records"),
    ("group seek --topics", "group reset-offsets --execute"),
    ("group seek", "group reset-offsets --execute --all-topics"),
    ("cluster metadata", "cluster info"),
    ("cluster status", "cluster info"),
    ("cluster txn", "transaction"),
    ("transaction describe-producers", "transaction producers"),
    ("config describe", "config get"),
    ("config alter --add-config", "config set"),
    ("config alter --delete-config", "config delete"),
    ("user create", "user set"),
    ("user update", "user set"),
    ("user delete", "user remove"),
    ("acl add", "acl create"),
    ("acl create --allow-principal", "acl allow"),
    ("acl create --deny-principal", "acl deny"),
    ("acl delete", "acl remove"),
    ("acl describe", "acl list"),
    ("registry subject", "schema"),
    ("registry schema", "schema"),
    ("schema create", "schema register"),
    ("schema check-compatibility", "schema check"),
];

/// Options of Kafka's tools that are subcommands here, as in `topic --create`.
pub(super) const ACTIONS: &[&str] = &[
    "create",
    "list",
    "describe",
    "alter",
    "delete",
    "add",
    "remove",
    "reset-offsets",
];

/// For each command, the foreign spellings of its options and their native templates.
///
/// `{}` stands for the rest of the value, and `{,}` for each of its comma-separated parts. A
/// template without a hyphen is an operand, and an empty one is dropped. The first matching row
/// applies, and the results keep the order of the rows. The rows for all commands do not replace an
/// option that the command has itself.
pub(super) const OPTIONS: &[(&str, &[(&str, &str)])] = &[
    (
        "",
        &[
            (
                "--bootstrap-server={} --bootstrap-servers={} --broker-list={} --brokers={}",
                "--bootstrap={}",
            ),
            (
                "--consumer.config={} --producer.config={}",
                "--command-config={}",
            ),
            (
                "--consumer-property={} --producer-property={} --command-property={}",
                "-X{}",
            ),
            ("--format=json", "--output=json"),
            ("--format=text", ""),
            ("--no-confirm", "--yes"),
        ],
    ),
    (
        "start",
        &[
            ("--port={}", "--override=listeners=PLAINTEXT://:{}"),
            ("--config={}", "--properties={}"),
            ("--data-dir={}", "--data={}"),
            ("--node-id={}", "--override=node.id={}"),
        ],
    ),
    ("topic", &[("--topic={}", "{}")]),
    (
        "topic create",
        &[
            ("--replication-factor={}", "--replicas={}"),
            ("--topic-config={}", "--config={}"),
            ("--dry -d", "--dry-run"),
        ],
    ),
    (
        "topic list",
        &[("-i", "--internal"), ("--exclude-internal", "")],
    ),
    (
        "topic describe",
        &[
            ("--print-all -a", "--all-configs"),
            (
                "--print-summary -s --print-partitions -p --print-configs -c",
                "",
            ),
        ],
    ),
    (
        "topic alter",
        &[
            ("--config={}", "--set={}"),
            ("--delete={} -d={} --delete-config={}", "--unset={}"),
        ],
    ),
    (
        "topic add-partitions",
        &[
            ("--num={} -n={}", "--by={}"),
            ("--partitions={}", "--to={}"),
        ],
    ),
    (
        "topic delete-records",
        &[
            ("--offset=end -o=end", "--all"),
            ("--offset={} -o={}", "--before-offset={}"),
            ("--partitions={}", "--partition={,}"),
        ],
    ),
    (
        "produce",
        &[
            ("--topic={}", "{}"),
            (
                "--property=parse.key=true --reader-property=parse.key=true",
                "--key-separator=\t",
            ),
            (
                "--property=key.separator={} --reader-property=key.separator={}",
                "--key-separator={}",
            ),
            ("--acks=-1 --request-required-acks=-1", "--acks=all"),
            ("--request-required-acks={}", "--acks={}"),
            ("--compression-codec={}", "--compression={}"),
            ("--tombstone -Z", "--tombstones"),
            ("--schema-id={}", "--value-schema={}"),
            ("--schema-key-id={}", "--key-schema={}"),
            ("--schema-type={}", "--value-message={}"),
            ("--schema-key-type={}", "--key-message={}"),
            ("--allow-auto-topic-creation", ""),
        ],
    ),
    (
        "consume",
        &[
            ("--topic={}", "{}"),
            ("--max-messages={} --num={}", "--count={}"),
            ("--partitions={}", "--partition={}"),
            (
                "--read-committed --isolation-level=read_committed",
                "--committed",
            ),
            ("--isolation-level=read_uncommitted", "--uncommitted"),
            (
                "--property=print.key=true --formatter-property=print.key=true",
                "--format=%k\\t%v\\n",
            ),
            (
                "--property=key.separator={} --formatter-property=key.separator={}",
                "--format=%k{}%v\\n",
            ),
            ("--use-schema-registry", "--decode"),
            ("--use-schema-registry={}", "--decode={}"),
            ("-o=text", "--output=text"),
            ("-o=json", "--output=json"),
            ("-o=csv", "--output=csv"),
            ("-o=raw", "--output=raw"),
            ("-o=:end", "--offset=start"),
            ("-o={}", "--offset={}"),
        ],
    ),
    ("group", &[("--group={}", "{}")]),
    ("group list", &[("--states={}", "--state={,}")]),
    (
        "group describe",
        &[
            ("--all-groups", "--all"),
            ("--offsets --state --verbose", ""),
        ],
    ),
    (
        "group reset-offsets",
        &[
            ("--topics={}", "--topic={,}"),
            ("--to=start", "--to-earliest"),
            ("--to=end", "--to-latest"),
            ("--to={}", "--to-datetime={}"),
        ],
    ),
    ("cluster health", &[("--exit-when-healthy", "--wait")]),
    (
        "config",
        &[
            ("--entity-type=topics", "topic"),
            ("--entity-type=brokers", "broker"),
            ("--entity-name={}", "{}"),
        ],
    ),
    ("config get", &[("--all", "")]),
    ("config set", &[("--add-config={}", "{,}")]),
    ("config delete", &[("--delete-config={}", "{,}")]),
    ("acl", &[("--resource-pattern-type=prefixed", "--prefix")]),
    (
        "acl allow",
        &[
            ("--allow-principal={}", "{}"),
            ("--operation={}", "{}"),
            ("--allow-host={}", "--host={}"),
            ("--resource-pattern-type=literal", ""),
        ],
    ),
    (
        "acl deny",
        &[
            ("--deny-principal={}", "{}"),
            ("--operation={}", "{}"),
            ("--deny-host={}", "--host={}"),
            ("--resource-pattern-type=literal", ""),
        ],
    ),
    ("acl list", &[("--principal={}", "--user={}")]),
    ("acl remove", &[("--force", "--yes")]),
    (
        "schema",
        &[
            ("--schema={}", "{}"),
            ("--schema-version={}", "--version={}"),
        ],
    ),
    ("transaction describe", &[("--transactional-id={}", "{}")]),
    ("transaction producers", &[("--topic={}", "{}")]),
];

/// Templates that apply only together with another: Kafka's tools use a separator only when parsing
/// or printing keys.
pub(super) const PREREQUISITES: &[(&str, &str)] = &[
    ("--key-separator={}", "--key-separator=\t"),
    ("--format=%k{}%v\\n", "--format=%k\\t%v\\n"),
];

/// The options for ACLs in which rpk splits at commas, and Kafka's tool does not.
pub(super) const ACL_LISTS: &[&str] = &[
    "--allow-principal",
    "--deny-principal",
    "--allow-host",
    "--deny-host",
    "--topic",
    "--group",
    "--transactional-id",
];

/// The emulated Kafka tool that has all options of a command's counterpart.
pub(super) const TOOLS: &[(&str, &str)] = &[
    ("topic", "kafka-topics"),
    ("produce", "kafka-console-producer"),
    ("consume", "kafka-console-consumer"),
    ("group", "kafka-consumer-groups"),
    ("config", "kafka-configs"),
];
