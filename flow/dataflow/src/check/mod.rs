//! Parses and validates a `dataflow.yaml`. The result is a [`Dataflow`], or a list of errors.

mod package;
mod service;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;

use flow_yaml::Error;
use heck::ToUpperCamelCase;

use crate::grammar::{self, Converter, Document, Text};
use crate::imports::{Imports, Origin, check_version};
use crate::model::{Codec, Topic};
use crate::schema::{Resolver, Type};
use crate::{Dataflow, Files, Schedule};

const COMPRESSIONS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// Keeps the errors of all items, so that one run reports the mistakes of each.
fn all<T>(results: impl Iterator<Item = Result<T, Error>>) -> Result<Vec<T>, Vec<Error>> {
    let (mut values, mut errors) = (Vec::new(), Vec::new());
    for result in results {
        match result {
            Ok(value) => values.push(value),
            Err(error) if errors.contains(&error) => {}
            Err(error) => errors.push(error),
        }
    }
    if errors.is_empty() {
        Ok(values)
    } else {
        Err(errors)
    }
}

/// The state of the validation of one document.
struct Checker<'a> {
    origin: Origin<'a>,
    document: &'a Document,
    imports: Imports<'a>,
    dataflow: Dataflow,
}

impl Dataflow {
    /// Checks a dataflow and the packages that it imports. The bodies of operators are left to
    /// their compilers.
    pub fn parse(file: &str, text: &str, files: &mut dyn Files) -> Result<Self, Vec<Error>> {
        // Another version has other keys, which would hide the cause.
        #[derive(serde::Deserialize)]
        struct Header {
            #[serde(rename = "apiVersion")]
            version: Text,
            functions: Option<serde::de::IgnoredAny>,
            services: Option<serde::de::IgnoredAny>,
        }
        let document = flow_yaml::parse(file, text).and_then(|header: Header| {
            check_version(file, &header.version)?;
            match (header.functions, header.services) {
                (Some(_), None) => package::as_dataflow(file, text),
                _ => flow_yaml::parse(file, text),
            }
        });
        let document = document.map_err(|error| vec![error])?;
        let checker = Checker {
            origin: Origin {
                file,
                directory: Path::new(""),
                text,
            },
            document: &document,
            imports: Imports {
                files,
                root: Path::new(file).parent().unwrap_or(Path::new("")),
                definitions: BTreeMap::new(),
                functions: BTreeMap::new(),
                states: BTreeMap::new(),
                packages: Vec::new(),
            },
            dataflow: Self {
                name: document.meta.name.clone(),
                warnings: Vec::new(),
                definitions: BTreeMap::new(),
                topics: Vec::new(),
                services: Vec::new(),
                states: Vec::new(),
                written: Vec::new(),
                dead_letter_topic: None,
                dependencies: Vec::new(),
                packages: Vec::new(),
            },
        };
        checker.check()
    }
}

impl Checker<'_> {
    fn error<T>(&self, at: &flow_yaml::Spanned<T>, message: impl Into<String>) -> Error {
        Error::at(self.origin.file, at, message)
    }

    fn resolver(&mut self) -> Resolver<'_> {
        Resolver {
            file: self.origin.file,
            declared: &self.document.types.0,
            definitions: &mut self.imports.definitions,
        }
    }

    fn check(mut self) -> Result<Dataflow, Vec<Error>> {
        let document = self.document;
        let beside = (&document.dev.imports[..], &document.packages[..]);
        let imports = document.imports.iter();
        all(imports.map(|import| self.imports.import(self.origin, import, beside, 0)))?;
        let types = document
            .types
            .0
            .iter()
            .filter(|(_, it)| !state::is_state(it));
        all(types.map(|(name, definition)| self.resolver().declare(name, definition)))?;
        let topics = document.topics.0.iter();
        self.dataflow.topics = all(topics.map(|(id, topic)| self.topic(id, topic)))?;
        all(document.schedule.0.iter().map(|(_, schedule)| {
            Schedule::parse(&schedule.cron.value).map_err(|cause| self.error(&schedule.cron, cause))
        }))?;
        if let Some(name) = &document.config.dead_letter_topic {
            if self.dataflow.topics().any(|topic| topic == name.value) {
                let message = "the dead-letter topic cannot be one of the `topics`";
                return Err(vec![self.error(name, message)]);
            }
            self.dataflow.dead_letter_topic = Some(self.topic_name(name).map_err(|it| vec![it])?);
        }
        let services = &document.services.value.0;
        if services.is_empty() {
            return Err(vec![
                self.error(&document.services, "there are no services"),
            ]);
        }
        let states = services.iter().enumerate();
        all(states.map(|(index, (_, service))| self.own_states(index, service)))?;
        let indexed = services.iter().enumerate();
        self.dataflow.services =
            all(indexed.map(|(index, (name, service))| self.service(index, name, service)))?;
        Ok(Dataflow {
            definitions: self.imports.definitions,
            packages: self.imports.packages,
            ..self.dataflow
        })
    }

    fn topic_name(&self, name: &Text) -> Result<String, Error> {
        let text = &name.value;
        thalweg_model::check_topic_name(text)
            .map(|()| text.clone())
            .map_err(|cause| self.error(name, format!("'{text}' is not a topic name: {cause}")))
    }

    fn topic(&mut self, id: &Text, topic: &grammar::Topic) -> Result<Topic, Error> {
        let config = &self.document.config;
        if let Some(profile) = &topic.remote_cluster_profile {
            let message = "all topics must be in one cluster; copy this one with a Kafka connector";
            return Err(self.error(profile, message));
        }
        if let Some(converter) = &topic.converter {
            let message = "`converter` has no effect here, as in SDF; move it to `schema.value`";
            self.dataflow.warnings.push(self.error(converter, message));
        }
        let mut resolve = |definition, suffix| {
            let hint = id.value.to_upper_camel_case() + suffix;
            self.resolver()
                .resolve(id, definition, &hint, &["converter"], 0)
        };
        let schema = &topic.schema;
        let key = schema
            .key
            .as_ref()
            .map(|key| resolve(key, "Key"))
            .transpose()?;
        let value = resolve(&schema.value, "Value")?;
        if let Some(converter) = schema.key.as_ref().and_then(|key| key.converter.as_ref())
            && converter.value == Converter::Json
            && !matches!(key.clone().map(Codec::raw), Some(Codec::Json(_)))
        {
            return Err(self.error(converter, "a key of type string or bytes is always raw"));
        }
        let converter = schema.value.converter.as_ref().map(|it| it.value);
        let value = match converter.or(config.converter) {
            Some(Converter::Json) => Codec::Json(value),
            _ if value.is_scalar() || value == Type::bytes() => Codec::raw(value),
            _ => {
                let at = schema.value.name.as_ref().unwrap_or(id);
                return Err(
                    self.error(at, format!("values of type {value} need `converter: json`"))
                );
            }
        };
        let compression = topic.producer.compression.as_ref();
        let compression = compression.or(config.producer.compression.as_ref());
        if let Some(unknown) = compression.filter(|it| !COMPRESSIONS.contains(&&*it.value)) {
            let message = format!(
                "the compression must be one of: {}",
                COMPRESSIONS.join(", ")
            );
            return Err(self.error(unknown, message));
        }
        Ok(Topic {
            id: id.value.clone(),
            name: self.topic_name(topic.name.as_ref().unwrap_or(id))?,
            key: key.map(Codec::raw),
            value,
            start: (topic.consumer.default_starting_offset)
                .or(config.consumer.default_starting_offset),
            compression: compression.map(|it| it.value.clone()),
        })
    }
}
