//! The definition of a column, as far as it decides what its values mean.

use serde::{Deserialize, Serialize};

use super::tokens::{Token, Words};

pub(super) const BINARY: &str = "binary";

/// The labels of an ENUM or SET. One is none while it is unknown, see `Session::find_labels`.
pub(super) type Labels = Vec<Option<String>>;

/// A column's SQL type, with the parameters that affect its values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Type {
    Integer {
        bytes: u8,
        is_unsigned: bool,
    },
    Float {
        bytes: u8,
        scale: Option<u8>,
    },
    Decimal {
        precision: u8,
        scale: u8,
    },
    Bit(u8),
    Year,
    Date,
    Time(u8),
    DateTime(u8),
    Timestamp(u8),
    /// Text, or bytes if the character set is binary.
    String {
        length: u32,
        is_fixed: bool,
    },
    Enum(Labels),
    Set(Labels),
    Json,
    Geometry,
    Uuid,
    Inet4,
    Inet6,
}

/// Where the values of a column come from if no statement gives them.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Filling {
    Null,
    Constant,
    Counter,
    Expression,
}

/// The definition of one column.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) data_type: Type,
    pub(super) charset: String,
    pub(super) is_nullable: bool,
    pub(super) filling: Filling,
}

/// What decides the meaning of a statement besides its text.
#[derive(Clone, Copy, Default)]
pub(super) struct Dialect {
    pub(super) is_mariadb: bool,
    /// The bits of `sql_mode`.
    pub(super) mode: u64,
}

impl Dialect {
    fn has_real_as_float(self) -> bool {
        self.mode & 1 != 0
    }

    pub(super) fn has_escapes(self) -> bool {
        self.mode & (1 << 20) == 0
    }

    pub(super) fn is_strict(self) -> bool {
        self.mode & (3 << 21) != 0
    }
}

/// The character set that the options of a column or a table name.
pub(super) fn charset(options: Words<'_>) -> Option<String> {
    let phrases = ["CHARACTER SET", "CHAR SET", "CHARSET", "COLLATE"];
    let name = phrases.iter().find_map(|it| options.after(it))?.name()?;
    let name = name.split('_').next()?.to_lowercase();
    match &*name {
        "utf8" => Some("utf8mb3".to_owned()),
        // These collations of MariaDB go with several character sets.
        "uca1400" => None,
        _ => Some(name),
    }
}

impl Column {
    /// Reads a name, a type and attributes. None if the type is unknown.
    pub(super) fn parse(
        mut words: Words<'_>,
        table_charset: &str,
        dialect: Dialect,
    ) -> Option<Self> {
        let name = words.name()?.to_owned();
        let is_serial = words.has("SERIAL");
        let (data_type, own_charset) = parse_type(&mut words, dialect)?;

        let shorthands = [("ASCII", "latin1"), ("UNICODE", "ucs2"), ("BYTE", BINARY)];
        let shorthand = shorthands.iter().find(|(word, _)| words.has(word));
        let named = own_charset.map(str::to_owned).or_else(|| charset(words));
        let charset = named.or(shorthand.map(|(_, charset)| (*charset).to_owned()));

        let is_nullable = !(words.has("NOT NULL") || words.has("PRIMARY KEY") || is_serial);
        let filling = if words.has("AS") {
            Filling::Expression
        } else if is_serial || words.has("AUTO_INCREMENT") {
            Filling::Counter
        } else if !is_nullable
            || words.has("DEFAULT") && !words.has("DEFAULT NULL")
            // Unless `explicit_defaults_for_timestamp` is on, it gets the present time.
            || matches!(data_type, Type::Timestamp(_)) && !words.has("NULL")
        {
            Filling::Constant
        } else {
            Filling::Null
        };
        Some(Self {
            name,
            data_type,
            charset: charset.unwrap_or_else(|| table_charset.to_owned()),
            is_nullable,
            filling,
        })
    }

    pub(super) fn is_named(&self, name: &str) -> bool {
        self.name.to_lowercase() == name.to_lowercase()
    }

    /// Returns the scale of a decimal column.
    pub(super) fn scale(&self) -> Option<u8> {
        match self.data_type {
            Type::Decimal { scale, .. } => Some(scale),
            _ => None,
        }
    }

    /// Whether every value stays as it is, apart from its scale, under a new definition.
    pub(super) fn fits_in(&self, new: &Self, dialect: Dialect) -> bool {
        let is_refilled = match new.filling {
            Filling::Expression => true,
            Filling::Counter => self.filling != Filling::Counter,
            Filling::Null | Filling::Constant => {
                let refuses_null =
                    dialect.is_strict() && !matches!(new.data_type, Type::Timestamp(_));
                self.is_nullable && !new.is_nullable && !refuses_null
            }
        };

        // In strict mode, the statement would have failed at a number that is out of range.
        let keeps_numbers = match (&self.data_type, &new.data_type) {
            (Type::Integer { .. }, Type::Integer { .. })
            | (Type::Decimal { .. }, Type::Decimal { .. }) => {
                dialect.is_strict() && self.scale() <= new.scale()
            }
            _ => false,
        };
        !is_refilled && (keeps_numbers || self.type_fits_in(new))
    }

