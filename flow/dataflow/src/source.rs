//! An operator's source code: its position in the YAML file, its entry function and, for Rust, that
//! function's signature.

use flow_udf::{Kind, Language, Step};
use flow_yaml::Error;
use syn::spanned::Spanned;

use crate::schema::{Definitions, NUMBERS, Type, lookup};

/// Code with the line numbers of its file, and in Rust also with its columns.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) file: String,
    pub(crate) language: Language,
    pub(crate) text: String,
}

/// What a Rust operator takes and returns.
#[derive(Clone, Debug)]
pub(crate) struct Signature {
    pub(crate) parameters: Vec<Type>,
    /// The result's type, without its `Result`.
    pub(crate) result: Type,
    /// The key among the parameters, without its `Option`.
    pub(crate) key: Option<Type>,
    /// The value among the parameters.
    pub(crate) value: Option<Type>,
    /// The key that it gives to what it passes on.
    pub(crate) new_key: Option<Type>,
    /// The value that it passes on.
    pub(crate) new_value: Type,
}

impl Source {
    /// `code` is a value in `document` that starts at or after `line`.
    pub(crate) fn embedded(
        file: &str,
        document: &str,
        (line, code): (usize, &str),
        language: Language,
    ) -> Self {
        let blank = code.lines().take_while(|line| line.trim().is_empty());
        let lines: Vec<_> = code.lines().skip(blank.count()).collect();
        let first = lines.first().map_or("", |line| line.trim());
        let candidates = document.lines().enumerate().skip(line.saturating_sub(1));
        let (before, column) = candidates
            .take(code.lines().count() + 2)
            .find_map(|(index, text)| Some((index, text.find(first)?)))
            .unwrap_or((line.saturating_sub(1), 0));
        let indent = |line: &str| line.len() - line.trim_start_matches([' ', '\t']).len();
        let own = lines.first().map_or(0, |line| indent(line));
        let mut text = "\n".repeat(before);
        for (index, line) in lines.iter().enumerate() {
            // Other lines may continue a string literal, which must not change.
            if index == 0 && language == Language::Rust {
                text += &" ".repeat(column.saturating_sub(own));
            }
            let removed = if language == Language::Rust { 0 } else { own };
            text += &line[indent(line).min(removed)..];
            text.push('\n');
        }
        Self {
            file: file.to_owned(),
            language,
            text,
        }
    }

    fn error(&self, at: proc_macro2::Span, message: impl Into<String>) -> Error {
        Error::new(&self.file, at.start().line, at.start().column + 1, message)
    }

    fn without_function(&self) -> Error {
        let line = self.text.lines().take_while(|line| line.is_empty()).count() + 1;
        let example = match self.language {
            Language::Rust => "fn name(…) -> Result<…>`; for other languages set `lang",
            Language::JavaScript => "function name(…)",
            Language::Python => "def name(…):",
        };
        let message = format!("the code must define a function, as in `{example}`");
        Error::new(&self.file, line, 1, message)
    }

    /// The function `wanted`, or else the last one at the top level. In Rust, also its declaration.
    pub(crate) fn step(
        &self,
        kind: Kind,
        wanted: Option<&str>,
    ) -> Result<(Step, Option<syn::Signature>), Error> {
        let step = |name: String, line, source| Step {
            kind,
            name,
            source,
            file: self.file.clone(),
            line,
        };
        let keywords: &[_] = match self.language {
            Language::Rust => {
                let (signature, source) = self.rust_function(wanted)?;
                let line = signature.ident.span().start().line;
                return Ok((
                    step(signature.ident.to_string(), line, source),
                    Some(signature),
                ));
            }
            Language::JavaScript => &["function ", "async function "],
            Language::Python => &["def "],
        };
        let functions = self.text.lines().zip(1..).filter_map(|(text, line)| {
            let rest = keywords.iter().find_map(|word| text.strip_prefix(word))?;
            Some((rest.split_once('(')?.0.trim().to_owned(), line))
        });
        let (name, line) = functions.last().ok_or_else(|| self.without_function())?;
        Ok((step(name, line, self.text.clone()), None))
    }

    /// Returns the signature of a Rust function, and the text without SDF's attribute.
    fn rust_function(&self, wanted: Option<&str>) -> Result<(syn::Signature, String), Error> {
        let file = syn::parse_file(&self.text).map_err(|cause| {
            if !self.text.contains("fn ") {
                return self.without_function();
            }
            let mut error = self.error(cause.span(), format!("not valid Rust: {cause}"));
            error.line = error.line.max(self.without_function().line);
            error
        })?;
        let (mut found, mut text) = (None, self.text.clone().into_bytes());
        for item in file.items {
            let syn::Item::Fn(function) = item else {
                continue;
            };
            for attribute in function.attrs.iter().filter(|it| it.path().is_ident("sdf")) {
                let bytes = text[attribute.span().byte_range()].iter_mut();
                bytes
                    .filter(|byte| **byte != b'\n')
                    .for_each(|byte| *byte = b' ');
            }
            if wanted.is_none_or(|name| function.sig.ident == name) {
                found = Some(function.sig);
            }
        }
        let signature = found.ok_or_else(|| self.without_function())?;
        Ok((signature, String::from_utf8_lossy(&text).into_owned()))
    }

