//! Tests `scripts/install.sh` with stubs for the programs, and mostly for cargo too, so that the
//! product is not built and nothing is downloaded.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::{archive, output};
use crate::paths;

const ARCHIVE: &str = "my downloads/release.tar.gz";
const BOTH: [&str; 2] = ["thalweg", "thalweg-flow"];

const CREATE_WORKSPACE: &str = r#"set -e
cd checkout
package() {
    mkdir -p $1/src/bin
    printf '[package]\nname = "%s"\nversion = "9.0.0"\nedition = "2024"\n%b\n' $2 "$3" >$1/Cargo.toml
}
package shared shared '[features]\nsql = []'
package broker thalweg-broker '[dependencies]\nshared.path = "../shared"'
package flow/worker flow-worker '[dependencies]\nshared = { path = "../../shared", features = ["sql"] }'
touch shared/src/lib.rs
echo 'fn main() {}' >broker/src/bin/thalweg.rs
echo 'fn main() { include_str!(concat!(env!("HOME"), "/fix")); }' >flow/worker/src/bin/thalweg-flow.rs
echo 'workspace = { resolver = "3", members = ["broker", "flow/worker"] }' >Cargo.toml
cargo generate-lockfile --offline
git init
git add .
git -c user.name=test -c user.email=test@example.com commit -m test"#;

