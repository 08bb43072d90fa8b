//! `cargo xtask dist [--edge] [--target arm64|armv7]`: the binary, its release archive and the archive's checksum.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

use crate::paths;

/// The size limit of the edge build.
const EDGE_BYTES_MAX: usize = 37_000_000;

const USAGE: &str = "usage: cargo xtask dist [--edge] [--target arm64|armv7]";

/// An architecture that can be cross-compiled.
#[derive(Debug, PartialEq, Eq)]
struct Cross {
    /// The value of `--target`.
    name: &'static str,
    triple: &'static str,
    archiver: &'static str,
}

const ARMV7: &str = "armv7-unknown-linux-gnueabihf";

const CROSS: [Cross; 2] = [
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

#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    is_edge: bool,
    cross: Option<&'static Cross>,
}

impl Options {
    fn parse(args: &[String]) -> Result<Self> {
        let mut options = Self::default();
        let mut args = args.iter().map(String::as_str);
        while let Some(arg) = args.next() {
            match arg {
                "--edge" => options.is_edge = true,
                "--target" => {
                    let name = args.next();
                    let cross = CROSS.iter().find(|cross| Some(cross.name) == name);
                    options.cross = Some(cross.context(USAGE)?);
                }
                _ => bail!(USAGE),
            }
        }
        Ok(options)
    }
}

/// Entry point of the command. Prints the binary's path last, so that scripts can take it.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let Options { is_edge, cross } = Options::parse(args)?;
    let host = match std::env::consts::ARCH {
        "arm" => ARMV7.to_owned(),
        other => format!("{other}-unknown-linux-musl"),
    };
    let target = cross.map_or(host.as_str(), |cross| cross.triple);
    rustup(target)?;
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    if let Some(cross) = cross.filter(|cross| cross.triple != host) {
        cargo.envs(cross_tools(cross)?);
    }
    let status = cargo
        .args(["build", "--profile", "dist", "--target", target])
        .args(["--package", "thalweg-broker", "--bin", "thalweg"])
        .args(is_edge.then_some("--no-default-features"))
        .current_dir(paths::workspace_root())
        .status()
        .context("cannot run cargo")?;
    ensure!(
        status.success(),
        "the build ended with {status}; if it found no compiler for C, musl-gcc is in Debian's package musl-tools"
    );
    let built = paths::target_dir().join(target).join("dist/thalweg");
    let binary = fs::read(&built).with_context(|| built.display().to_string())?;
    let is_static = target.ends_with("-musl");
    check(&binary, is_edge, is_static).with_context(|| built.display().to_string())?;
    let linkage = if is_static { "static" } else { "needs glibc" };
    println!("{} bytes, {linkage}", binary.len());
    let suffix = if is_edge { "-edge" } else { "" };
    let name = format!("thalweg{suffix}-{}-{target}", env!("CARGO_PKG_VERSION"));
    let folder = paths::target_dir().join("archives");
    println!("{}", archive(&built, &folder, &name)?.display());
    let architecture = cross.map_or_else(String::new, |cross| format!("-{}", cross.name));
    let placed = place(&built, &format!("{suffix}{architecture}"))?;
    println!("{}", placed.display());
    Ok(())
}

