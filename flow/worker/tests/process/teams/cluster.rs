//! A cluster with TLS, SASL, ACLs and two pools that are set up as the manual says, and the ways in
//! which its users reach it.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tiny_http::{Response, Server};

use crate::broker::{Broker, binary};
use crate::harness::{Process, Workspace, free_port, wait_until};
use crate::serving::url;
use crate::tools;

const MANUAL: &str = include_str!("../../../../../docs/reference/flow/pools.md");
/// Each pool, and its member.
pub(super) const TEAMS: [(&str, &str); 2] = [("sales", "ann"), ("hr", "bob")];
/// A user of no team.
pub(super) const GUEST: &str = "guest";
/// What every password and secret of the test contains.
pub(super) const SECRET_MARK: &str = "hush4711";

/// It has the characters that a JAAS line must escape.
pub(super) fn password(user: &str) -> String {
    format!(r#"{SECRET_MARK}"\;{user}"#)
}

/// Returns a block of the manual, for another team if that is given.
fn recipe(index: usize, (team, member): (&str, &str)) -> String {
    let block = MANUAL.split("```sh\n").nth(index + 1).unwrap();
    let block = block.split("```").next().unwrap();
    block.replace("sales", team).replace("ann", member)
}

/// Stands for an Iceberg catalog, Flink's gateway and the endpoint of connectors. It records each
/// request, and quotes it in an error unless that opens a session of Flink.
fn start_peer(requests: Arc<Mutex<Vec<String>>>) -> String {
    let server = Server::http("127.0.0.1:0").unwrap();
    let url = format!("http://{}", server.server_addr());
    std::thread::spawn(move || {
        for mut request in server.incoming_requests() {
            let body = std::io::read_to_string(request.as_reader()).unwrap();
            let headers = Vec::from_iter(request.headers().iter().map(ToString::to_string));
            let text = format!("{} {} {body}", request.url(), headers.join(" "));
            let (status, body) = match request.url() {
                "/v2/sessions" => (200, json!({"sessionHandle": "s"})),
                _ => (
                    403,
                    json!({"errors": [text], "error": {"type": "No", "message": text}}),
                ),
            };
            requests.lock().unwrap().push(text);
            drop(request.respond(Response::from_string(body.to_string()).with_status_code(status)));
        }
    });
    url
}

pub(super) struct Cluster {
    /// By pool.
    pub(super) workers: BTreeMap<&'static str, Process>,
    pub(super) broker: Broker,
    pub(super) workspace: Workspace,
    pub(super) peer: String,
    pub(super) peer_requests: Arc<Mutex<Vec<String>>>,
    /// Everything that users have been shown.
    pub(super) responses: Mutex<Vec<String>>,
    certificate: String,
    http: String,
}

impl Cluster {
    pub(super) fn start() -> Self {
        let workspace = Workspace::new("");
        let certificate = workspace.certificate();
        let pems = ["key.pem", "cert.pem"].map(|name| std::fs::read(workspace.path(name)).unwrap());
        workspace.write("keystore.pem", pems.concat());
        let http = format!("127.0.0.1:{}", free_port());
        // The plaintext listener is the administrator's.
        let settings = format!(
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT
            sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
            ssl.keystore.type=PEM
            ssl.keystore.location={}
            authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
            super.users=User:ANONYMOUS
            thalweg.audit.enable=true
            thalweg.metrics.listener={http}",
            workspace.path("keystore.pem").display()
        );
        let peer_requests = Arc::default();
        let mut cluster = Self {
            workers: BTreeMap::new(),
            broker: Broker::start_from(None, &settings),
            peer: start_peer(Arc::clone(&peer_requests)),
            peer_requests,
            responses: Mutex::default(),
            workspace,
            certificate,
            http,
        };
        for user in ["ann", "bob", GUEST] {
            cluster.write_login(user);
            let file = cluster.workspace.path(&format!("{user}.password"));
            let command = format!("user set {user} --password-file {}", file.display());
            cluster.broker.admin(&command);
        }
        for team in TEAMS {
            let worker = cluster.start_pool(team);
            cluster.workers.insert(team.0, worker);
        }
        for worker in cluster.workers.values() {
            wait_until("the worker is ready", || {
                worker.stderr().contains("is ready")
            });
        }
        cluster
    }

    fn write_login(&self, user: &str) {
        let properties = format!(
            "security.protocol=SASL_SSL\nssl.truststore.location={}\nsasl.mechanism=SCRAM-SHA-512\nsasl.username={user}\nsasl.password={}",
            self.certificate,
            password(user).replace('\\', r"\\")
        );
        self.workspace
            .write(&format!("{user}.properties"), properties);
        self.workspace
            .write(&format!("{user}.password"), password(user));
    }

    fn start_pool(&self, team: (&str, &str)) -> Process {
        let pool = team.0;
        self.write_login(&format!("{pool}-worker"));
        let secrets = format!("{}_TOKEN={SECRET_MARK}-{pool}\n", pool.to_uppercase());
        self.workspace.write(&format!("{pool}.secrets"), secrets);
        let script = format!(r#"thalweg() {{ "$PROGRAM" "$@"; }}; {}"#, recipe(0, team));
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", &script])
            .current_dir(self.workspace.path(""));
        Process::spawn(
            shell
                .env("PROGRAM", binary())
                .env("THALWEG_BOOTSTRAP", &self.broker.address),
        )
        .succeeds();
        let more = "--query-cert cert.pem --query-key key.pem --postgres-writes on";
        Process::spawn(&mut self.command(&format!("{} {more}", recipe(1, team))))
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self
            .workspace
            .command(line.trim_start_matches("thalweg-flow"));
        command
            .env("THALWEG_BOOTSTRAP", &self.broker.sasl_address)
            .env_remove(crate::harness::ALLOWED_DIRECTORY);
        command
    }

    /// Returns the output of a command, which starts with `failed: ` unless it succeeds.
    fn outcome(&self, command: &mut Command) -> String {
        let mut process = Process::spawn(command);
        let text = match process.exit_code() {
            Some(0) => process.stdout(),
            _ => format!("failed: {}{}", process.stdout(), process.stderr()),
        };
        self.responses
            .lock()
            .unwrap()
            .extend([text.clone(), process.stderr()]);
        text
    }

    /// Deploys `totals.sql` with the manual's command.
    pub(super) fn deploy_totals(&self, team: (&str, &str)) -> String {
        self.outcome(&mut self.command(&recipe(2, team)))
    }

    pub(super) fn user_command(&self, user: &str, pool: &str, arguments: &str) -> Command {
        self.command(&format!(
            "--command-config {user}.properties --pool {pool} {arguments}"
        ))
    }

    pub(super) fn flow(&self, user: &str, pool: &str, arguments: &str) -> String {
        self.outcome(&mut self.user_command(user, pool, arguments))
    }

    /// Submits a script with the secrets of the pool.
    pub(super) fn submit(&self, user: &str, pool: &str, file: &str) -> String {
        let mut command =
            self.user_command(user, pool, &format!("submit {file} --flink {}", self.peer));
        self.outcome(command.env("THALWEG_FLOW_SECRETS", format!("{pool}.secrets")))
    }

    pub(super) fn shell(&self, user: &str, pool: &str, sql: &str) -> String {
        self.outcome(self.user_command(user, pool, "sql -o csv -e").arg(sql))
    }

    pub(super) fn psql_with(&self, [user, password]: [&str; 2], pool: &str, sql: &str) -> String {
        let address = url(&self.workers[pool], "postgresql");
        let address = format!(
            "{address}?sslmode=verify-full&sslrootcert={}",
            self.certificate
        );
        let mut psql = tools::psql();
        psql.args(["-XAtw", &address, "-U", user, "-c", sql]);
        psql.args(["-v", "VERBOSITY=verbose"]);
        self.outcome(psql.env("PGPASSWORD", password).env("LC_ALL", "C.UTF-8"))
    }

    pub(super) fn psql(&self, user: &str, pool: &str, sql: &str) -> String {
        self.psql_with([user, &password(user)], pool, sql)
    }

    pub(super) fn arrow_with(&self, login: [&str; 2], pool: &str, sql: &str) -> String {
        let mut python = tools::python();
        python.args(["tests/process/query_clients.py", "arrow_as"]);
        python.args([
            &url(&self.workers[pool], "https"),
            &self.certificate,
            &login.join(":"),
            sql,
        ]);
        self.outcome(python.env("no_proxy", "*"))
    }

    pub(super) fn arrow(&self, user: &str, pool: &str, sql: &str) -> String {
        self.arrow_with([user, &password(user)], pool, sql)
    }

    /// Returns the status and the body. `request` is a method and a route.
    pub(super) fn api(&self, user: &str, request: &str, body: &Value) -> String {
        let (method, route) = request.split_once(' ').unwrap();
        let mut curl = Command::new("curl");
        curl.args([
            "-sS",
            "--noproxy",
            "*",
            "-w",
            " status %{http_code}",
            "-X",
            method,
        ]);
        curl.args(["-u", &format!("{user}:{}", password(user))]);
        if !body.is_null() {
            curl.args([
                "-H",
                "content-type: application/json",
                "-d",
                &body.to_string(),
            ]);
        }
        curl.arg(format!("http://{}/api/v1/{route}", self.http));
        let mut text = String::new();
        wait_until("a worker responds", || {
            text = self.outcome(&mut curl);
            !text.ends_with("status 503")
        });
        text
    }

    pub(super) fn console(&self, user: &str, pool: &str, sql: &str) -> String {
        self.api(user, &format!("POST sql?pool={pool}"), &json!({"sql": sql}))
    }

    /// Has the console check a script, without deploying it.
    pub(super) fn plan(&self, user: &str, pool: &str, sql: &str) -> String {
        let body = json!({"sql": sql, "dry_run": true});
        self.api(user, &format!("PUT jobs/planned?pool={pool}"), &body)
    }

    pub(super) fn topics(&self) -> Vec<String> {
        let all = self
            .broker
            .runtime
            .block_on(self.broker.client.all_topics());
        all.unwrap().into_iter().map(|it| it.name).collect()
    }
}
