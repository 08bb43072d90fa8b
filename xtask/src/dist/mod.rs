//! `cargo xtask dist`: the programs, their release archives with checksums, the wheel and the images.

mod archive;
#[cfg(test)]
mod image_script_tests;
mod images;
mod inspect;
mod licenses;
#[cfg(test)]
mod script_tests;
mod toolchain;
mod wheel;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::paths;
use toolchain::{CROSS, Cross};

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Parser)]
pub(crate) struct Options {
    /// Make a whole release for this architecture: the edge, broker-only and default archives, and
    /// the images
    #[arg(long = "all", conflicts_with_all = ["is_broker_only", "is_edge", "cross"])]
    is_all: bool,
    /// Also pack the broker and its pytest fixture as a Python wheel
    #[arg(long = "wheel", conflicts_with = "is_edge")]
    has_wheel: bool,
    /// Build only the broker
    #[arg(long = "broker-only")]
    is_broker_only: bool,
    /// Also give the worker's notices, for an image whose worker is built separately
    #[arg(long = "worker-notices", requires = "is_broker_only")]
    has_worker_notices: bool,
    /// Build only the broker, without tiered storage
    #[arg(long = "edge")]
    is_edge: bool,
    /// Build only the broker, for arm64 or armv7
    #[arg(long = "target", value_name = "TARGET", value_parser = cross_target)]
    cross: Option<&'static Cross>,
    /// Compile nothing, and take thalweg, thalweg-flow and thalweg-edge from this directory
    #[arg(long, value_name = "DIR", conflicts_with = "cross")]
    programs: Option<PathBuf>,
    /// Fail unless this Git tag names the version of the source, as v1.2.3 does
    #[arg(long)]
    tag: Option<String>,
}

fn cross_target(name: &str) -> Result<&'static Cross> {
    let cross = CROSS.iter().find(|cross| cross.name == name);
    cross.context("expected arm64 or armv7")
}

impl Options {
    fn has_worker(&self) -> bool {
        !self.is_broker_only && !self.is_edge && self.cross.is_none()
    }

    fn prebuilt_broker(&self) -> Option<PathBuf> {
        let name = if self.is_edge {
            "thalweg-edge"
        } else {
            "thalweg"
        };
        self.programs.as_ref().map(|directory| directory.join(name))
    }

    /// The prefix of the archive's name.
    fn product(&self) -> &'static str {
        if self.is_edge {
            "thalweg-edge"
        } else if self.is_broker_only {
            "thalweg-broker"
        } else {
            "thalweg"
        }
    }
}

/// Entry point of the command. Prints the broker's path last, so that scripts can take it.
pub(crate) fn run(options: &Options) -> Result<()> {
    if let Some(tag) = &options.tag {
        ensure!(
            tag.strip_prefix('v') == Some(VERSION),
            "the tag is {tag}, but the source has version {VERSION}"
        );
    }
    if options.is_all {
        images::check_engine()?;
        for is_edge in [true, false] {
            let variant = Options {
                is_edge,
                is_broker_only: true,
                has_wheel: false,
                ..options.clone()
            };
            match variant.prebuilt_broker() {
                Some(path) if is_edge && !path.exists() => {
                    println!("no edge archive, because {} is missing", path.display());
                }
                Some(_) | None => drop(pack(&variant)?),
            }
        }
    }

    let (archive, broker) = pack(options)?;
    if options.is_all {
        println!("{}", images::build_and_save(&archive)?.display());
    }
    println!("{}", broker.display());
    Ok(())
}

/// Writes one archive. Returns its path, and that of a copy of its broker.
fn pack(options: &Options) -> Result<(PathBuf, PathBuf)> {
    let mut target = options
        .cross
        .map_or_else(toolchain::host, |cross| cross.triple.to_owned());
    let broker = match options.prebuilt_broker() {
        Some(path) => {
            check_for_this_machine(&path)?;
            if !inspect::shared_libraries(&path)?.is_empty() {
                target = target.replace("-musl", "-gnu");
            }
            path
        }
        None => build_broker(options, &target)?,
    };
    check_broker(&broker, options, &target)?;
    let worker = options.has_worker().then(|| match &options.programs {
        Some(directory) => {
            let path = directory.join("thalweg-flow");
            check_for_this_machine(&path).map(|()| path)
        }
        None => build_worker(),
    });
    let worker = worker.transpose()?;

    let name = format!("{}-{VERSION}-{target}", options.product());
    let folder = paths::target_dir().join("archives");
    let notices = licenses::notices(&target, worker.is_some() || options.has_worker_notices)?;
    let archive = archive::write(&broker, worker.as_deref(), &notices, &folder, &name)?;
    println!("{}", archive.display());

    let edge = if options.is_edge { "-edge" } else { "" };
    let architecture = options
        .cross
        .map_or_else(String::new, |cross| format!("-{}", cross.name));
    let staged = stage_for_image(&broker, &notices, &format!("{edge}{architecture}"))?;
    if options.has_wheel {
        println!("{}", wheel::write(&staged, &target, &folder)?.display());
    }
    Ok((archive, staged))
}

