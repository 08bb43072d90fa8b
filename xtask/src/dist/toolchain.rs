//! The targets of the programs, and the compilers that they need.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::paths;

/// An architecture that can be cross-compiled.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cross {
    /// The value of `--target`.
    pub(super) name: &'static str,
    pub(super) triple: &'static str,
    archiver: &'static str,
}

const ARMV7: &str = "armv7-unknown-linux-gnueabihf";

pub(super) const CROSS: [Cross; 2] = [
    Cross {
        name: "arm64",
        triple: "aarch64-unknown-linux-musl",
        archiver: "aarch64-linux-gnu-ar",
    },
    Cross {
        name: "armv7",
        triple: ARMV7,
        archiver: "arm-linux-gnueabihf-ar",
    },
];

/// The target without `--target`.
pub(super) fn host() -> String {
    match std::env::consts::ARCH {
        "arm" => ARMV7.to_owned(),
        other if cfg!(target_os = "macos") => format!("{other}-apple-darwin"),
        other => format!("{other}-unknown-linux-musl"),
    }
}

/// Installs what a build for the target needs, and returns the variables for cargo.
pub(super) fn prepare(target: &str, cross: Option<&Cross>) -> Result<Vec<(String, String)>> {
    rustup(target)?;
    if target.ends_with("-apple-darwin") {
        // The wheel's tag promises this release, and C code would default to the build machine's.
        let oldest = ("MACOSX_DEPLOYMENT_TARGET".to_owned(), "11.0".to_owned());
        return Ok(vec![oldest]);
    }
    if let Some(cross) = cross.filter(|cross| cross.triple != host()) {
        return cross_tools(cross);
    }

    let variables = [
        &format!("CC_{}", target.replace('-', "_")),
        "TARGET_CC",
        "CC",
    ];
    let has_compiler = cfg!(target_env = "musl")
        || variables
            .iter()
            .any(|name| std::env::var_os(name).is_some());

    if target.ends_with("-musl") && !has_compiler {
        let status = Command::new(paths::workspace_root().join("scripts/setup.sh"))
            .arg("dist")
            .stdout(std::io::stderr())
            .status()
            .context("cannot run scripts/setup.sh")?;
        ensure!(
            status.success(),
            "cannot install musl-gcc: install a C compiler for {target} and name it in {}",
            variables[0]
        );
    }
    Ok(Vec::new())
}

/// The variables that name the target's C compiler, archiver and linker. Installs them, unless
/// `CC_TRIPLE` names a compiler.
fn cross_tools(cross: &Cross) -> Result<Vec<(String, String)>> {
    let triple = cross.triple.replace('-', "_");
    let variable = format!("CC_{triple}");

    let mut tools = Vec::new();
    let compiler = if let Ok(configured) = std::env::var(&variable) {
        configured
    } else {
        let installed = Command::new(paths::workspace_root().join("scripts/cross-compiler.sh"))
            .arg(cross.name)
            .stderr(Stdio::inherit())
            .output()
            .context("cannot run scripts/cross-compiler.sh")?;
        ensure!(
            installed.status.success(),
            "cannot install a C compiler for {}: install one and name it in {variable}",
            cross.triple
        );
        tools.push((format!("AR_{triple}"), cross.archiver.to_owned()));
        String::from_utf8(installed.stdout)?.trim().to_owned()
    };

    let linker = format!("CARGO_TARGET_{}_LINKER", triple.to_uppercase());
    tools.extend([(linker, compiler.clone()), (variable, compiler)]);
    tools.retain(|(name, _)| std::env::var_os(name).is_none());
    Ok(tools)
}

/// Makes cargo build against the old C and C++ libraries of `setup.sh sysroot`, if they are
/// installed or can be. Returns the target that it has named for that.
pub(super) fn use_sysroot(cargo: &mut Command) -> Result<Option<String>> {
    if cfg!(not(target_os = "linux")) {
        return Ok(None);
    }
    let mut setup = crate::cargo::script("scripts/setup.sh sysroot");
    if !setup.stdout(std::io::stderr()).status()?.success() {
        eprintln!("warning: the worker is built against the libraries of this machine");
        return Ok(None);
    }

    let architecture = std::env::consts::ARCH;
    let tools = paths::cache_dir()?.join("sysroot/bin");
    let triple = format!("{architecture}_unknown_linux_gnu");
    for (variable, tool) in [
        (format!("CC_{triple}"), "gcc"),
        (format!("CXX_{triple}"), "g++"),
        (format!("AR_{triple}"), "ar"),
        (
            format!("CARGO_TARGET_{}_LINKER", triple.to_uppercase()),
            "gcc",
        ),
    ] {
        cargo.env(
            variable,
            tools.join(format!("{architecture}-conda-linux-gnu-{tool}")),
        );
    }
    // The target's own directory keeps these libraries apart from those of other builds.
    let target = format!("{architecture}-unknown-linux-gnu");
    cargo.args(["--target", &target]);
    Ok(Some(target))
}

/// Installs the standard library for the target. A cargo without rustup brings its own.
fn rustup(target: &str) -> Result<()> {
    match Command::new("rustup")
        .args(["target", "add", target])
        .status()
    {
        Ok(status) => {
            ensure!(
                status.success(),
                "rustup target add {target} ended with {status}"
            );
            Ok(())
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error).context("cannot run rustup"),
    }
}