    pub(super) fn type_fits_in(&self, new: &Self) -> bool {
        use Type::{DateTime, Decimal, Enum, Integer, Set, String, Time, Timestamp};
        let is_binary = self.charset == BINARY;
        let keeps_characters =
            self.charset == new.charset || !is_binary && new.charset == "utf8mb4";
        match (&self.data_type, &new.data_type) {
            (
                Integer { bytes, is_unsigned },
                Integer {
                    bytes: wider,
                    is_unsigned: stays,
                },
            ) if bytes < wider => *is_unsigned || !stays,
            (
                Decimal { precision, scale },
                Decimal {
                    precision: wider,
                    scale: new,
                },
            ) => scale <= new && precision.saturating_sub(*scale) <= wider.saturating_sub(*new),
            (Time(old), Time(new))
            | (DateTime(old), DateTime(new))
            | (Timestamp(old), Timestamp(new)) => old <= new,
            (
                String { length, is_fixed },
                String {
                    length: longer,
                    is_fixed: pads,
                },
            ) => {
                let keeps_padding = !pads || *is_fixed && (!is_binary || length == longer);
                length <= longer && keeps_padding && keeps_characters
            }
            (Enum(old), Enum(new)) => old.iter().all(|label| new.contains(label)),
            (Set(old), Set(new)) => new.starts_with(old),
            (old, new) => old == new,
        }
    }
}

/// Parses a type, and also returns the character set that its name implies.
fn parse_type(words: &mut Words<'_>, dialect: Dialect) -> Option<(Type, Option<&'static str>)> {
    let is_national = words.eat("NATIONAL") || words.starts_with(&["NCHAR", "NVARCHAR"]);
    let name = match words.eat("LONG VARBINARY") {
        true => "mediumblob".to_owned(),
        false => words.name()?.to_lowercase(),
    };
    let is_varying = words.eat_any(&["VARYING", "VARCHAR"]);
    words.eat("PRECISION");

    let arguments = words.group().unwrap_or_default();
    let number = |at: usize| arguments.items().nth(at)?.name()?.parse::<u32>().ok();
    let small = |at: usize| u8::try_from(number(at)?).ok();
    let fraction = small(0).unwrap_or(0).min(6);
    let label = |item: Words<'_>| match item.0 {
        [Token::Quoted(label)] => Some(label.trim_end_matches(' ').to_owned()),
        _ => None,
    };

    let is_unsigned = words.has("UNSIGNED") || words.has("ZEROFILL") || name == "serial";
    let integer = |bytes| Type::Integer { bytes, is_unsigned };
    let float = |bytes| Type::Float {
        bytes,
        scale: small(1),
    };
    let string = |length, is_fixed| Type::String {
        length: number(0).unwrap_or(length),
        is_fixed,
    };
    let data_type = match &*name {
        "tinyint" | "int1" | "bool" | "boolean" => integer(1),
        "smallint" | "int2" => integer(2),
        "mediumint" | "middleint" | "int3" => integer(3),
        "int" | "integer" | "int4" => integer(4),
        "bigint" | "int8" | "serial" => integer(8),
        "float" | "float4" if number(1).is_some() || number(0) <= Some(24) => float(4),
        "real" if dialect.has_real_as_float() => float(4),
        "float" | "float4" | "float8" | "double" | "real" => float(8),
        "decimal" | "dec" | "numeric" | "fixed" => Type::Decimal {
            precision: small(0).filter(|digits| *digits > 0).unwrap_or(10),
            scale: small(1).unwrap_or(0),
        },
        "bit" => Type::Bit(small(0).unwrap_or(1).clamp(1, 64)),
        "year" => Type::Year,
        "date" => Type::Date,
        "time" => Type::Time(fraction),
        "datetime" => Type::DateTime(fraction),
        "timestamp" => Type::Timestamp(fraction),
        "char" | "character" | "nchar" | "binary" => string(1, !is_varying),
        "varchar" | "varcharacter" | "nvarchar" | "varbinary" | "vector" => string(1, false),
        "tinytext" | "tinyblob" => string(0xff, false),
        "text" | "blob" => string(0xffff, false),
        "mediumtext" | "mediumblob" | "long" => string(0xff_ffff, false),
        "longtext" | "longblob" => string(u32::MAX, false),
        "json" if dialect.is_mariadb => string(u32::MAX, false),
        "json" => Type::Json,
        "enum" => Type::Enum(arguments.items().map(label).collect()),
        "set" => Type::Set(arguments.items().map(label).collect()),
        "geometry" | "point" | "linestring" | "polygon" | "multipoint" | "multilinestring"
        | "multipolygon" | "geometrycollection" | "geomcollection" => Type::Geometry,
        "uuid" => Type::Uuid,
        "inet4" => Type::Inet4,
        "inet6" => Type::Inet6,
        _ => return None,
    };

    let charset = match &*name {
        "json" => Some("utf8mb4"),
        _ if name.ends_with("blob") || name.ends_with(BINARY) || name == "vector" => Some(BINARY),
        _ => is_national.then_some("utf8mb3"),
    };
    Some((data_type, charset))
}
