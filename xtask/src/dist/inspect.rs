//! Checks that a built program will start on another machine, and that the edge build is small
//! enough.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use super::{VERSION, output};

/// The size limit of the edge build.
const EDGE_BYTES_MAX: usize = 37_000_000;

/// Name prefixes of the C and C++ runtime libraries. Even a minimal Debian has them.
const RUNTIME_LIBRARIES: [&str; 8] = [
    "ld-linux",
    "libc.so",
    "libdl.so",
    "libgcc_s.so",
    "libm.so",
    "libpthread.so",
    "librt.so",
    "libstdc++.so",
];

/// The newest symbol versions of RHEL 9 and Amazon Linux 2023.
const SYMBOL_VERSIONS_MAX: [(&str, &[u32]); 5] = [
    ("GLIBC", &[2, 34]),
    ("GLIBCXX", &[3, 4, 29]),
    ("CXXABI", &[1, 3, 13]),
    ("CXXABI_TM", &[1]),
    ("GCC", &[11, 0]),
];

/// The properties of a build that decide which checks apply.
#[derive(Clone, Copy)]
pub(super) struct Build {
    pub(super) is_edge: bool,
    pub(super) is_static: bool,
}

pub(super) fn check_broker(binary: &[u8], build: Build) -> Result<()> {
    ensure!(
        !build.is_edge || binary.len() <= EDGE_BYTES_MAX,
        "the edge build has {} bytes; the limit is {EDGE_BYTES_MAX}",
        binary.len()
    );
    ensure!(
        !build.is_static || !needs_loader(binary)?,
        "the binary needs a dynamic loader and would not start in an empty image"
    );
    Ok(())
}

/// Fails if a Linux program needs a library or a symbol version that RHEL 9 lacks.
pub(super) fn check_portable(program: &Path) -> Result<()> {
    let sections = dynamic_sections(program)?;
    let checked =
        check_libraries(&shared_libraries(program)?).and_then(|()| check_symbols(&sections));
    checked.with_context(|| program.display().to_string())
}

fn check_symbols(sections: &str) -> Result<()> {
    let names = sections
        .lines()
        .filter_map(|line| line.split_once("Name: ")?.1.split(' ').next());
    let missing = Vec::from_iter(names.filter(|name| is_in_rhel_9(name) != Some(true)));
    ensure!(
        missing.is_empty(),
        "it needs {}, which RHEL 9 lacks",
        missing.join(", ")
    );
    ensure!(
        !sections.contains("(RPATH)") && !sections.contains("(RUNPATH)"),
        "it looks for libraries in a directory of this machine"
    );
    Ok(())
}

/// `None` for an unknown kind of version.
fn is_in_rhel_9(version: &str) -> Option<bool> {
    let (family, numbers) = version.rsplit_once('_')?;
    let numbers: Option<Vec<u32>> = numbers.split('.').map(|it| it.parse().ok()).collect();
    let (_, newest) = SYMBOL_VERSIONS_MAX.iter().find(|it| it.0 == family)?;
    Some(numbers?.as_slice() <= *newest)
}

fn check_libraries(libraries: &[String]) -> Result<()> {
    for library in libraries {
        ensure!(
            RUNTIME_LIBRARIES
                .iter()
                .any(|name| library.starts_with(name)),
            "it needs {library}, which other machines may lack"
        );
    }
    Ok(())
}

/// Fails unless a prebuilt program starts here, and has the version of the source.
pub(super) fn check_version(program: &Path) -> Result<()> {
    let path = program.to_str().context("the path is not UTF-8")?;
    let printed = output(Path::new("."), path, &["--version"])?;
    ensure!(
        printed.split_whitespace().any(|word| word == VERSION),
        "{path} is {}, but the source has version {VERSION}",
        printed.trim()
    );
    Ok(())
}

/// What a Linux program asks of the dynamic loader, as `readelf` prints it.
fn dynamic_sections(program: &Path) -> Result<String> {
    if cfg!(not(target_os = "linux")) {
        return Ok(String::new());
    }
    let path = program.to_str().context("the path is not UTF-8")?;
    output(
        Path::new("."),
        "env",
        &["LC_ALL=C", "readelf", "--dynamic", "--version-info", path],
    )
}

/// The shared libraries that a dynamic program names.
pub(super) fn shared_libraries(program: &Path) -> Result<Vec<String>> {
    let section = dynamic_sections(program)?;
    let needed = section.lines().filter(|line| line.contains("(NEEDED)"));
    let names = needed.filter_map(|line| line.split(['[', ']']).nth(1));
    Ok(names.map(str::to_owned).collect())
}

/// Whether a 64-bit little-endian ELF file has a program header of type `PT_INTERP`.
fn needs_loader(binary: &[u8]) -> Result<bool> {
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

    const EDGE: Build = Build {
        is_edge: true,
        is_static: true,
    };
    const FULL: Build = Build {
        is_edge: false,
        is_static: true,
    };

    /// An ELF header followed by two program headers of 56 bytes.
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
    fn only_the_edge_build_has_a_size_limit() {
        let mut binary = elf([1, 1]);
        assert!(check_broker(&binary, EDGE).is_ok());
        binary.extend(vec![0; EDGE_BYTES_MAX]);
        assert!(check_broker(&binary, EDGE).is_err());
        assert!(check_broker(&binary, FULL).is_ok());
    }

    #[test]
    fn dynamic_and_static_binaries_are_distinguished() {
        assert!(needs_loader(&elf([1, 3])).unwrap());
        assert!(!needs_loader(&elf([1, 1])).unwrap());
        assert!(needs_loader(&elf([1, 1])[..100]).is_err());
        assert!(needs_loader(b"#!/bin/sh").is_err());
    }

    #[test]
    fn only_the_symbol_versions_of_rhel_9_pass() {
        let check = |name| {
            check_symbols(&format!(
                "  0x0010:   Name: {name}  Flags: none  Version: 9"
            ))
        };
        for name in [
            "GLIBC_2.4",
            "GLIBC_2.34",
            "GLIBCXX_3.4",
            "GLIBCXX_3.4.29",
            "GCC_4.2.0",
        ] {
            check(name).unwrap();
        }
        for name in [
            "GLIBC_2.35",
            "GLIBC_ABI_DT_RELR",
            "GLIBCXX_3.4.30",
            "CXXABI_1.3.15",
            "GCC_12.0.0",
        ] {
            assert!(check(name).unwrap_err().to_string().contains(name));
        }
        check_symbols(" 0x0f (RPATH)  Library rpath: [/opt/lib]").unwrap_err();
        let own = dynamic_sections(&std::env::current_exe().unwrap()).unwrap();
        assert!(own.contains("Name: GLIBC_2."), "{own}");
    }

    #[test]
    fn the_worker_may_need_only_the_runtime_libraries() {
        let mut libraries = shared_libraries(&std::env::current_exe().unwrap()).unwrap();
        assert!(libraries.iter().any(|name| name.starts_with("libc.so")));
        check_libraries(&libraries).unwrap();
        libraries.push("librocksdb.so.7.8".to_owned());
        let error = check_libraries(&libraries).unwrap_err().to_string();
        assert!(error.contains("librocksdb.so.7.8"), "{error}");
    }
}
