//! The keys of `dataflow.yaml` and `sdf-package.yaml`. An unknown one is an error.

use flow_udf::Language;
use flow_yaml::{Entries, HumanDuration, Spanned};
use serde::Deserialize;
use serde::de::IgnoredAny;

pub(crate) type Text = Spanned<String>;

macro_rules! mappings {
    ($($(#[$meta:meta])* $name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty,)* })*) => {$(
        #[derive(Clone, Deserialize)]
        #[serde(deny_unknown_fields)]
        $(#[$meta])*
        pub(crate) struct $name { $($(#[$attribute])* pub(crate) $field: $type,)* }
    )*};
}

mappings! {
    Document {
        #[serde(rename = "apiVersion")]
        _api_version: Text,
        meta: Meta,
        #[serde(default)]
        imports: Vec<Import>,
        #[serde(default)]
        config: Config,
        #[serde(default)]
        types: Entries<TypeDefinition>,
        #[serde(default)]
        topics: Entries<Topic>,
        #[serde(default)]
        schedule: Entries<Schedule>,
        services: Spanned<Entries<Service>>,
        #[serde(default)]
        packages: Vec<Package>,
        #[serde(default)]
        dev: Development,
    }
    Package {
        #[serde(rename = "apiVersion")]
        api_version: Option<Text>,
        meta: Meta,
        #[serde(default)]
        imports: Vec<Import>,
        #[serde(default)]
        types: Entries<TypeDefinition>,
        #[serde(default)]
        states: Entries<TypeDefinition>,
        #[serde(default)]
        functions: Entries<Function>,
        #[serde(default)]
        dev: Development,
    }
    Meta {
        name: String,
        #[serde(rename = "version")]
        _version: Option<String>,
        #[serde(default)]
        namespace: String,
    }
    #[derive(Default)]
    Development {
        converter: Option<Converter>,
        #[serde(default)]
        imports: Vec<Import>,
        #[serde(rename = "topics")]
        _topics: Option<Entries<Topic>>,
    }
    Import {
        pkg: Text,
        path: Option<Text>,
        #[serde(default)]
        types: Vec<Imported>,
        #[serde(default)]
        states: Vec<Imported>,
        #[serde(default)]
        functions: Vec<Imported>,
    }
    Imported {
        name: Text,
        alias: Option<String>,
    }
    #[derive(Default)]
    Config {
        converter: Option<Converter>,
        #[serde(default)]
        consumer: Consumer,
        #[serde(default)]
        producer: Producer,
        #[serde(rename = "dead-letter-topic")]
        dead_letter_topic: Option<Text>,
    }
    #[derive(Default)]
    Consumer {
        default_starting_offset: Option<Start>,
        #[serde(rename = "max_bytes")]
        _max_bytes: Option<u64>,
        #[serde(rename = "isolation")]
        _isolation: Option<String>,
    }
    #[derive(Copy)]
    Start {
        position: Anchor,
        #[serde(default)]
        value: u32,
    }
    #[derive(Default)]
    Producer {
        compression: Option<Text>,
        #[serde(rename = "batch_size")]
        _batch_size: Option<u64>,
        #[serde(rename = "linger_ms")]
        _linger_ms: Option<u64>,
        #[serde(rename = "timeout_ms")]
        _timeout_ms: Option<u64>,
        #[serde(rename = "isolation")]
        _isolation: Option<String>,
    }
    /// A type, with the keys of each place where one can stand. [`TypeDefinition::keys`] lists
    /// those that are set.
    TypeDefinition {
        #[serde(rename = "type")]
        name: Option<Text>,
        #[serde(rename = "type-name", alias = "type_name")]
        type_name: Option<Text>,
        properties: Option<Spanned<Entries<TypeDefinition>>>,
        items: Option<Spanned<Box<TypeDefinition>>>,
        value: Option<Spanned<Box<TypeDefinition>>>,
        #[serde(rename = "oneOf")]
        one_of: Option<Spanned<Entries<TypeDefinition>>>,
        tagging: Option<Spanned<Tagging>>,
        ttl: Option<Spanned<HumanDuration>>,
        optional: Option<Spanned<bool>>,
        serialize: Option<Rename>,
        deserialize: Option<Rename>,
        converter: Option<Spanned<Converter>>,
        from: Option<Text>,
        #[serde(rename = "name")]
        parameter: Option<Text>,
        kind: Option<Spanned<ParameterKind>>,
        list: Option<Spanned<bool>>,
    }
    Rename {
        rename: Text,
    }
    Topic {
        name: Option<Text>,
        schema: Schema,
        #[serde(default)]
        consumer: Consumer,
        #[serde(default)]
        producer: Producer,
        /// SDF ignores it, and one of its examples has it.
        converter: Option<Spanned<Converter>>,
        remote_cluster_profile: Option<Text>,
    }
    Schema {
        key: Option<TypeDefinition>,
        value: TypeDefinition,
    }
    Schedule {
        cron: Text,
    }
    Service {
        sources: Vec<Port>,
        #[serde(default)]
        states: Entries<TypeDefinition>,
        #[serde(default)]
        transforms: Vec<Spanned<Function>>,
        window: Option<Spanned<Window>>,
        partition: Option<Partition>,
        #[serde(default)]
        sinks: Vec<Port>,
    }
    Port {
        #[serde(rename = "type")]
        kind: Spanned<PortKind>,
        id: Option<Text>,
        #[serde(default)]
        transforms: Vec<Spanned<Function>>,
    }
    #[serde(rename_all = "kebab-case")]
    Window {
        tumbling: Option<Spans>,
        sliding: Option<Spans>,
        #[serde(default)]
        watermark: Watermark,
        assign_timestamp: Spanned<Function>,
        #[serde(default)]
        transforms: Vec<Spanned<Function>>,
        partition: Option<Partition>,
        flush: Option<Spanned<Function>>,
    }
    Spans {
        duration: Spanned<HumanDuration>,
        slide: Option<Spanned<HumanDuration>>,
        offset: Option<HumanDuration>,
    }
    #[derive(Default)]
    #[serde(rename_all = "kebab-case")]
    Watermark {
        idleness: Option<HumanDuration>,
        #[serde(alias = "grace_period")]
        grace_period: Option<HumanDuration>,
    }
    #[serde(rename_all = "kebab-case")]
    Partition {
        assign_key: Spanned<Function>,
        #[serde(default)]
        transforms: Vec<Spanned<Function>>,
        update_state: Option<Spanned<Function>>,
    }
    /// An operator of a service, or a function of a package.
    Function {
        operator: Option<Text>,
        run: Option<Text>,
        uses: Option<Text>,
        lang: Option<Language>,
        #[serde(default)]
        dependencies: Vec<Dependency>,
        /// They give the topics of a package that is tested on its own. Otherwise the function's
        /// signature counts.
        #[serde(default)]
        inputs: Vec<TypeDefinition>,
        output: Option<TypeDefinition>,
        #[serde(rename = "states", default)]
        _states: Vec<Imported>,
        with: Option<Spanned<IgnoredAny>>,
    }
    Dependency {
        name: Text,
        version: Option<String>,
        path: Option<String>,
        git: Option<String>,
        branch: Option<String>,
        rev: Option<String>,
        tag: Option<String>,
        #[serde(default)]
        features: Vec<String>,
        #[serde(alias = "default-features")]
        default_features: Option<bool>,
    }
}

/// How a topic's keys or values are encoded.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Converter {
    Json,
    Raw,
}

/// The point of a topic from which a start offset counts.
#[derive(Clone, Copy, Deserialize)]
pub(crate) enum Anchor {
    Beginning,
    End,
    Offset,
}

/// How JSON tells the variants of an enum apart.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Tagging {
    ExternallyTagged,
    Untagged,
}

/// Whether a parameter receives a record's key or its value.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ParameterKind {
    Key,
    Value,
}

/// The type of a service's source or sink.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum PortKind {
    Topic,
    Schedule,
    NoTarget,
}

impl TypeDefinition {
    /// The keys beside `type` that are set, each with the place of its value.
    pub(crate) fn keys(&self) -> impl Iterator<Item = (&'static str, Spanned<()>)> {
        fn place<T>(value: Option<&Spanned<T>>) -> Option<Spanned<()>> {
            value.map(|value| Spanned::new((), value.referenced, value.defined))
        }
        [
            ("type-name", place(self.type_name.as_ref())),
            ("properties", place(self.properties.as_ref())),
            ("items", place(self.items.as_ref())),
            ("value", place(self.value.as_ref())),
            ("oneOf", place(self.one_of.as_ref())),
            ("tagging", place(self.tagging.as_ref())),
            ("ttl", place(self.ttl.as_ref())),
            ("optional", place(self.optional.as_ref())),
            (
                "serialize",
                place(self.serialize.as_ref().map(|it| &it.rename)),
            ),
            (
                "deserialize",
                place(self.deserialize.as_ref().map(|it| &it.rename)),
            ),
            ("converter", place(self.converter.as_ref())),
            ("from", place(self.from.as_ref())),
            ("name", place(self.parameter.as_ref())),
            ("kind", place(self.kind.as_ref())),
            ("list", place(self.list.as_ref())),
        ]
        .into_iter()
        .filter_map(|(key, place)| Some((key, place?)))
    }
}
