//! Runs the `sh` blocks of each page of the guide that needs a worker, against `thalweg dev --demo`
//! on other ports. The broker's test `manual` runs the other pages.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::broker::thalweg;
use crate::harness::{FREE_QUERY_PORTS, Process, Workspace, free_port, wait_until};

const GUIDE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");
const WORKER: &str = env!("CARGO_BIN_EXE_thalweg-flow");

/// The language and the text of each fenced block.
fn blocks(page: &str) -> Vec<(&str, &str)> {
    let fenced = page.split("```").skip(1).step_by(2);
    fenced
        .map(|block| block.split_once('\n').unwrap())
        .collect()
}

fn needs_worker(&(language, text): &(&str, &str)) -> bool {
    language == "sh" && (text.contains("thalweg-flow ") || text.contains("psql "))
}

/// Makes each line that ends with `# prints: TEXT` fail unless it prints that text.
fn with_checks(script: &str) -> String {
    let lines = script
        .lines()
        .map(|line| match line.split_once("# prints: ") {
            Some((command, text)) => format!("{command} | grep -F -- '{text}'"),
            None => line.to_owned(),
        });
    Vec::from_iter(lines).join("\n")
}

/// Runs the blocks of a page, and returns how many were compared with the `text` block after them.
fn run(blocks: &[(&str, &str)]) -> usize {
    let workspace = Workspace::new("");
    let [kafka, http, postgres] = [(); 3].map(|()| free_port());
    workspace.write(
        "client.properties",
        format!("schema.registry.url=http://127.0.0.1:{http}"),
    );
    let programs = workspace.path("bin");
    fs::create_dir(&programs).unwrap();
    let broker = Path::new(thalweg().get_program()).canonicalize().unwrap();
    // Only the broker's command line needs the address of a registry that is not on its usual port.
    let function = format!(
        "thalweg() {{ THALWEG_CONFIG=client.properties {} \"$@\"; }}",
        broker.display()
    );
    std::os::unix::fs::symlink(WORKER, programs.join("thalweg-flow")).unwrap();
    let shell = |script: &str| {
        let script = format!("{function}\n{}", with_checks(script))
            .replace("-p 9650", &format!("-p {postgres}"))
            .replace("localhost:9092", &format!("127.0.0.1:{kafka}"));
        let mut command = Command::new("bash");
        command
            .args(["-eo", "pipefail", "-c", &script])
            .current_dir(workspace.path(""))
            .envs(FREE_QUERY_PORTS)
            .env(
                "PATH",
                format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()),
            )
            .env("THALWEG_BOOTSTRAP", format!("127.0.0.1:{kafka}"));
        Process::spawn(&mut command)
    };

    let ports =
        format!("--port={kafka} --http-port={http} --postgres-port={postgres} --worker={WORKER}");
    let mut command = thalweg();
    command
        .args(["dev", "--demo"])
        .args(ports.split(' '))
        .envs(FREE_QUERY_PORTS);
    let dev = Process::spawn(command.current_dir(workspace.path("")));
    wait_until("it has started", || dev.stdout().contains("Ctrl-C"));

    let mut compared = 0;
    for (index, (language, script)) in blocks.iter().enumerate() {
        if *language != "sh" {
            continue;
        }
        let Some(("text", shown)) = blocks.get(index + 1) else {
            shell(script).succeeds();
            continue;
        };
        // These only read, and a job may need a moment.
        let words = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
        let mut last = String::new();
        wait_until(&format!("{script} prints\n{shown}"), || {
            let mut process = shell(script);
            process.exit_code();
            if std::mem::replace(&mut last, process.stdout()) != last {
                eprintln!("{last}{}", process.stderr());
            }
            words(&last) == words(shown)
        });
        compared += 1;
    }
    dev.stops();
    compared
}

#[test]
fn each_command_does_what_the_guide_shows() {
    let (mut tested, mut compared) = (0, 0);
    let entries = fs::read_dir(GUIDE).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    for path in paths.filter(|path| path.is_file()) {
        let page = fs::read_to_string(&path).unwrap();
        let blocks = blocks(&page);
        if blocks.iter().any(needs_worker) {
            eprintln!("{}", path.display());
            compared += run(&blocks);
            tested += 1;
        }
    }
    assert!(tested >= 5, "only {tested} pages need a worker");
    assert!(compared >= 4, "only {compared} outputs are shown");
}
