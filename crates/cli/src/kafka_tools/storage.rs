//! `kafka-storage`. A broker prepares its own directories at startup, so `format` stores only the
//! cluster ID and the initial SCRAM users.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use thalweg_credentials::sasl::initial_users::{self, InitialUser};
use thalweg_model::Uuid;

use super::options::{Options, flag, value};
use super::properties;
use crate::output::Output;

const META: &str = "meta.properties";

pub(super) fn run(out: &mut Output, words: &[String]) -> u8 {
    let result = match words.split_first() {
        Some((word, _)) if word == "random-uuid" => random().map(|id| format!("{id}\n")),
        Some((word, rest)) if word == "format" => format_all(rest),
        Some((word, rest)) if word == "info" => info(rest),
        _ => Err("only format, info and random-uuid are supported".to_owned()),
    };
    match result {
        Ok(text) if out.bytes(text.as_bytes()).is_ok() => 0,
        Ok(_) => 1,
        Err(reason) => {
            out.notice_lines(reason);
            1
        }
    }
}

fn random() -> Result<Uuid, String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| format!("cannot generate random bytes: {error}"))?;
    Ok(Uuid::from_random(bytes))
}

/// The log directories and the node ID from the `--config` file.
fn settings(options: &Options) -> Result<(Vec<PathBuf>, String), String> {
    let path = options
        .first_of(&["config", "c"])
        .and_then(|name| options.get(name));
    let pairs = properties::read(path.ok_or("--config is missing")?)?;
    let get = |keys: [&str; 2]| {
        keys.into_iter()
            .find_map(|key| properties::last(&pairs, key))
    };
    let dirs = get(["log.dirs", "log.dir"]).unwrap_or("/tmp/kafka-logs");
    let dirs = dirs.split(',').map(str::trim).filter(|dir| !dir.is_empty());
    let node = get(["node.id", "broker.id"]).unwrap_or("1");
    Ok((dirs.map(PathBuf::from).collect(), node.to_owned()))
}

fn format_all(words: &[String]) -> Result<String, String> {
    let known = [
        value("config"),
        value("c"),
        value("cluster-id"),
        value("t"),
        value("add-scram"),
        value("S"),
        value("release-version"),
        value("r"),
        value("feature"),
        value("f"),
        value("initial-controllers"),
        value("I"),
        flag("ignore-formatted"),
        flag("g"),
        flag("standalone"),
        flag("s"),
        flag("no-initial-controllers"),
        flag("N"),
    ];

    let options = Options::parse(&known, words)?;
    let users = initial_users(&options)?;
    let cluster = options
        .first_of(&["cluster-id", "t"])
        .and_then(|name| options.get(name));
    let cluster = cluster.ok_or("--cluster-id is missing; generate one with random-uuid")?;
    let (dirs, node) = settings(&options)?;
    let ignores = options.first_of(&["ignore-formatted", "g"]).is_some();

    let mut text = String::new();
    for dir in dirs {
        if dir.join(META).exists() {
            let dir = dir.display();
            if !ignores {
                return Err(format!(
                    "Log directory {dir} is already formatted. Use --ignore-formatted to ignore this directory and \
                     format the others."
                ));
            }
            text.push_str("All of the log directories are already formatted.\n");
            continue;
        }
        write(&dir, &node, cluster, &users)
            .map_err(|cause| format!("{}: {cause}", dir.display()))?;
        text.push_str(&format!(
            "Formatting {} for cluster {cluster}.\n",
            dir.display()
        ));
    }
    Ok(text)
}

/// The lines of the users that `--add-scram` names.
fn initial_users(options: &Options) -> Result<String, String> {
    let arguments = ["add-scram", "S"].map(|name| options.all(name)).concat();
    let mut lines = String::new();
    for (number, argument) in (1..).zip(arguments) {
        let user = InitialUser::parse(&argument, random()?.as_bytes());
        let user =
            user.map_err(|error| format!("--add-scram number {number} is invalid: {error}"))?;
        lines.push_str(&user.to_line());
    }
    Ok(lines)
}

/// Writes the users, and then the identity that marks the directory as formatted.
fn write(dir: &Path, node: &str, cluster: &str, users: &str) -> std::io::Result<()> {
    fs::create_dir_all(dir)?;
    if !users.is_empty() {
        // A temporary file is readable only by its owner.
        let mut file = NamedTempFile::new_in(dir)?;
        file.write_all(users.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(dir.join(initial_users::FILE))?;
    }
    let id = random().map_err(std::io::Error::other)?;
    let text = format!("version=1\nnode.id={node}\ndirectory.id={id}\ncluster.id={cluster}\n");
    let temporary = dir.join("meta.properties.tmp");
    fs::write(&temporary, text)?;
    fs::File::open(&temporary)?.sync_all()?;
    fs::rename(temporary, dir.join(META))?;
    fs::File::open(dir)?.sync_all()
}

fn info(words: &[String]) -> Result<String, String> {
    let options = Options::parse(&[value("config"), value("c")], words)?;
    let (dirs, _) = settings(&options)?;
    let mut text = "Found log directory:\n".to_owned();
    for dir in &dirs {
        text.push_str(&format!("  {}\n", dir.display()));
    }
    for dir in &dirs {
        let meta = fs::read_to_string(dir.join(META));
        let status = meta.map_or_else(
            |_| format!("\n{} is not formatted.\n", dir.display()),
            |meta| format!("\nFound metadata: {}\n", meta.trim().replace('\n', ", ")),
        );
        text.push_str(&status);
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_formatted_once() {
        let folder = std::env::temp_dir().join(format!("thalweg-storage-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let (data, file) = (folder.join("data"), folder.join("server.properties"));
        fs::write(&file, format!("node.id=7\nlog.dirs={}\n", data.display())).unwrap();
        let file = file.display().to_string();
        let words = |more: &[&str]| -> Vec<String> {
            let all = ["-t", "abc", "-c", &file]
                .into_iter()
                .chain(more.iter().copied());
            all.map(str::to_owned).collect()
        };

        format_all(&words(&["--standalone"])).unwrap();
        let meta = fs::read_to_string(data.join(META)).unwrap();
        assert!(
            meta.contains("node.id=7\n") && meta.contains("cluster.id=abc\n"),
            "{meta}"
        );
        assert!(
            format_all(&words(&[]))
                .unwrap_err()
                .contains("already formatted")
        );
        format_all(&words(&["--ignore-formatted"])).unwrap();
        assert_eq!(fs::read_to_string(data.join(META)).unwrap(), meta);
        fs::remove_dir_all(folder).unwrap();
    }
}
