//! Jobs with a role of AWS, against a mock that issues and checks their credentials.

use crate::broker::{BOUNDED, Broker, EARLIEST};
use crate::harness::{Process, Workspace, free_port, wait_until};
use crate::tools;

const KMS: &str = "'s3.sse.type' = 'kms', 's3.sse.key' = 'alias/lake'";

/// Where a process gets its credentials.
#[derive(Clone, Copy)]
enum Role {
    WebIdentity,
    Container,
    Instance,
    /// The keys are in a shared credentials file.
    File,
    /// The instance has a role, but no setting allows using it.
    UnusedInstance,
}

struct Aws {
    mock: Process,
    url: String,
    workspace: Workspace,
}

impl Aws {
    fn start(msk_ports: &[u16]) -> Self {
        Self::start_with(3600, msk_ports)
    }

    /// Its credentials expire after `lifetime_seconds`.
    fn start_with(lifetime_seconds: u16, msk_ports: &[u16]) -> Self {
        let port = free_port();
        let mut python = tools::python();
        python.arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/process/aws/mock.py"
        ));
        python.arg(lifetime_seconds.to_string());
        let mut mock =
            Process::spawn(python.args([&[port], msk_ports].concat().iter().map(u16::to_string)));
        wait_until("the mock is ready", || {
            assert!(mock.is_running());
            mock.stdout().contains("ready")
        });
        let workspace = Workspace::new("");
        workspace.write("token", "identity");
        workspace.write(
            "keys",
            "[jobs]\naws_access_key_id = AKIAFILE\naws_secret_access_key = key/file",
        );
        let url = format!("http://127.0.0.1:{port}");
        Self {
            mock,
            url,
            workspace,
        }
    }

    /// Every address that the worker could ask for credentials is the mock's.
    fn flow(&self, role: Role, arguments: &str) -> Process {
        let mut command = self.workspace.command(arguments);
        command
            .env("AWS_REGION", "eu-west-1")
            .env("AWS_ENDPOINT_URL_S3", &self.url)
            .env("AWS_ENDPOINT_URL_STS", format!("{}/sts", self.url))
            .env("AWS_EC2_METADATA_SERVICE_ENDPOINT", &self.url);
        if !matches!(role, Role::UnusedInstance) {
            // The file lacks the default profile, so it does not hide a role.
            command.env("AWS_SHARED_CREDENTIALS_FILE", "keys");
        }
        match role {
            Role::WebIdentity => command
                .env("AWS_ROLE_ARN", "arn:aws:iam::1:role/jobs")
                .env("AWS_WEB_IDENTITY_TOKEN_FILE", "token"),
            Role::Container => command
                .env(
                    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                    format!("{}/container", self.url),
                )
                .env("AWS_CONTAINER_AUTHORIZATION_TOKEN", "identity"),
            Role::Instance => command.env("THALWEG_AWS_INSTANCE_ROLE", "true"),
            Role::File => command.env("AWS_PROFILE", "jobs"),
            Role::UnusedInstance => &mut command,
        };
        Process::spawn(&mut command)
    }

    fn run(&self, role: Role, script: &str) -> Process {
        self.workspace.write("job.sql", script);
        self.flow(role, "run job.sql")
    }

    fn count(&self, event: &str) -> usize {
        self.mock
            .stdout()
            .lines()
            .filter(|line| line.starts_with(event))
            .count()
    }
}

/// Declares the table `numbers`, which has the rows 1 to `last`.
fn numbers(last: u32, options: &str) -> String {
    format!(
        "CREATE TABLE numbers (n INT) WITH ('connector' = 'datagen', 'fields.n.kind' = 'sequence',
            'fields.n.start' = '1', 'fields.n.end' = '{last}'{options});"
    )
}

fn sorted_numbers(text: &str) -> Vec<u32> {
    let words = text.split(|it: char| !it.is_ascii_digit());
    let mut numbers = Vec::from_iter(words.filter_map(|it| it.parse().ok()));
    numbers.sort_unstable();
    numbers
}

const PRINTED: &str = "CREATE TABLE printed (n INT) WITH ('connector' = 'print');";

#[test]
fn each_kind_of_role_reaches_a_bucket_and_the_instance_only_if_allowed() {
    let aws = Aws::start(&[]);
    let files = format!(
        "CREATE TABLE files (n INT) WITH ('connector' = 'filesystem', 'path' = 's3://bucket/a b', 'format' = 'json', {KMS});"
    );
    let write = format!(
        "{}{files} INSERT INTO files SELECT * FROM numbers;",
        numbers(3, "")
    );
    let read = format!("{files}{PRINTED} INSERT INTO printed SELECT * FROM files;");

    aws.run(Role::UnusedInstance, &read)
        .fails_with("AccessDenied");
    assert_eq!(aws.count("issued"), 0);
    aws.run(Role::WebIdentity, &write).succeeds();
    for role in [Role::Container, Role::Instance, Role::File] {
        assert_eq!(sorted_numbers(&aws.run(role, &read).succeeds()), [1, 2, 3]);
    }

    // The worker's role goes only to its own endpoint.
    let at = |endpoint: &str| read.replace(KMS, &format!("'s3.endpoint' = '{endpoint}'"));
    assert_eq!(
        sorted_numbers(&aws.run(Role::Container, &at(&aws.url)).succeeds()),
        [1, 2, 3]
    );
    let issued = aws.count("issued");
    let other = at(&aws.url.replace("127.0.0.1", "localhost"));
    aws.run(Role::Container, &other).fails_with("AccessDenied");
    assert_eq!(aws.count("issued"), issued);
}