/// The variables that name the target's C compiler, archiver and linker. Installs them, unless `CC_TRIPLE` names a compiler.
fn cross_tools(cross: &Cross) -> Result<Vec<(String, String)>> {
    let triple = cross.triple.replace('-', "_");
    let variable = format!("CC_{triple}");
    let mut tools = Vec::new();
    let compiler = if let Ok(own) = std::env::var(&variable) {
        own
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

fn check(binary: &[u8], is_edge: bool, is_static: bool) -> Result<()> {
    ensure!(
        !is_edge || binary.len() <= EDGE_BYTES_MAX,
        "the edge build has {} bytes; the limit is {EDGE_BYTES_MAX}",
        binary.len()
    );
    ensure!(
        !is_static || !asks_for_loader(binary)?,
        "the binary needs a dynamic loader and would not start in an empty image"
    );
    Ok(())
}

/// Writes `NAME.tar.gz`, which unpacks to `NAME/`, and `NAME.tar.gz.sha256`. Returns the archive's path.
fn archive(binary: &Path, folder: &Path, name: &str) -> Result<PathBuf> {
    let staged = folder.join(name);
    if staged.exists() {
        fs::remove_dir_all(&staged)?;
    }
    fs::create_dir_all(&staged)?;
    fs::copy(binary, staged.join("thalweg"))?;
    for file in ["LICENSE", "README.md"] {
        fs::copy(paths::workspace_root().join(file), staged.join(file))?;
    }
    let file = format!("{name}.tar.gz");
    let args = ["--sort=name", "--owner=0", "--group=0", "-czf", &file, name];
    output(folder, "tar", &args)?;
    fs::remove_dir_all(staged)?;
    let checksum = output(folder, "sha256sum", &[&file])?;
    fs::write(folder.join(format!("{file}.sha256")), checksum)?;
    Ok(folder.join(file))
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
fn place(built: &Path, suffix: &str) -> Result<PathBuf> {
    let folder = paths::target_dir().join(format!("image{suffix}"));
    fs::create_dir_all(folder.join("data"))?;
    let placed = folder.join("thalweg");
    fs::copy(built, &placed)?;
    Ok(placed)
}

/// Whether a 64-bit little-endian ELF file has a program header of type `PT_INTERP`.
fn asks_for_loader(binary: &[u8]) -> Result<bool> {
    const PT_INTERP: u32 = 3;
    ensure!(
        binary.starts_with(b"\x7fELF\x02\x01"),
        "not a 64-bit little-endian ELF file"
    );
    let headers = usize::try_from(u64::from_le_bytes(field(binary, 32)?))?;
    let size = usize::from(u16::from_le_bytes(field(binary, 54)?));
    let count = usize::from(u16::from_le_bytes(field(binary, 56)?));
    for number in 0..count {
        if u32::from_le_bytes(field(binary, headers + number * size)?) == PT_INTERP {
            return Ok(true);
        }
    }
    Ok(false)
}

fn field<const BYTES: usize>(binary: &[u8], at: usize) -> Result<[u8; BYTES]> {
    match binary.get(at..).and_then(|rest| rest.first_chunk()) {
        Some(bytes) => Ok(*bytes),
        None => bail!("the ELF file ends before byte {at}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An ELF header with two program headers of 56 bytes behind it.
    fn elf(types: [u32; 2]) -> Vec<u8> {
        let mut binary = vec![0; 64 + 2 * 56];
        binary[..6].copy_from_slice(b"\x7fELF\x02\x01");
        binary[32] = 64;
        binary[54] = 56;
        binary[56] = 2;
        for (number, kind) in types.into_iter().enumerate() {
            let at = 64 + number * 56;
            binary[at..at + 4].copy_from_slice(&kind.to_le_bytes());
        }
        binary
    }

    #[test]
    fn a_target_is_chosen_by_name() {
        let parse = |line: &str| {
            let args: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
            Options::parse(&args)
        };
        assert_eq!(parse("").unwrap(), Options::default());
        let options = parse("--target armv7 --edge").unwrap();
        assert!(options.is_edge);
        assert_eq!(options.cross, Some(&CROSS[1]));
        for wrong in ["--target", "--target mips", "arm64"] {
            assert_eq!(parse(wrong).unwrap_err().to_string(), USAGE);
        }
    }

    #[test]
    fn only_the_edge_build_has_a_size_limit() {
        let mut binary = elf([1, 1]);
        assert!(check(&binary, true, true).is_ok());
        binary.extend(vec![0; EDGE_BYTES_MAX]);
        assert!(check(&binary, true, true).is_err());
        assert!(check(&binary, false, true).is_ok());
    }

    #[test]
    fn the_archive_has_a_runnable_binary_and_matches_its_checksum() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        archive(Path::new("/bin/echo"), folder, "t").unwrap();
        output(folder, "sha256sum", &["--check", "t.tar.gz.sha256"]).unwrap();
        let files = output(folder, "tar", &["-xvf", "t.tar.gz"]).unwrap();
        assert_eq!(files, "t/\nt/LICENSE\nt/README.md\nt/thalweg\n");
        output(folder, "test", &["-x", "t/thalweg"]).unwrap();
    }

    #[test]
    fn a_dynamic_binary_is_told_from_a_static_one() {
        assert!(asks_for_loader(&elf([1, 3])).unwrap());
        assert!(!asks_for_loader(&elf([1, 1])).unwrap());
        assert!(asks_for_loader(&elf([1, 1])[..100]).is_err());
        assert!(asks_for_loader(b"#!/bin/sh").is_err());
    }
}
