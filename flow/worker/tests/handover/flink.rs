//! A Flink cluster with a SQL Gateway on loopback.

use std::process::Command;

use serde_json::{Value, json};

use crate::harness::{Process, Workspace, free_port, wait_until};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../flink");

pub(crate) struct Flink {
    _process: Process,
    directory: Workspace,
    jobs_url: String,
    gateway_port: u16,
}

impl Flink {
    /// `FLINK_CLASSPATH` takes the place of Maven.
    pub(crate) fn start() -> Self {
        let directory = Workspace::new("");
        let path = directory.path("").display().to_string();
        let jars = std::env::var("FLINK_CLASSPATH").unwrap_or_else(|_| {
            // Two runs of Maven must not download the same file at once.
            let pom = format!("{SOURCES}/pom.xml");
            let lock = std::fs::File::open(&pom).unwrap();
            lock.lock().unwrap();
            let mut maven = Command::new("mvn");
            maven.args(["-B", "-q", "-f", &pom, "dependency:build-classpath"]);
            assert!(
                maven
                    .arg(format!("-Dmdep.outputFile={path}/jars"))
                    .status()
                    .unwrap()
                    .success()
            );
            std::fs::read_to_string(directory.path("jars")).unwrap()
        });
        let mut compiler = Command::new("javac");
        compiler.args([
            "-Xlint:all",
            "-Werror",
            "-proc:none",
            "-cp",
            &jars,
            "-d",
            &path,
        ]);
        Process::spawn(compiler.arg(format!("{SOURCES}/Cluster.java"))).succeeds();

        let (rest_port, gateway_port) = (free_port(), free_port());
        let mut process = Process::spawn(
            Command::new("java")
                .args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx2g"])
                .arg(format!("-Djava.io.tmpdir={path}"))
                .args(["-cp", &format!("{jars}:{path}"), "Cluster"])
                .args([rest_port, gateway_port].map(|port| port.to_string())),
        );
        wait_until("Flink has started", || {
            assert!(process.is_running());
            process.stdout().contains("ready")
        });
        Self {
            _process: process,
            directory,
            jobs_url: format!("http://127.0.0.1:{rest_port}/jobs"),
            gateway_port,
        }
    }

    /// Returns the ids of the jobs. `script` may be followed by flags.
    pub(crate) fn submit(&self, workspace: &Workspace, script: &str) -> Vec<String> {
        let arguments = format!("submit {script} --flink 127.0.0.1:{}", self.gateway_port);
        let output = workspace.flow(&arguments).succeeds();
        let ids = output
            .lines()
            .filter_map(|line| line.strip_prefix("started Flink job "));
        ids.map(str::to_owned).collect()
    }

    /// Returns before the job has stopped.
    pub(crate) fn stop_with_savepoint(&self, job: &str) {
        let request =
            json!({ "targetDirectory": self.directory.path("savepoints"), "drain": false });
        let url = format!("{}/{job}/stop", self.jobs_url);
        crate::http::succeeds("POST", &url, &[crate::http::JSON], &request.to_string());
    }

    /// The directory of the only one.
    pub(crate) fn savepoint(&self) -> String {
        let mut entries = std::fs::read_dir(self.directory.path("savepoints")).unwrap();
        entries
            .next()
            .unwrap()
            .unwrap()
            .path()
            .display()
            .to_string()
    }

    pub(crate) fn state(&self, job: &str) -> String {
        let state = self.get(job)["state"].as_str().unwrap().to_owned();
        assert_ne!(
            state,
            "FAILED",
            "{}",
            self.get(&format!("{job}/exceptions"))
        );
        state
    }

    /// How many of them run the job's source.
    pub(crate) fn task_managers(&self, job: &str) -> usize {
        let source = &self.get(job)["vertices"][0]["id"];
        let path = format!("{job}/vertices/{}/taskmanagers", source.as_str().unwrap());
        self.get(&path)["taskmanagers"].as_array().unwrap().len()
    }

    fn get(&self, path: &str) -> Value {
        crate::http::get(&format!("{}/{path}", self.jobs_url))
            .parse()
            .unwrap()
    }
}