#[cfg(feature = "iceberg")]
#[test]
fn a_backfill_outlasts_its_credentials_and_the_throttling() {
    let aws = Aws::start_with(3, &[]);
    let catalog = format!(
        "CREATE CATALOG lake WITH ('type' = 'iceberg', 'catalog-type' = 'hadoop', 'warehouse' = 's3://bucket/lake', {KMS});"
    );
    let script = format!(
        "{catalog}{} CREATE TABLE lake.db.t (n INT) PARTITIONED BY (n); INSERT INTO lake.db.t SELECT * FROM numbers;",
        numbers(100, ", 'rows-per-second' = '20'")
    );
    aws.run(Role::WebIdentity, &script).succeeds();
    assert!(aws.count("refused SlowDown") >= 20 && aws.count("issued sts") > 1);

    let read = format!("{catalog}{PRINTED} INSERT INTO printed SELECT * FROM lake.db.t;");
    assert_eq!(
        sorted_numbers(&aws.run(Role::Container, &read).succeeds()),
        Vec::from_iter(1..=100)
    );
}

#[cfg(feature = "iceberg")]
#[test]
fn requests_to_a_catalog_are_signed() {
    let aws = Aws::start(&[]);
    let script = format!(
        "CREATE CATALOG lake WITH ('type' = 'iceberg', 'catalog-type' = 'rest', 'uri' = '{}', 'warehouse' = '1:s3tablescatalog/b',
            'rest.sigv4-enabled' = 'true', 'rest.signing-name' = 'glue');
        SELECT * FROM lake.`a b`.t;",
        aws.url
    );
    aws.run(Role::UnusedInstance, &script)
        .fails_with("this process has no AWS credentials");
    assert_eq!(aws.run(Role::WebIdentity, &script).exit_code(), Some(1));
    assert_ne!(aws.count("catalog /v1/a:b/namespaces/a b/tables/t"), 0);
    assert_eq!(aws.count("refused"), 0);
}

#[test]
fn search_requests_are_authorized_and_split_to_fit_a_proxy() {
    for login in ["'aws-service' = 'aoss'", "'api-key' = 'a2V5'"] {
        let aws = Aws::start(&[]);
        let script = format!(
            "{} CREATE TABLE documents (n INT, text STRING) WITH ('connector' = 'opensearch', 'hosts' = '{}', 'index' = 'i', {login});
            INSERT INTO documents SELECT n, REPEAT('x', 3000) FROM numbers;",
            numbers(1000, ", 'rows-per-second' = '1000000'"),
            aws.url
        );
        aws.run(Role::Container, &script).succeeds();
        assert_ne!(aws.count("refused TooLarge"), 0);
        assert_eq!(sorted_numbers(&aws.mock.stdout()), Vec::from_iter(1..=1000));
    }
}

#[test]
fn a_table_is_read_from_msk_with_iam() {
    let (mut broker, msk) = (Broker::start(), free_port());
    broker.produce("events", &[r#"{"n":1}"#, r#"{"n":2}"#]);
    // The second listener is reached through the mock.
    broker.set(&format!(
        "advertised.listeners=PLAINTEXT://{},SASL_PLAINTEXT://127.0.0.1:{msk}
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        broker.address
    ));
    broker.restart();
    let behind = broker
        .sasl_address
        .rsplit_once(':')
        .unwrap()
        .1
        .parse()
        .unwrap();
    let aws = Aws::start(&[msk, behind]);

    let script = |mechanism: &str| {
        let options = format!(
            "{EARLIEST}{BOUNDED}, 'properties.security.protocol' = 'SASL_PLAINTEXT', 'properties.sasl.mechanism' = '{mechanism}',
            'properties.sasl.jaas.config' = 'software.amazon.msk.auth.iam.IAMLoginModule required;'"
        );
        let table = broker.table("events", "n INT", &options);
        table.replace(&broker.address, &format!("127.0.0.1:{msk}"))
            + PRINTED
            + "INSERT INTO printed SELECT * FROM events;"
    };
    assert_eq!(
        sorted_numbers(
            &aws.run(Role::WebIdentity, &script("AWS_MSK_IAM"))
                .succeeds()
        ),
        [1, 2]
    );
    assert_eq!(aws.count("refused"), 0);
    assert_ne!(aws.count("throttled by MSK"), 0);
    aws.workspace.write("job.sql", script("GSSAPI"));
    aws.flow(Role::WebIdentity, "check job.sql")
        .fails_with("sasl.mechanism is GSSAPI");
}
