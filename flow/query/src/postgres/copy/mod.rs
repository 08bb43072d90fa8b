//! `COPY`, with which clients read and write rows in bulk.

mod input;
mod output;
mod rows;

use datafusion::sql::sqlparser::ast::{
    CopyLegacyCsvOption, CopyLegacyOption, CopyOption, Ident, ObjectName, Statement,
};

pub(super) use input::CopyIn;
pub(super) use output::CopyOut;

use crate::{Error, Result, syntax};

/// The signature, no flags and no extension.
const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
/// The text format writes each of these characters as a backslash and the letter at its position.
const ESCAPES: (&str, &str) = ("\x08\x0c\n\r\t\x0b", "bfnrtv");

/// The format of the data.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Kind {
    #[default]
    Text,
    Csv,
    Binary,
}

/// The options of a `COPY` statement.
#[derive(Default)]
struct Options {
    kind: Kind,
    delimiter: Option<char>,
    null: Option<String>,
    quote: Option<char>,
    escape: Option<char>,
    has_header: bool,
}

fn unsupported(option: impl std::fmt::Display) -> Error {
    Error::unsupported(format!("the option {option} of COPY is not supported"))
}

/// The query for these columns of a table, or for all.
fn query_of(table: &ObjectName, columns: &[Ident]) -> Result<Statement> {
    let names = Vec::from_iter(columns.iter().map(ToString::to_string)).join(", ");
    let names = if names.is_empty() { "*" } else { &names };
    syntax::parse_one(&format!("SELECT {names} FROM {table}"))
}

impl Options {
    fn new(listed: &[CopyOption], legacy: &[CopyLegacyOption]) -> Result<Self> {
        let mut options = Self::default();
        for option in listed {
            match option {
                CopyOption::Format(name) => {
                    options.kind = match name.value.to_lowercase().as_str() {
                        "text" => Kind::Text,
                        "csv" => Kind::Csv,
                        "binary" => Kind::Binary,
                        _ => return Err(unsupported(option)),
                    }
                }
                CopyOption::Delimiter(delimiter) => options.delimiter = Some(*delimiter),
                CopyOption::Null(text) => options.null = Some(text.clone()),
                CopyOption::Header(has_header) => options.has_header = *has_header,
                CopyOption::Quote(quote) => options.quote = Some(*quote),
                CopyOption::Escape(escape) => options.escape = Some(*escape),
                CopyOption::Encoding(name)
                    if name.replace('-', "").eq_ignore_ascii_case("utf8") => {}
                _ => return Err(unsupported(option)),
            }
        }
        for option in legacy {
            match option {
                CopyLegacyOption::Binary => options.kind = Kind::Binary,
                CopyLegacyOption::Csv(more) => {
                    options.kind = Kind::Csv;
                    for option in more {
                        match option {
                            CopyLegacyCsvOption::Header => options.has_header = true,
                            CopyLegacyCsvOption::Quote(quote) => options.quote = Some(*quote),
                            CopyLegacyCsvOption::Escape(escape) => options.escape = Some(*escape),
                            _ => return Err(unsupported(option)),
                        }
                    }
                }
                CopyLegacyOption::Delimiter(delimiter) => options.delimiter = Some(*delimiter),
                CopyLegacyOption::Null(text) => options.null = Some(text.clone()),
                CopyLegacyOption::Header => options.has_header = true,
                _ => return Err(unsupported(option)),
            }
        }

        let marks = [options.delimiter(), options.quote(), options.escape()];
        if !marks.iter().all(char::is_ascii) {
            return Err(Error::unsupported(
                "the delimiter, the quote and the escape of COPY must be ASCII characters",
            ));
        } else if options.kind != Kind::Csv && options.quote.or(options.escape).is_some() {
            return Err(Error::unsupported("QUOTE and ESCAPE need FORMAT csv"));
        }
        Ok(options)
    }

    fn delimiter(&self) -> char {
        let default = if self.kind == Kind::Csv { ',' } else { '\t' };
        self.delimiter.unwrap_or(default)
    }

    fn null(&self) -> &str {
        let default = if self.kind == Kind::Csv { "" } else { "\\N" };
        self.null.as_deref().unwrap_or(default)
    }

    fn quote(&self) -> char {
        self.quote.unwrap_or('"')
    }

    fn escape(&self) -> char {
        self.escape.unwrap_or(self.quote())
    }
}