/// A directory with a space in its name, and with copies of the scripts in `checkout/`.
struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        let machine = Self(TempDir::with_prefix("a machine ").unwrap());
        for script in ["install.sh", "flow.sh"] {
            let source = paths::workspace_root().join("scripts").join(script);
            machine.copy(&source, &format!("checkout/scripts/{script}"));
        }
        machine.program("checkout/scripts/setup.sh", "");
        machine.program("checkout/broker/Cargo.toml", "");
        machine.program(
            "tools/cargo",
            r#"echo "$CARGO_TARGET_DIR: $*" >>"$HOME/calls""#,
        );
        machine
    }

    /// A machine with the real cargo. Its checkout is a Git repository of two empty programs and a
    /// library, of which only the worker enables a feature. The worker compiles once `~/fix` exists.
    fn with_workspace() -> Self {
        let machine = Self::new();
        let toolchain = Path::new(env!("CARGO")).parent().unwrap().display();
        machine.program(
            "tools/cargo",
            &format!(r#"PATH="{toolchain}:$PATH" exec cargo "$@""#),
        );
        machine.program("create", CREATE_WORKSPACE);
        machine.run("create", &[]).unwrap();
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// A child writes the file, because one that this process had open could fail to execute with
    /// `ETXTBSY`.
    fn copy(&self, source: &Path, name: &str) {
        output(
            self.0.path(),
            "install",
            &["-D", source.to_str().unwrap(), name],
        )
        .unwrap();
    }

    fn program(&self, name: &str, body: &str) -> PathBuf {
        fs::write(self.path("text"), format!("#!/bin/sh\n{body}\n")).unwrap();
        self.copy(&self.path("text"), name);
        self.path(name)
    }

    /// Writes [`ARCHIVE`], with this script as its worker.
    fn pack(&self, worker: Option<&str>) {
        let broker = self.program("broker", "echo thalweg 9");
        let worker = worker.map(|body| self.program("worker", body));
        archive::write(
            &broker,
            worker.as_deref(),
            "",
            &self.path("my downloads"),
            "release",
        )
        .unwrap();
    }

    /// Returns the script's output, as an error if the script failed.
    fn run(&self, script: &str, args: &[&str]) -> Result<String, String> {
        let output = Command::new(self.path(script))
            .args(args)
            .current_dir(&self.0)
            .env_clear()
            .env("HOME", self.0.path())
            .env(
                "PATH",
                format!("{}:/usr/bin:/bin", self.path("tools").display()),
            )
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() {
            Ok(text)
        } else {
            Err(text)
        }
    }

    fn install(&self, args: &[&str]) -> Result<String, String> {
        self.run(
            "checkout/scripts/install.sh",
            &[args, &["--root", "my root"]].concat(),
        )
    }

    fn installed(&self) -> Vec<String> {
        let entries = fs::read_dir(self.path("my root/bin")).into_iter().flatten();
        let mut names: Vec<_> = entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }
}

/// The calls of cargo, without the target directory and the root, which must be the same in all.
fn cargo_calls(args: &str) -> Vec<String> {
    let machine = Machine::new();
    let args: Vec<_> = args.split_whitespace().collect();
    machine.install(&args).unwrap();
    let calls = fs::read_to_string(machine.path("calls")).unwrap();
    let calls = calls.replace(machine.0.path().to_str().unwrap(), "~");
    let middle = |line: &str| {
        let rest = line.strip_prefix("~/checkout/target: install --locked ");
        rest.and_then(|rest| rest.strip_suffix(" --root ~/my root"))
            .expect(line)
            .to_owned()
    };
    calls.lines().map(middle).collect()
}

#[test]
fn both_programs_are_one_build_and_cargo_can_uninstall_them() {
    let machine = Machine::new();
    machine.program("checkout/flow/README.md", "");
    machine.program(
        "tools/cargo",
        r#"[ $1 = pkgid ] && echo "path+file:///source#$3@9.0.0" || echo "$*" >>"$HOME/calls""#,
    );
    for program in BOTH {
        machine.program(&format!("checkout/target/release/{program}"), "");
    }
    for _ in 0..2 {
        machine.install(&["-j", "1", "--force"]).unwrap();
    }
    let build = "build --locked --release --package thalweg-broker --package flow-worker -j 1";
    assert_eq!(
        fs::read_to_string(machine.path("calls")).unwrap(),
        format!("{build} --bin thalweg\n{build} --bin thalweg-flow\n").repeat(2)
    );
    assert_eq!(machine.installed(), BOTH);

    let uninstall = ["uninstall", "--root", "my root", "flow-worker"];
    output(machine.0.path(), env!("CARGO"), &uninstall).unwrap();
    assert_eq!(machine.installed(), ["thalweg"]);
}

/// Installs with a worker that does not compile, and again after its repair. Returns all output.
fn install_twice(machine: &Machine, args: &[&str]) -> String {
    let first = machine.install(args).unwrap_err();
    assert!(first.contains("The broker stays installed"), "{first}");
    assert_eq!(machine.installed(), ["thalweg"]);

    fs::write(machine.path("fix"), "").unwrap();
    let second = machine.install(args).unwrap();
    assert!(!second.contains("failed"), "{second}");
    assert_eq!(machine.installed(), BOTH);
    first + &second
}

#[test]
fn the_broker_outlasts_a_failed_worker_and_no_library_is_compiled_twice() {
    let printed = install_twice(&Machine::with_workspace(), &[]);
    assert_eq!(printed.matches("Compiling shared").count(), 1, "{printed}");
}

#[test]
fn a_local_git_url_installs_the_broker_first() {
    let machine = Machine::with_workspace();
    let url = format!("file://{}", machine.path("checkout").display());
    install_twice(&machine, &["--git", &url]);
}

#[test]
fn the_broker_is_installed_without_the_packages_of_the_worker() {
    let machine = Machine::with_workspace();
    machine.program(
        "checkout/scripts/setup.sh",
        "[ $1 != flow ] || [ -e ~/fix ]",
    );
    install_twice(&machine, &[]);
}

#[test]
fn options_of_cargo_install_apply_to_both_programs() {
    assert_eq!(
        cargo_calls("--debug"),
        [
            "--path broker --debug",
            "--path ~/checkout/flow/worker --debug"
        ]
    );
    assert_eq!(
        cargo_calls("--git URL --tag v1"),
        [
            "thalweg-broker --git URL --tag v1",
            "flow-worker --git URL --tag v1"
        ]
    );
}

#[test]
fn options_of_the_broker_leave_the_worker_out() {
    assert_eq!(cargo_calls("--broker-only"), ["--path broker"]);
    assert_eq!(
        cargo_calls("--edge"),
        ["--path broker --no-default-features --profile edge"]
    );
    for options in [
        "--no-default-features",
        "--features http-api",
        "-Fhttp-api",
        "--profile=dist",
        "--target t",
    ] {
        assert_eq!(cargo_calls(options), [format!("--path broker {options}")]);
    }
}

#[test]
fn an_archive_is_verified_and_installed_without_cargo() {
    let machine = Machine::new();
    machine.pack(Some("echo thalweg-flow 9"));
    machine.install(&[ARCHIVE, "--broker-only"]).unwrap();
    assert_eq!(machine.installed(), ["thalweg"]);
    let printed = machine.install(&[ARCHIVE]).unwrap();
    assert!(
        printed.contains("checksum is correct") && printed.contains("is not on PATH"),
        "{printed}"
    );
    assert_eq!(machine.installed(), BOTH);
    assert_eq!(
        machine.run("my root/bin/thalweg-flow", &[]).unwrap(),
        "thalweg-flow 9\n"
    );
    assert!(!machine.path("calls").exists());
}

#[test]
fn an_archive_may_lack_its_checksum_and_the_worker() {
    let machine = Machine::new();
    machine.pack(None);
    fs::remove_file(machine.path(&format!("{ARCHIVE}.sha256"))).unwrap();
    let printed = machine.install(&[ARCHIVE]).unwrap();
    assert!(
        printed.contains("not verified") && printed.contains("only the broker"),
        "{printed}"
    );
    assert_eq!(machine.installed(), ["thalweg"]);
}

#[test]
fn an_unpacked_archive_installs_itself() {
    let machine = Machine::new();
    machine.pack(Some("true"));
    output(machine.0.path(), "tar", &["-xf", ARCHIVE]).unwrap();
    machine
        .run("release/scripts/install.sh", &["--root=my root"])
        .unwrap();
    assert_eq!(machine.installed(), BOTH);
}

#[test]
fn a_bad_archive_installs_nothing() {
    let machine = Machine::new();
    let assert_rejected = |args: &[&str], reason: &str| {
        let printed = machine.install(args).unwrap_err();
        assert!(printed.contains(reason), "{printed}");
        assert_eq!(machine.installed(), [""; 0]);
    };
    machine.pack(Some("exit 127"));
    assert_rejected(&[ARCHIVE], "thalweg-flow does not start");
    assert_rejected(&[ARCHIVE, "--edge"], "already built");
    assert_rejected(&["absent.tar.gz"], "is not a file");
    assert_rejected(&["broker"], "not a complete .tar.gz");
    output(machine.0.path(), "tar", &["-czf", "other.tar.gz", "tools"]).unwrap();
    assert_rejected(&["other.tar.gz"], "it has no thalweg");

    let whole = fs::read(machine.path(ARCHIVE)).unwrap();
    fs::write(machine.path(ARCHIVE), &whole[..whole.len() - 9]).unwrap();
    assert_rejected(&[ARCHIVE], "does not match the checksum");
    fs::remove_file(machine.path(&format!("{ARCHIVE}.sha256"))).unwrap();
    assert_rejected(&[ARCHIVE], "not a complete .tar.gz");
}
