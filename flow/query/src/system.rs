//! The parts of `information_schema` and `pg_catalog` that list tables and columns.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock};

use flow_model::{DataType, Field, Value};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use postgres_types::{Kind, Type};

use crate::catalog::{DATABASE, DEFAULT_SCHEMA};
use crate::dialect::KEYWORDS;
use crate::postgres::data_type::{postgres_type, sql_name};
use crate::{Catalog, Result, Rows, Scan, Table, TableName, columns};

pub(crate) const PG_CATALOG: &str = "pg_catalog";
const INFORMATION_SCHEMA: &str = "information_schema";
/// The only role may only read.
const PRIVILEGES: &str = "{thalweg=r/thalweg}";
/// PostgreSQL adds the size of a length word to type modifiers.
pub(crate) const MODIFIER_BASE: i64 = 4;

/// What a system table has one row for.
#[derive(Clone, Copy, PartialEq)]
enum Subject {
    Nothing,
    Database,
    Keyword,
    Type,
    Schema,
    Table,
    Column,
}

/// What a column of a system table holds.
#[derive(Clone, Copy)]
enum Fact {
    Text(&'static str),
    Zero,
    Unknown,
    False,
    True,
    SchemaId,
    SchemaName,
    TableId,
    Name,
    IsVisible,
    ColumnName,
    Position,
    TypeId,
    TypeName,
    ShortTypeName,
    ArrayTypeId,
    ElementTypeId,
    TypeKind,
    TypeLength,
    /// The id of the schema `pg_catalog`, and of the only tablespace.
    CatalogId,
    /// The function that reads the binary form.
    TypeReceive,
    NullText,
    NullNumber,
    NullList,
    Modifier,
    /// The precision in bits, or for a decimal in digits.
    Precision,
    Scale,
    NotNull,
    IsNullable,
}

type Columns = &'static [(&'static str, Fact)];