fn build_broker(options: &Options, target: &str) -> Result<PathBuf> {
    let profile = if options.is_edge { "edge" } else { "dist" };
    let mut cargo = crate::cargo::command(&format!("build --locked --profile {profile}"));
    cargo
        .envs(toolchain::prepare(target, options.cross)?)
        .args(["--target", target])
        .args(["--package", "thalweg-broker", "--bin", "thalweg"])
        .args(options.is_edge.then_some("--no-default-features"));
    build(&mut cargo)?;
    Ok(paths::target_dir().join(format!("{target}/{profile}/thalweg")))
}

fn check_broker(built: &Path, options: &Options, target: &str) -> Result<()> {
    let binary = fs::read(built).with_context(|| built.display().to_string())?;
    let is_static = target.ends_with("-musl");
    let build = inspect::Build {
        is_edge: options.is_edge,
        is_static,
    };
    inspect::check_broker(&binary, build).with_context(|| built.display().to_string())?;
    let linkage = if is_static { "static" } else { "dynamic" };
    println!("thalweg: {} bytes, {linkage}", binary.len());
    Ok(())
}

/// A program that was built for this machine may need its libraries, which is only a warning.
fn check_for_this_machine(path: &Path) -> Result<()> {
    inspect::check_version(path)?;
    if let Err(error) = inspect::check_portable(path) {
        eprintln!("warning: {error:#}");
    }
    Ok(())
}

/// The worker loads DuckDB with `dlopen`, so it cannot be static. RocksDB is linked into it.
fn build_worker() -> Result<PathBuf> {
    let mut cargo = Command::new(paths::workspace_root().join("scripts/flow.sh"));
    cargo
        .env("ROCKSDB_COMPILE", "1")
        .env("CARGO_TARGET_DIR", paths::target_dir())
        .args(["cargo", "build", "--locked", "--release"])
        .args(["--package", "flow-worker", "--bin", "thalweg-flow"])
        // A setting that differs makes cargo keep this RocksDB beside the bindings to the system's.
        // Otherwise each `install.sh` would discard it. All other libraries stay shared.
        .args([
            "--config",
            "profile.release.package.librocksdb-sys.codegen-units=2",
        ]);
    let target = toolchain::use_sysroot(&mut cargo)?;
    build(&mut cargo)?;

    let folder = paths::target_dir().join(target.as_deref().unwrap_or_default());
    let built = folder.join("release/thalweg-flow");
    if target.is_some() {
        inspect::check_portable(&built)?;
    } else {
        check_for_this_machine(&built)?;
    }
    println!("thalweg-flow: {} bytes", fs::metadata(&built)?.len());
    Ok(built)
}

fn build(cargo: &mut Command) -> Result<()> {
    let status = cargo
        .current_dir(paths::workspace_root())
        .status()
        .context("cannot run cargo")?;
    ensure!(status.success(), "the build ended with {status}");
    Ok(())
}

fn output(folder: &Path, program: &str, args: &[&str]) -> Result<String> {
    let output = Command::new(program)
        .args(args)
        .current_dir(folder)
        .output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed: {errors}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Copies the binary to a folder of its own, which can be sent to an image builder as it is.
fn stage_for_image(built: &Path, notices: &str, suffix: &str) -> Result<PathBuf> {
    let folder = paths::target_dir().join(format!("image{suffix}"));
    fs::create_dir_all(folder.join("data"))?;
    let staged = folder.join("thalweg");
    // The prebuilt program may be this very file, which a copy would empty.
    let binary = fs::read(built)?;
    fs::write(&staged, binary)?;
    fs::set_permissions(&staged, fs::metadata(built)?.permissions())?;
    fs::write(folder.join(licenses::FILE), notices)?;
    Ok(staged)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, clap::Error> {
        clap::Parser::try_parse_from(format!("dist {line}").split_whitespace())
    }

    #[test]
    fn a_target_is_chosen_by_name() {
        assert_eq!(parse("").unwrap(), Options::default());
        let options = parse("--target armv7 --edge").unwrap();
        assert!(options.is_edge);
        assert_eq!(options.cross, Some(&CROSS[1]));
        for (wrong, cause) in [
            ("--target", "a value is required"),
            ("--target mips", "expected arm64 or armv7"),
            ("arm64", "unexpected argument"),
            ("--all --edge", "cannot be used with"),
        ] {
            let error = parse(wrong).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn a_wrong_tag_or_program_is_refused_before_anything_is_built() {
        for (line, cause) in [
            ("--tag v0.0.1", "but the source has version"),
            ("--programs /nowhere", "cannot run /nowhere/thalweg"),
        ] {
            let error = run(&parse(line).unwrap()).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn only_the_default_archive_has_the_worker() {
        for (line, name, has_worker) in [
            ("", "thalweg", true),
            ("--broker-only", "thalweg-broker", false),
            ("--edge", "thalweg-edge", false),
            ("--edge --broker-only", "thalweg-edge", false),
            ("--target arm64", "thalweg", false),
        ] {
            let options = parse(line).unwrap();
            assert_eq!(
                (options.product(), options.has_worker()),
                (name, has_worker),
                "{line}"
            );
        }
    }
}
