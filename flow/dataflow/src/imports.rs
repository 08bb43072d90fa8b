//! Packages: the types, states and functions that a file imports.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use flow_yaml::Error;
use heck::{ToSnakeCase, ToUpperCamelCase};

use crate::Files;
use crate::grammar::{Dependency, Function, Import, Package, Text, TypeDefinition};
use crate::schema::{Definition, Definitions, Resolver, lookup};
use crate::source::Source;

const DEPTH_MAX: usize = 16;

/// A file, by its path from the dataflow's directory.
#[derive(Clone, Copy)]
pub(crate) struct Origin<'a> {
    /// The file's name, as messages show it.
    pub(crate) file: &'a str,
    pub(crate) directory: &'a Path,
    pub(crate) text: &'a str,
}

/// Entries of a Cargo.toml's `dependencies`. A `path` starts at the dataflow's directory.
pub(crate) type Dependencies = Vec<(String, toml::Table)>;

/// The code of an operator.
#[derive(Clone)]
pub(crate) struct Code {
    pub(crate) source: Source,
    /// The function's name, if the source has several that could be meant.
    pub(crate) name: Option<String>,
    /// The kind of operator, as its package declares it.
    pub(crate) operator: Option<String>,
    pub(crate) dependencies: Dependencies,
}

/// What the imports of a dataflow add up to. All types share one namespace.
pub(crate) struct Imports<'a> {
    pub(crate) files: &'a mut dyn Files,
    /// Precedes paths in messages.
    pub(crate) root: &'a Path,
    pub(crate) definitions: Definitions,
    pub(crate) functions: BTreeMap<String, Code>,
    /// Each with its file.
    pub(crate) states: BTreeMap<String, (String, TypeDefinition)>,
    /// The namespace and the name of each package.
    pub(crate) packages: Vec<(String, String)>,
}

pub(crate) fn check_version(file: &str, version: &Text) -> Result<(), Error> {
    if matches!(version.value.as_str(), "0.5.0" | "0.6.0") {
        return Ok(());
    }
    let message = format!(
        "apiVersion {} is not supported; use 0.5.0 or 0.6.0",
        version.value
    );
    Err(Error::at(file, version, message))
}

impl Origin<'_> {
    /// The code under `run`.
    pub(crate) fn code(&self, function: &Function, run: &Text) -> Code {
        let code = (run.referenced.line() as usize, run.value.as_str());
        let language = function.lang.unwrap_or_default();
        Code {
            source: Source::embedded(self.file, self.text, code, language),
            name: None,
            operator: function.operator.as_ref().map(|it| it.value.clone()),
            dependencies: function
                .dependencies
                .iter()
                .map(|it| self.dependency(it))
                .collect(),
        }
    }

    fn dependency(&self, dependency: &Dependency) -> (String, toml::Table) {
        let path = dependency.path.as_ref();
        let path = path.map(|path| self.directory.join(path).display().to_string());
        let texts = [
            ("version", &dependency.version),
            ("path", &path),
            ("git", &dependency.git),
            ("branch", &dependency.branch),
            ("rev", &dependency.rev),
            ("tag", &dependency.tag),
        ];
        let mut table: toml::Table = texts
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value.clone()?.into())))
            .collect();
        table.insert("features".to_owned(), dependency.features.clone().into());
        let defaults = dependency.default_features.unwrap_or(true);
        table.insert("default-features".to_owned(), defaults.into());
        (dependency.name.value.clone(), table)
    }
}

fn without_version(package: &str) -> &str {
    package.split_once('@').map_or(package, |(name, _)| name)
}