/// Names with the same fact are separated by spaces.
fn definition(schema: &str, name: &str) -> Option<(Subject, Columns)> {
    use Fact::*;
    Some(match (schema, name) {
        (INFORMATION_SCHEMA, "schemata") => (
            Subject::Schema,
            &[
                ("catalog_name", Text(DATABASE)),
                ("schema_name", SchemaName),
            ],
        ),
        (INFORMATION_SCHEMA, "tables") => (
            Subject::Table,
            &[
                ("table_catalog", Text(DATABASE)),
                ("table_schema", SchemaName),
                ("table_name", Name),
                ("table_type", Text("BASE TABLE")),
            ],
        ),
        (INFORMATION_SCHEMA, "columns") => (
            Subject::Column,
            &[
                ("table_catalog", Text(DATABASE)),
                ("table_schema", SchemaName),
                ("table_name", Name),
                ("column_name", ColumnName),
                ("ordinal_position", Position),
                ("is_nullable", IsNullable),
                ("data_type", TypeName),
                ("udt_catalog", Text(DATABASE)),
                ("udt_schema", Text(PG_CATALOG)),
                ("udt_name", ShortTypeName),
                ("column_default", NullText),
                ("character_maximum_length", NullNumber),
                ("numeric_precision", Precision),
                ("numeric_scale", Scale),
                ("is_identity is_updatable", Text("NO")),
                ("is_generated", Text("NEVER")),
            ],
        ),
        (INFORMATION_SCHEMA, "table_constraints" | "key_column_usage") => (
            Subject::Nothing,
            &[
                (
                    "constraint_catalog constraint_schema constraint_name constraint_type",
                    Text(""),
                ),
                (
                    "table_catalog table_schema table_name column_name",
                    Text(""),
                ),
                ("ordinal_position", Zero),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_stat_user_tables") => (
            Subject::Table,
            &[
                ("relid", TableId),
                ("schemaname", SchemaName),
                ("relname", Name),
                ("n_live_tup", NullNumber),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_views" | "pg_matviews") => (
            Subject::Nothing,
            &[("schemaname viewname matviewname definition", Text(""))],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_index") => (
            Subject::Nothing,
            &[
                ("indexrelid indrelid", Zero),
                ("indisprimary indisunique", False),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_get_keywords") => {
            (Subject::Keyword, &[("word", NullText)])
        }
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_constraint") => (
            Subject::Nothing,
            &[
                ("oid conrelid confrelid conindid contypid", Zero),
                ("conname contype", Text("")),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_tablespace") => (
            Subject::Database,
            &[("oid", CatalogId), ("spcname", Text("pg_default"))],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_roles") => (
            Subject::Database,
            &[("oid", Zero), ("rolname", Text(DATABASE))],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_am") => {
            (Subject::Nothing, &[("oid", Zero), ("amname", Text(""))])
        }
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_attrdef") => (
            Subject::Nothing,
            &[("adrelid adnum", Zero), ("adbin", Text(""))],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_description") => (
            Subject::Nothing,
            &[
                ("objoid classoid objsubid", Zero),
                ("description", Text("")),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_database") => (
            Subject::Database,
            &[
                ("oid datdba", Zero),
                ("encoding", Zero),
                ("datcollate datctype", Text("C")),
                ("datacl", NullList),
                ("dattablespace", CatalogId),
                ("datname", Text(DATABASE)),
                ("datallowconn", True),
                ("datistemplate", False),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_type") => (
            Subject::Type,
            &[
                ("oid", TypeId),
                ("typname", ShortTypeName),
                ("typtype", TypeKind),
                ("typlen", TypeLength),
                ("typdelim", Text(",")),
                ("typelem", ElementTypeId),
                ("typnamespace", CatalogId),
                ("typnotnull", False),
                ("typtypmod", Unknown),
                ("typbasetype typrelid typcollation", Zero),
                ("typarray", ArrayTypeId),
                ("typreceive typsend", TypeReceive),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_namespace") => (
            Subject::Schema,
            &[
                ("oid", SchemaId),
                ("nspname", SchemaName),
                ("nspowner", Zero),
                ("nspacl", NullList),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_tables") => (
            Subject::Table,
            &[
                ("schemaname", SchemaName),
                ("tablename", Name),
                ("tableowner", Text(DATABASE)),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_class") => (
            Subject::Table,
            &[
                ("oid", TableId),
                ("relname", Name),
                ("relnamespace", SchemaId),
                ("relisvisible", IsVisible),
                ("relkind", Text("r")),
                ("reloptions", NullList),
                ("relacl", Text(PRIVILEGES)),
                ("reltuples", Unknown),
                ("relpersistence", Text("p")),
                ("relreplident", Text("d")),
                (
                    "relowner relam relchecks reltablespace reloftype reltoastrelid",
                    Zero,
                ),
                (
                    "relhasindex relhasrules relhastriggers relispartition",
                    False,
                ),
                ("relrowsecurity relforcerowsecurity", False),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_attribute") => (
            Subject::Column,
            &[
                ("attrelid", TableId),
                ("attname", ColumnName),
                ("attnum", Position),
                ("atttypid", TypeId),
                ("atttypmod", Modifier),
                ("attlen attstattarget", Unknown),
                ("attcollation", Zero),
                ("attacl", Text(PRIVILEGES)),
                ("attstorage", Text("p")),
                ("attnotnull", NotNull),
                ("attisdropped atthasdef", False),
                ("attidentity attgenerated attcompression", Text("")),
            ],
        ),
        _ => return None,
    })
}

impl Fact {
    fn data_type(self) -> DataType {
        match self {
            Self::Zero
            | Self::Unknown
            | Self::SchemaId
            | Self::TableId
            | Self::Position
            | Self::TypeId
            | Self::ArrayTypeId
            | Self::ElementTypeId
            | Self::TypeLength
            | Self::CatalogId
            | Self::NullNumber
            | Self::Precision
            | Self::Scale
            | Self::Modifier => DataType::BigInt,
            Self::False | Self::True | Self::IsVisible | Self::NotNull => DataType::Boolean,
            Self::NullList => DataType::array(DataType::String),
            _ => DataType::String,
        }
    }

    fn constant(self) -> Option<Value> {
        Some(match self {
            Self::Text(text) => text.into(),
            Self::Zero => Value::Int(0),
            Self::CatalogId => object_id(&PG_CATALOG),
            Self::Unknown => Value::Int(-1),
            Self::False => Value::Bool(false),
            Self::True => Value::Bool(true),
            _ => return None,
        })
    }

    fn of_type(self, postgres: &Type) -> Option<Value> {
        Some(match self {
            Self::TypeId => Value::Int(postgres.oid().into()),
            Self::TypeName if matches!(postgres.kind(), Kind::Array(_)) => "ARRAY".into(),
            Self::TypeName => Value::string(sql_name(postgres)),
            Self::ShortTypeName => Value::string(postgres.name()),
            Self::ArrayTypeId => {
                let array = built_in_types().find(|it| *it.kind() == Kind::Array(postgres.clone()));
                Value::Int(array.map_or(0, |it| it.oid().into()))
            }
            Self::ElementTypeId => Value::Int(match postgres.kind() {
                Kind::Array(element) => element.oid().into(),
                _ => 0,
            }),
            Self::TypeLength => Value::Int(match postgres.name() {
                "bool" | "char" => 1,
                "int2" => 2,
                "int4" | "float4" | "date" | "oid" => 4,
                "int8" | "float8" | "time" | "timestamp" | "timestamptz" => 8,
                "interval" | "uuid" => 16,
                "name" => 64,
                "text" | "varchar" | "bpchar" | "bytea" | "numeric" | "json" | "jsonb" => -1,
                _ => return None,
            }),
            Self::TypeKind => Value::string(match postgres.kind() {
                Kind::Pseudo => "p",
                Kind::Range(_) => "r",
                Kind::Multirange(_) => "m",
                _ => "b",
            }),
            Self::TypeReceive => Value::string(match postgres.name() {
                name if name.starts_with('_') => "array_recv".to_owned(),
                name @ ("bool" | "int2" | "int4" | "int8" | "float4" | "float8" | "text"
                | "bytea" | "varchar" | "bpchar" | "name" | "oid" | "char") => {
                    format!("{name}recv")
                }
                name => format!("{name}_recv"),
            }),
            _ => return self.constant(),
        })
    }

    fn of_table(self, table: &TableName, is_visible: bool) -> Option<Value> {
        Some(match self {
            Self::SchemaId => object_id(&table.schema),
            Self::SchemaName => Value::string(&table.schema),
            Self::TableId => object_id(table),
            Self::Name => Value::string(&table.name),
            Self::IsVisible => Value::Bool(is_visible),
            _ => return self.constant(),
        })
    }

    fn of_column(self, index: usize, field: &Field, postgres: &Type) -> Option<Value> {
        Some(match self {
            Self::ColumnName => Value::string(&field.name),
            Self::Position => Value::Int(index as i64 + 1),
            Self::Modifier => Value::Int(match field.data_type {
                DataType::Decimal(precision, scale) => {
                    (i64::from(precision) << 16) + i64::from(scale) + MODIFIER_BASE
                }
                _ => -1,
            }),
            Self::Precision => Value::Int(match (&field.data_type, postgres.name()) {
                (DataType::Decimal(precision, _), _) => i64::from(*precision),
                (_, "int2") => 16,
                (_, "int4") => 32,
                (_, "int8") => 64,
                (_, "float4") => 24,
                (_, "float8") => 53,
                _ => return None,
            }),
            Self::Scale => Value::Int(match (&field.data_type, postgres.name()) {
                (DataType::Decimal(_, scale), _) => i64::from(*scale),
                (_, "int2" | "int4" | "int8") => 0,
                _ => return None,
            }),
            Self::NotNull => Value::Bool(!field.nullable),
            Self::IsNullable => if field.nullable { "YES" } else { "NO" }.into(),
            _ => return self.of_type(postgres),
        })
    }
}

/// The types of PostgreSQL 14, without those of its catalogs' rows.
pub(crate) fn built_in_types() -> impl Iterator<Item = Type> {
    static TYPES: LazyLock<Vec<Type>> =
        LazyLock::new(|| (0..10_000).filter_map(Type::from_oid).collect());
    TYPES.iter().cloned()
}

/// Stays the same while other tables come and go.
fn object_id(name: &impl Hash) -> Value {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    Value::Int((hasher.finish() as u32).into())
}

/// A table whose rows describe the catalog.
pub(crate) struct SystemTable {
    catalog: Arc<dyn Catalog>,
    subject: Subject,
    fields: Vec<Field>,
    facts: Vec<Fact>,
}

impl SystemTable {
    pub(crate) fn find(catalog: &Arc<dyn Catalog>, schema: &str, name: &str) -> Option<Self> {
        let (subject, columns) = definition(schema, name)?;
        let columns = columns.iter().flat_map(|(names, fact)| {
            names
                .split(' ')
                .map(|name| (Field::new(name, fact.data_type()), *fact))
        });
        let (fields, facts) = columns.unzip();
        Some(Self {
            catalog: Arc::clone(catalog),
            subject,
            fields,
            facts,
        })
    }

    async fn rows(self: Arc<Self>, scan: Scan) -> Result<Rows> {
        Ok(match self.subject {
            Subject::Nothing => Vec::new(),
            Subject::Keyword => KEYWORDS
                .split_whitespace()
                .map(|word| vec![word.into()])
                .collect(),
            Subject::Database => vec![self.row(Fact::constant)],
            Subject::Type => built_in_types()
                .map(|postgres| self.row(|fact| fact.of_type(&postgres)))
                .collect(),
            Subject::Schema | Subject::Table | Subject::Column => self.listed_rows(&scan).await?,
        })
    }

    fn row(&self, value: impl Fn(Fact) -> Option<Value>) -> Vec<Value> {
        let facts = self.facts.iter();
        facts.map(|fact| value(*fact).unwrap_or_default()).collect()
    }

    async fn listed_rows(&self, scan: &Scan) -> Result<Rows> {
        let (mut rows, mut schemas, mut names) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for table in &self.catalog.list(false).await? {
            let is_visible = names.insert(table.name.clone()) || !table.is_topic;
            let row = self.row(|fact| fact.of_table(table, is_visible));
            // Opening a table reads from its topic, so only those that the query names are opened.
            if !row
                .iter()
                .enumerate()
                .all(|(column, value)| value.is_null() || scan.allows(column, value))
            {
                continue;
            }
            if self.subject == Subject::Column {
                // As in PostgreSQL, a table that the client cannot read does not hide the columns
                // of the others.
                let Ok(opened) = self.catalog.open(table).await else {
                    continue;
                };
                for (index, field) in opened.fields().iter().enumerate() {
                    let postgres =
                        postgres_type(columns::array(&field.data_type, &[])?.data_type());
                    let facts = self.facts.iter().zip(row.clone());
                    rows.push(
                        facts
                            .map(|(fact, value)| {
                                fact.of_column(index, field, &postgres).unwrap_or(value)
                            })
                            .collect(),
                    );
                }
            } else if self.subject == Subject::Table || schemas.insert(table.schema.clone()) {
                rows.push(row);
            }
        }
        if self.subject == Subject::Schema {
            rows.push(self.row(|fact| match fact {
                Fact::SchemaId => Fact::CatalogId.constant(),
                Fact::SchemaName => Some(PG_CATALOG.into()),
                other => other.constant(),
            }));
        }
        Ok(rows)
    }
}

impl Table for SystemTable {
    fn fields(&self) -> &[Field] {
        &self.fields
    }

    fn scan(self: Arc<Self>, scan: Scan) -> BoxStream<'static, Result<Rows>> {
        stream::once(self.rows(scan)).boxed()
    }
}