    fn resolve(&self, written: &syn::Type, definitions: &Definitions) -> Result<Type, Error> {
        let inner = |inner| self.resolve(inner, definitions).map(Box::new);
        if let syn::Type::Tuple(tuple) = written {
            match Vec::from_iter(&tuple.elems)[..] {
                [] => return Ok(Type::Null),
                [key, value] => return Ok(Type::Pair(inner(key)?, inner(value)?)),
                _ => {}
            }
        }
        let Some((name, argument)) = path_of(written) else {
            let message = "expected a declared type, by value, such as `String` for `string`";
            return Err(self.error(written.span(), message));
        };
        Ok(match (name.as_str(), argument) {
            ("Vec", Some(item)) => Type::List(inner(item)?),
            ("Option", Some(value)) => Type::Option(inner(value)?),
            ("String", _) => Type::String,
            ("Bytes", _) => Type::bytes(),
            ("bool", _) => Type::Bool,
            _ => (NUMBERS.into_iter().find(|it| *it == name).map(Type::Number))
                .or_else(|| lookup(definitions, &name))
                .ok_or_else(|| {
                    self.error(
                        written.span(),
                        format!("type `{name}` is not declared under `types`"),
                    )
                })?,
        })
    }

    /// Checks that a declaration suits its kind of operator.
    pub(crate) fn signature(
        &self,
        kind: Kind,
        declared: &syn::Signature,
        definitions: &Definitions,
    ) -> Result<Signature, Error> {
        let form = match kind {
            Kind::Map | Kind::Call => "(value: T) -> Result<U>",
            Kind::Filter => "(value: T) -> Result<bool>",
            Kind::FilterMap => "(value: T) -> Result<Option<U>>",
            Kind::FlatMap => "(value: T) -> Result<Vec<U>>",
            Kind::AssignTimestamp => "(value: T, timestamp: i64) -> Result<i64>",
            Kind::AssignKey => "(value: T) -> Result<String>",
            Kind::UpdateState => "(value: T) -> Result<()>",
            Kind::Flush => "() -> Result<U>",
        };
        let name = &declared.ident;
        let mismatch = || {
            self.error(
                name.span(),
                format!("{kind} needs the form `fn {name}{form}`"),
            )
        };
        let mut parameters = Vec::new();
        for parameter in &declared.inputs {
            let syn::FnArg::Typed(parameter) = parameter else {
                return Err(mismatch());
            };
            parameters.push(self.resolve(&parameter.ty, definitions)?);
        }
        let result = result_of(declared).filter(|_| declared.asyncness.is_none());
        let result = self.resolve(result.ok_or_else(mismatch)?, definitions)?;
        let record = match (kind, &parameters[..]) {
            (Kind::AssignTimestamp, [record @ .., Type::Number("i64")]) => record,
            (Kind::AssignTimestamp, _) => return Err(mismatch()),
            (_, record) => record,
        };
        let (key, value) = match (kind == Kind::Flush, record) {
            (true, []) => (None, None),
            (false, [value]) => (None, Some(value.clone())),
            (false, [Type::Option(key), value]) => (Some((**key).clone()), Some(value.clone())),
            _ => return Err(mismatch()),
        };
        let produced = match (kind, &result) {
            (Kind::FilterMap | Kind::Flush, Type::Option(item))
            | (Kind::FlatMap, Type::List(item)) => Some(&**item),
            (Kind::Map | Kind::Flush, all) => Some(all),
            (Kind::Filter, Type::Bool)
            | (Kind::AssignTimestamp, Type::Number("i64"))
            | (Kind::UpdateState, Type::Null) => None,
            (Kind::AssignKey, key) if key.is_scalar() => None,
            _ => return Err(mismatch()),
        };
        let (new_key, new_value) = match produced {
            Some(Type::Pair(key, value)) => match &**key {
                Type::Option(key) => (Some((**key).clone()), (**value).clone()),
                _ => return Err(self.error(name.span(), "a key must be an `Option`")),
            },
            other => (None, other.or(value.as_ref()).ok_or_else(mismatch)?.clone()),
        };
        Ok(Signature {
            parameters,
            result,
            key,
            value,
            new_key,
            new_value,
        })
    }
}

/// The last name of a path, and its first type argument.
fn path_of(written: &syn::Type) -> Option<(String, Option<&syn::Type>)> {
    let syn::Type::Path(path) = written else {
        return None;
    };
    let last = path.path.segments.last()?;
    let argument = match &last.arguments {
        syn::PathArguments::AngleBracketed(list) => match list.args.first() {
            Some(syn::GenericArgument::Type(argument)) => Some(argument),
            _ => None,
        },
        _ => None,
    };
    Some((last.ident.to_string(), argument))
}

/// The `T` of a function that returns `Result<T>`.
pub(crate) fn result_of(declared: &syn::Signature) -> Option<&syn::Type> {
    let syn::ReturnType::Type(_, written) = &declared.output else {
        return None;
    };
    path_of(written).filter(|(name, _)| name == "Result")?.1
}