impl Imports<'_> {
    fn read<T>(
        &mut self,
        path: &Path,
        from: &str,
        at: &flow_yaml::Spanned<T>,
    ) -> Result<(String, String), Error> {
        let joined = self.root.join(path);
        let parts = joined.components().filter(|it| *it != Component::CurDir);
        let shown = PathBuf::from_iter(parts).display().to_string();
        match self.files.read(path) {
            Ok(bytes) => Ok((flow_yaml::decode(&shown, &bytes)?, shown)),
            Err(cause) => Err(Error::at(from, at, format!("cannot read {shown}: {cause}"))),
        }
    }

    /// `development` are the file's `dev.imports`, and `inline` its `packages`.
    pub(crate) fn import(
        &mut self,
        origin: Origin<'_>,
        import: &Import,
        (development, inline): (&[Import], &[Package]),
        depth: usize,
    ) -> Result<(), Error> {
        let wanted = without_version(&import.pkg.value);
        let is_wanted = |it: &Package| format!("{}/{}", it.meta.namespace, it.meta.name) == wanted;
        let error = |message: String| Error::at(origin.file, &import.pkg, message);
        if depth > DEPTH_MAX {
            return Err(error(format!("package {wanted} imports itself")));
        }
        if let Some(package) = inline.iter().find(|package| is_wanted(package)) {
            return self.load(origin, (origin.file, import), package, depth);
        }
        let mut same = development
            .iter()
            .filter(|it| without_version(&it.pkg.value) == wanted);
        let path = same
            .find_map(|it| it.path.as_ref())
            .or(import.path.as_ref());
        let path = path.ok_or_else(|| {
            error(format!(
                "there is no hub: give the directory of package {wanted} as `path`"
            ))
        })?;
        let directory = origin.directory.join(&path.value);
        let (text, file) = self.read(&directory.join("sdf-package.yaml"), origin.file, path)?;
        let package: Package = flow_yaml::parse(&file, &text)?;
        if !is_wanted(&package) {
            let (namespace, name) = (&package.meta.namespace, &package.meta.name);
            return Err(error(format!("{file} is the package {namespace}/{name}")));
        }
        let own = Origin {
            file: &file,
            directory: &directory,
            text: &text,
        };
        self.load(own, (origin.file, import), &package, depth)
    }

    fn load(
        &mut self,
        origin: Origin<'_>,
        (importer, import): (&str, &Import),
        package: &Package,
        depth: usize,
    ) -> Result<(), Error> {
        let mut versions = package.api_version.iter();
        versions.try_for_each(|version| check_version(origin.file, version))?;
        for import in &package.imports {
            self.import(origin, import, (&package.dev.imports, &[]), depth + 1)?;
        }
        let meta = &package.meta;
        self.packages
            .push((meta.namespace.clone(), meta.name.clone()));
        let mut resolver = Resolver {
            file: origin.file,
            declared: &package.types.0,
            definitions: &mut self.definitions,
        };
        for (name, definition) in &package.types.0 {
            resolver.declare(name, definition)?;
        }
        let missing = |what: &str, name: &Text| {
            let message = format!("package {} has no {what} `{}`", meta.name, name.value);
            Error::at(importer, name, message)
        };
        for item in &import.types {
            let found = lookup(&self.definitions, &item.name.value.to_upper_camel_case());
            let found = found.ok_or_else(|| missing("type", &item.name))?;
            if let Some(alias) = &item.alias {
                let entry = self.definitions.entry(alias.to_upper_camel_case());
                entry.or_insert(Definition::Alias(found));
            }
        }
        for item in &import.states {
            let found = package.states.get(&item.name.value);
            let found = found.ok_or_else(|| missing("state", &item.name))?;
            let name = item.alias.as_ref().unwrap_or(&item.name.value);
            self.states
                .insert(name.clone(), (origin.file.to_owned(), found.clone()));
        }
        for item in &import.functions {
            let mut functions = package.functions.0.iter();
            let found = functions.find(|(name, _)| name.value == item.name.value);
            let (name, function) = found.ok_or_else(|| missing("function", &item.name))?;
            let code = match &function.run {
                Some(run) => origin.code(function, run),
                None => self.generated_code(origin, &meta.name, name, function)?,
            };
            let alias = item.alias.as_ref().unwrap_or(&name.value);
            let known = self.functions.insert(alias.clone(), code.clone());
            if known.is_some_and(|known| known.source.text != code.source.text) {
                let message = format!("another function is called `{alias}`; set `alias`");
                return Err(Error::at(importer, &item.name, message));
            }
        }
        Ok(())
    }

    /// A function in the crate that `sdf generate` makes.
    fn generated_code(
        &mut self,
        origin: Origin<'_>,
        package: &str,
        name: &Text,
        function: &Function,
    ) -> Result<Code, Error> {
        let (directory, rust_name) = (
            origin.directory.join("rust").join(package),
            name.value.to_snake_case(),
        );
        let (text, file) = self.read(
            &directory.join(format!("src/{rust_name}.rs")),
            origin.file,
            name,
        )?;
        let (manifest, manifest_file) =
            self.read(&directory.join("Cargo.toml"), origin.file, name)?;
        let mut manifest: toml::Table = manifest.parse().map_err(|cause: toml::de::Error| {
            let before = cause.span().and_then(|span| manifest.get(..span.start));
            let line = before.unwrap_or_default().matches('\n').count() + 1;
            Error::new(&manifest_file, line, 1, cause.message())
        })?;
        let mut dependencies = Dependencies::new();
        if let Some(toml::Value::Table(declared)) = manifest.remove("dependencies") {
            for (name, value) in declared {
                let mut table = match value {
                    toml::Value::Table(table) => table,
                    version => toml::Table::from_iter([("version".to_owned(), version)]),
                };
                if let Some(toml::Value::String(path)) = table.get_mut("path") {
                    *path = directory.join(&path).display().to_string();
                }
                dependencies.push((name, table));
            }
        }
        Ok(Code {
            source: Source {
                file,
                language: flow_udf::Language::Rust,
                text,
            },
            name: Some(rust_name),
            operator: function.operator.as_ref().map(|it| it.value.clone()),
            dependencies,
        })
    }
}
