//! `thalweg schema register` and `check`, which read a schema from a file.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::read::Version;
use super::{deserialize, flag};
use crate::client::http::Method;
use crate::failure::Failure;
use crate::key_value::key_value;
use crate::output::{Format, Output};
use crate::registry::RegistryAccess;

/// Largest file: the registry's largest schema, in UTF-16.
const FILE_BYTES_MAX: u64 = 2 << 20;

#[derive(Args, Debug)]
struct Submission {
    /// Subject name, such as TOPIC-value
    subject: String,
    /// Schema file, or - for standard input
    file: PathBuf,
    /// Schema type [default: from the extension .avsc, .proto or .json, and the content]
    #[arg(
        short = 't',
        long = "type",
        value_name = "TYPE",
        value_enum,
        ignore_case = true
    )]
    kind: Option<Kind>,
    /// An imported schema, by its name in this one; may be repeated
    #[arg(short, long = "reference", value_name = "NAME=SUBJECT[@VERSION]", value_parser = reference)]
    references: Vec<Reference>,
}

#[derive(Args, Debug)]
pub(super) struct RegisterArgs {
    #[command(flatten)]
    submission: Submission,
    /// Normalize the schema, so that equivalent schemas share an id
    #[arg(long)]
    normalize: bool,
    /// The id to give it, in the mode IMPORT
    #[arg(long)]
    id: Option<i32>,
    /// The version to give it
    #[arg(long)]
    version: Option<i32>,
}

#[derive(Args, Debug)]
pub(super) struct CheckArgs {
    #[command(flatten)]
    submission: Submission,
    /// Check against this version only [default: the versions checked at registration]
    #[arg(long)]
    version: Option<String>,
}

#[derive(Clone, Copy, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "UPPERCASE")]
enum Kind {
    Avro,
    Protobuf,
    Json,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Reference {
    name: String,
    subject: String,
    /// -1 for the latest.
    version: i32,
}

impl std::fmt::Display for Reference {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}={}@{}", self.name, self.subject, self.version)
    }
}

fn reference(text: &str) -> Result<Reference, &'static str> {
    const EXPECTED: &str = "expected NAME=SUBJECT or NAME=SUBJECT@VERSION";
    let (name, target) = key_value(text).or(Err(EXPECTED))?;
    let (subject, version) = match target.rsplit_once('@').unwrap_or((&target, "latest")) {
        (subject, "latest") => (subject.to_owned(), -1),
        (subject, number) => (subject.to_owned(), number.parse().or(Err(EXPECTED))?),
    };
    Ok(Reference {
        name,
        subject,
        version,
    })
}

/// Infers the schema type. The content is checked too, because Avro schemas are often kept in
/// `.json` files.
fn kind_of(path: &Path, text: &str) -> Option<Kind> {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    let json = serde_json::from_str::<Value>(text).ok();
    let kind = json.as_ref().and_then(|it| it["type"].as_str());
    match (extension.to_str(), kind) {
        (Some("proto"), _) => Some(Kind::Protobuf),
        (Some("avsc" | "avro"), _) | (_, Some("record" | "enum" | "fixed")) => Some(Kind::Avro),
        (Some("json"), _) | (_, Some("object")) => Some(Kind::Json),
        _ => (json.is_none() && text.contains("message ")).then_some(Kind::Protobuf),
    }
}

impl Submission {
    fn text(&self) -> Result<String, String> {
        let input: Box<dyn Read> = match self.file.to_str() {
            Some("-") => Box::new(io::stdin()),
            _ => Box::new(File::open(&self.file).map_err(|error| error.to_string())?),
        };

        let mut bytes = Vec::new();
        input
            .take(FILE_BYTES_MAX + 1)
            .read_to_end(&mut bytes)
            .map_err(|error| error.to_string())?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(format!("it exceeds {FILE_BYTES_MAX} bytes"));
        }

        let text = thalweg_text::encoding::decode(&bytes).map_err(|error| error.to_string())?;
        if text.trim().is_empty() {
            return Err("it is empty".to_owned());
        }
        Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
    }

    fn body(&self) -> Result<Value, Failure> {
        let name = self.file.display();
        let text = self.text().map_err(|reason| {
            Failure::new(format!("cannot read the schema in {name}")).why(reason)
        })?;
        let kind = self
            .kind
            .or_else(|| kind_of(&self.file, &text))
            .ok_or_else(|| {
                Failure::new(format!("cannot detect the type of the schema in {name}"))
                    .fix("pass --type avro, protobuf or json")
            })?;
        Ok(json!({"schema": text, "schemaType": kind, "references": self.references}))
    }
}

pub(super) async fn register(
    client: &RegistryAccess,
    out: &mut Output,
    args: RegisterArgs,
) -> Result<(), Failure> {
    let (subject, mut body) = (&args.submission.subject, args.submission.body()?);
    for (key, number) in [("id", args.id), ("version", args.version)] {
        if let Some(number) = number {
            body[key] = number.into();
        }
    }

    let query = [("normalize", flag(args.normalize))];
    let mut response = client
        .send(
            Method::POST,
            &["subjects", subject, "versions"],
            &query,
            Some(&body),
        )
        .await?;
    // Older registries respond with the id alone.
    if response.get("version").is_none() {
        response = client
            .send(Method::POST, &["subjects", subject], &query, Some(&body))
            .await?;
    }

    let version: Version = deserialize(response)?;
    match out.format() {
        Format::Json => Ok(out.json(&version)?),
        Format::Table | Format::Plain => Ok(out.rows(&[version])?),
    }
}

#[derive(Deserialize, Serialize)]
struct CompatibilityResult {
    #[serde(rename(deserialize = "is_compatible"))]
    compatible: bool,
    #[serde(default)]
    messages: Vec<String>,
}

pub(super) async fn check(
    client: &RegistryAccess,
    out: &mut Output,
    args: CheckArgs,
) -> Result<(), Failure> {
    let (subject, body) = (&args.submission.subject, args.submission.body()?);
    let mut path = vec!["compatibility", "subjects", subject, "versions"];
    path.extend(args.version.as_deref());
    let result: CompatibilityResult = deserialize(
        client
            .send(Method::POST, &path, &[("verbose", "true")], Some(&body))
            .await?,
    )?;

    if out.format() == Format::Json {
        out.json(&result)?;
    }
    if !result.compatible {
        let failure = Failure::new(format!(
            "the schema is not compatible with subject '{subject}'"
        ));
        return Err(result.messages.into_iter().fold(failure, Failure::why));
    }
    out.notice(format!("the schema is compatible with subject '{subject}'"));
    Ok(())
}
