//! The parts of `information_schema` and `pg_catalog` that list tables and columns.

mod definitions;
mod listing;

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock};

use flow_model::{DataType, Field, Value};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use postgres_types::{Kind, Type};

use self::definitions::definition;
use self::listing::{Key, Listed};
pub(crate) use self::listing::{key_definitions, tables, view_definitions};
use crate::catalog::DEFAULT_SCHEMA;
use crate::dialect::{KEYWORDS, source_columns};
use crate::postgres::data_type::{postgres_type, sql_name};
use crate::{Catalog, Result, Rows, Scan, Table, ViewKind};

pub(crate) const PG_CATALOG: &str = "pg_catalog";
/// PostgreSQL's id of the access method `btree`.
const BTREE: i64 = 403;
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
    /// A table of this kind.
    Only(ViewKind),
    /// A table, or the index that stands for its primary key.
    Relation,
    Column,
    Key,
    KeyColumn,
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
    TypeCategory,
    RelationKind,
    TableType,
    /// The query of a view.
    Definition,
    AccessMethod,
    HasKey,
    KeyId,
    KeyName,
    KeyLength,
    /// The positions of the key's columns.
    KeyColumns,
    /// A zero for each of them.
    KeyZeros,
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
            | Self::AccessMethod
            | Self::KeyId
            | Self::KeyLength
            | Self::Modifier => DataType::BigInt,
            Self::KeyColumns | Self::KeyZeros => DataType::array(DataType::SmallInt),
            Self::False | Self::True | Self::IsVisible | Self::NotNull | Self::HasKey => {
                DataType::Boolean
            }
            Self::NullList => DataType::array(DataType::String),
            _ => DataType::String,
        }
    }

    fn constant(self) -> Option<Value> {
        Some(match self {
            Self::Text(text) => text.into(),
            Self::Zero => Value::Int(0),
            Self::CatalogId => Value::Int(object_id(&PG_CATALOG)),
            Self::AccessMethod => Value::Int(BTREE),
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
            Self::TypeCategory => Value::string(match (postgres.kind(), postgres.name()) {
                (Kind::Array(_), _) => "A",
                (Kind::Pseudo, _) => "P",
                (Kind::Range(_) | Kind::Multirange(_), _) => "R",
                (_, "bool") => "B",
                (_, "int2" | "int4" | "int8" | "float4" | "float8" | "numeric" | "oid") => "N",
                (_, "text" | "varchar" | "bpchar" | "name" | "char") => "S",
                (_, "date" | "time" | "timetz" | "timestamp" | "timestamptz") => "D",
                (_, "interval") => "T",
                _ => "U",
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

    fn of_schema(self, schema: &str) -> Option<Value> {
        match self {
            Self::SchemaId => Some(Value::Int(object_id(&schema))),
            Self::SchemaName => Some(Value::string(schema)),
            _ => self.constant(),
        }
    }

    fn of_table(self, listed: &Listed, key: &Key) -> Option<Value> {
        Some(match self {
            Self::TableId => Value::Int(object_id(&listed.table)),
            Self::Name => Value::string(&listed.table.name),
            Self::IsVisible => Value::Bool(listed.is_visible),
            Self::RelationKind => Value::string(match listed.kind {
                ViewKind::Plain => "v",
                ViewKind::Materialized => "m",
                ViewKind::Table => "r",
            }),
            Self::TableType if listed.kind == ViewKind::Plain => "VIEW".into(),
            Self::TableType => "BASE TABLE".into(),
            Self::Definition => Value::string(listed.query.as_ref()?),
            Self::AccessMethod => Value::Int(0),
            Self::HasKey => Value::Bool(!key.is_empty()),
            Self::KeyId => Value::Int(listed.key_id()),
            Self::KeyName => Value::string(listed.key_name()),
            Self::KeyLength => Value::Int(key.len() as i64),
            Self::KeyColumns => Value::List(key.iter().map(|it| Value::Int(it.0)).collect()),
            Self::KeyZeros => Value::List(key.iter().map(|_| Value::Int(0)).collect()),
            _ => return self.of_schema(&listed.schema),
        })
    }

    fn of_index(self, listed: &Listed) -> Option<Value> {
        match self {
            Self::TableId => Self::KeyId.of_table(listed, &Key::new()),
            Self::Name => Self::KeyName.of_table(listed, &Key::new()),
            Self::RelationKind => Some("i".into()),
            Self::AccessMethod => self.constant(),
            _ => self.of_table(listed, &Key::new()),
        }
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
fn object_id(name: &impl Hash) -> i64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    (hasher.finish() as u32).into()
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
            Subject::Schema => self.schema_rows().await?,
            _ => self.table_rows(&scan).await?,
        })
    }

    fn row(&self, value: impl Fn(Fact) -> Option<Value>) -> Vec<Value> {
        let facts = self.facts.iter();
        facts.map(|fact| value(*fact).unwrap_or_default()).collect()
    }

    async fn schema_rows(&self) -> Result<Rows> {
        let tables = listing::list(&self.catalog).await?;
        let mut schemas = BTreeSet::from([PG_CATALOG, DEFAULT_SCHEMA]);
        schemas.extend(tables.iter().map(|it| it.schema.as_str()));
        let row = |schema| self.row(|fact| fact.of_schema(schema));
        Ok(schemas.into_iter().map(row).collect())
    }

    async fn table_rows(&self, scan: &Scan) -> Result<Rows> {
        let mut rows = Vec::new();
        for listed in &listing::list(&self.catalog).await? {
            let key = match self.subject {
                Subject::Only(kind) if kind != listed.kind => continue,
                Subject::Table | Subject::Only(_) | Subject::Column => Key::new(),
                _ => listed.key(&self.catalog).await,
            };
            let row = self.row(|fact| fact.of_table(listed, &key));
            match self.subject {
                Subject::Column => rows.extend(self.column_rows(listed, row, scan).await?),
                Subject::KeyColumn => rows.extend(key.iter().zip(1..).map(|((_, name), at)| {
                    self.row(|fact| match fact {
                        Fact::ColumnName => Some(Value::string(name)),
                        Fact::Position => Some(Value::Int(at)),
                        other => other.of_table(listed, &key),
                    })
                })),
                Subject::Key if key.is_empty() => {}
                Subject::Relation if !key.is_empty() => {
                    rows.extend([row, self.row(|fact| fact.of_index(listed))]);
                }
                _ => rows.push(row),
            }
        }
        Ok(rows)
    }

    /// `row` has the facts of the table.
    async fn column_rows(&self, listed: &Listed, row: Vec<Value>, scan: &Scan) -> Result<Rows> {
        // Opening a table reads from its topic, so only those that the query names are opened.
        let mut values = row.iter().enumerate();
        if !values.all(|(column, value)| value.is_null() || scan.allows(column, value)) {
            return Ok(Vec::new());
        }
        // As in PostgreSQL, a table that the client cannot read does not hide the columns of the others.
        let Ok(opened) = self.catalog.open(&listed.table).await else {
            return Ok(Vec::new());
        };
        let schema = source_columns::schema(&*opened)?;
        let column_row = |(index, field): (usize, &Field)| {
            let postgres = postgres_type(schema.field(index).data_type());
            let facts = self.facts.iter().zip(row.clone());
            let values =
                facts.map(|(fact, value)| fact.of_column(index, field, &postgres).unwrap_or(value));
            Vec::from_iter(values)
        };
        Ok(opened.fields().iter().enumerate().map(column_row).collect())
    }
}

impl Table for SystemTable {
    fn fields(&self) -> &[Field] {
        &self.fields
    }

    fn scan(self: Arc<Self>, scan: Scan) -> BoxStream<'static, Result<crate::Chunk>> {
        stream::once(async { self.rows(scan).await.map(crate::Chunk::Rows) }).boxed()
    }
}
