//! The columns of each system table.

use super::{Fact, PG_CATALOG, Subject};
use crate::ViewKind;
use crate::catalog::{DATABASE, DEFAULT_SCHEMA};

const INFORMATION_SCHEMA: &str = "information_schema";
/// The only role may only read.
const PRIVILEGES: &str = "{thalweg=r/thalweg}";

pub(super) type Columns = &'static [(&'static str, Fact)];

/// Names with the same fact are separated by spaces.
pub(super) fn definition(schema: &str, name: &str) -> Option<(Subject, Columns)> {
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
                ("table_type", TableType),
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
        (INFORMATION_SCHEMA, "table_constraints") => (
            Subject::Key,
            &[
                ("constraint_catalog", Text(DATABASE)),
                ("constraint_schema", SchemaName),
                ("constraint_name", KeyName),
                ("table_catalog", Text(DATABASE)),
                ("table_schema", SchemaName),
                ("table_name", Name),
                ("constraint_type", Text("PRIMARY KEY")),
            ],
        ),
        (INFORMATION_SCHEMA, "key_column_usage") => (
            Subject::KeyColumn,
            &[
                ("constraint_catalog", Text(DATABASE)),
                ("constraint_schema", SchemaName),
                ("constraint_name", KeyName),
                ("table_catalog", Text(DATABASE)),
                ("table_schema", SchemaName),
                ("table_name", Name),
                ("column_name", ColumnName),
                ("ordinal_position", Position),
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
        (INFORMATION_SCHEMA, "views") => (
            Subject::Only(ViewKind::Plain),
            &[
                ("table_catalog", Text(DATABASE)),
                ("table_schema", SchemaName),
                ("table_name", Name),
                ("view_definition", Definition),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_views") => (
            Subject::Only(ViewKind::Plain),
            &[
                ("schemaname", SchemaName),
                ("viewname", Name),
                ("viewowner", Text(DATABASE)),
                ("definition", Definition),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_matviews") => (
            Subject::Only(ViewKind::Materialized),
            &[
                ("schemaname", SchemaName),
                ("matviewname", Name),
                ("matviewowner", Text(DATABASE)),
                ("tablespace", NullText),
                ("hasindexes", False),
                ("ispopulated", True),
                ("definition", Definition),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_index") => (
            Subject::Key,
            &[
                ("indexrelid", KeyId),
                ("indrelid", TableId),
                ("indnatts indnkeyatts", KeyLength),
                (
                    "indisprimary indisunique indimmediate indisvalid indisready indislive",
                    True,
                ),
                ("indisexclusion indisclustered indisreplident", False),
                ("indkey", KeyColumns),
                ("indoption indclass indcollation", KeyZeros),
                ("indexprs indpred", NullText),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_get_keywords") => {
            (Subject::Keyword, &[("word", NullText)])
        }
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_constraint") => (
            Subject::Key,
            &[
                ("oid conindid", KeyId),
                ("conname", KeyName),
                ("connamespace", SchemaId),
                ("contype", Text("p")),
                ("conrelid", TableId),
                ("confrelid contypid conparentid coninhcount", Zero),
                ("condeferrable condeferred", False),
                ("convalidated conislocal", True),
                ("conkey", KeyColumns),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_depend") => (
            Subject::Nothing,
            &[
                (
                    "classid objid objsubid refclassid refobjid refobjsubid",
                    Zero,
                ),
                ("deptype", Text("")),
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
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_am") => (
            Subject::Database,
            &[
                ("oid", AccessMethod),
                ("amname", Text("btree")),
                ("amtype", Text("i")),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_attrdef") => (
            Subject::Nothing,
            &[("adrelid adnum", Zero), ("adbin", Text(""))],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_description" | "pg_shdescription") => (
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
                ("typcategory", TypeCategory),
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
            Subject::Only(ViewKind::Table),
            &[
                ("schemaname", SchemaName),
                ("tablename", Name),
                ("tableowner", Text(DATABASE)),
            ],
        ),
        (PG_CATALOG | DEFAULT_SCHEMA, "pg_class") => (
            Subject::Relation,
            &[
                ("oid", TableId),
                ("relname", Name),
                ("relnamespace", SchemaId),
                ("relisvisible", IsVisible),
                ("relkind", RelationKind),
                ("relam", AccessMethod),
                ("relhasindex", HasKey),
                ("relpartbound", NullText),
                ("reloptions", NullList),
                ("relacl", Text(PRIVILEGES)),
                ("reltuples", Unknown),
                ("relpersistence", Text("p")),
                ("relreplident", Text("d")),
                (
                    "relowner relpages reltype relchecks reltablespace reloftype reltoastrelid",
                    Zero,
                ),
                (
                    "relhassubclass relhasrules relhastriggers relispartition",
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
                ("attcollation attndims attinhcount", Zero),
                ("attislocal", True),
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
