//! Tables as the server describes them. Statements are built from these names only, never from
//! those in a record.

use flow_cdc::Type;
use flow_connector_api::{Error, Result};
use tokio_postgres::{Client, types};

/// A column of a table.
pub struct Column {
    /// Its name, without quotes.
    pub name: String,
    /// Its type in SQL, without a length: a cast would cut a value that an assignment refuses.
    pub sql_type: String,
    /// Its type with domains resolved.
    pub(crate) base_type: Type,
    /// Whether it is in the primary key.
    pub(crate) is_key: bool,
    /// Whether the database computes it from the other columns.
    pub(crate) is_generated: bool,
    /// Whether it is `GENERATED ALWAYS AS IDENTITY`, which an INSERT can set and an UPDATE cannot.
    pub(crate) is_always_identity: bool,
}

/// What the triggers and rules of a table seem to do with a new row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OnInsert {
    /// There are none.
    Nothing,
    /// The triggers show no write to another table.
    Unknown,
    /// The triggers write to other tables after the row is in this one.
    Writes,
    /// They can write the row to another table instead, or move it there.
    Routes,
}

/// A table or view.
pub struct Table {
    /// Its name in SQL, with quotes where needed.
    pub sql_name: String,
    pub(crate) oid: u32,
    /// Whether the tables that inherit from it hold its rows, and are not tables of their own.
    pub(crate) is_partitioned: bool,
    /// Whether it is not partitioned, and other tables inherit from it.
    pub(crate) has_children: bool,
    pub(crate) on_insert: OnInsert,
    pub(crate) columns: Vec<Column>,
}

/// TimescaleDB partitions by inheritance. The functions that a trigger names count as a part of it.
/// Type 4 is a trigger on INSERT, and 7 one before each row.
const FIND: &str = r#"SELECT t::oid, t::text, EXISTS (SELECT FROM pg_class WHERE oid = t AND relkind = 'p')
        OR EXISTS (SELECT FROM pg_inherits JOIN pg_class AS chunk ON chunk.oid = inhrelid
            WHERE inhparent = t AND relnamespace = to_regnamespace('_timescaledb_internal')),
        EXISTS (SELECT FROM pg_inherits WHERE inhparent = t),
        (WITH RECURSIVE code (is_before, source) AS (
            SELECT tgtype & 7 = 7, prosrc FROM pg_trigger JOIN pg_proc AS p ON p.oid = tgfoid
            WHERE tgrelid = t AND tgtype & 4 = 4 AND tgenabled IN ('O', 'A') AND NOT tgisinternal
            UNION SELECT is_before, prosrc FROM code, regexp_matches(source, '(\w+)"?\s*\(', 'g') AS called (names), pg_proc AS p
            WHERE proname IN (names[1]::name, lower(names[1])::name) AND p.oid >= 16384)
        SELECT max(level) FROM (
            SELECT CASE WHEN NOT bool_or(source ~* 'insert\s+into|\mexecute\M') THEN 1
                WHEN is_before OR bool_or(source ~* 'delete\s+from\s+only') THEN 3 ELSE 2 END
            FROM code GROUP BY is_before
            UNION ALL SELECT CASE WHEN is_instead THEN 3 ELSE 2 END FROM pg_rewrite
            WHERE ev_class = t AND ev_type = '3' AND ev_enabled IN ('O', 'A')) AS levels (level))
    FROM to_regclass($1) AS t"#;

impl Table {
    /// Resolves a name such as `orders` or `sales."Orders"` as SQL does.
    pub async fn find(client: &Client, name: &str) -> Result<Self> {
        let missing = || Error::Rejected(format!("table {name:?} does not exist"));
        let row = match client
            .query_typed_one(FIND, &[(&name, types::Type::TEXT)])
            .await
            .map_err(Error::from)
        {
            Err(Error::Failed(cause)) => {
                return Err(Error::Rejected(format!("table {name:?}: {cause}")));
            }
            row => row?,
        };
        let oid = row.get::<_, Option<u32>>(0).ok_or_else(missing)?;
        let is_partitioned: bool = row.get(2);
        let has_children = !is_partitioned && row.get::<_, bool>(3);
        Ok(Self {
            sql_name: row.get(1),
            oid,
            is_partitioned,
            has_children,
            on_insert: match row.get::<_, Option<i32>>(4) {
                None => OnInsert::Nothing,
                Some(1) => OnInsert::Unknown,
                Some(2) => OnInsert::Writes,
                Some(_) => OnInsert::Routes,
            },
            columns: columns(client, oid).await?,
        })
    }

    /// The column of this name, or else of this name in lower case.
    pub fn column(&self, name: &str) -> Result<&Column> {
        let find = |name: &str| self.columns.iter().find(|column| column.name == name);
        let found = find(name).or_else(|| find(&name.to_lowercase()));
        found.ok_or_else(|| {
            Error::Rejected(format!("table {} has no column {name:?}", self.sql_name))
        })
    }
}

async fn columns(client: &Client, oid: u32) -> Result<Vec<Column>> {
    let query = "SELECT attname::text, format_type(atttypid, -1), attgenerated <> '', attidentity = 'a',
            (WITH RECURSIVE chain (type, modifier, suffix, depth) AS (
                SELECT atttypid, atttypmod, '', 0 UNION ALL
                SELECT CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END,
                    CASE typtype WHEN 'd' THEN typtypmod ELSE modifier END,
                    CASE typtype WHEN 'd' THEN suffix ELSE suffix || '[]' END, depth + 1
                FROM chain JOIN pg_type ON oid = type WHERE typtype = 'd' OR typcategory = 'A' AND typelem <> 0)
            SELECT format_type(type, modifier) || suffix FROM chain ORDER BY depth DESC LIMIT 1),
            EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indisprimary AND attnum = ANY (indkey))
        FROM pg_attribute WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped ORDER BY attnum";
    let rows = client
        .query_typed(query, &[(&oid, types::Type::OID)])
        .await?
        .into_iter();
    let columns = rows.map(|row| Column {
        name: row.get(0),
        sql_type: row.get(1),
        is_generated: row.get(2),
        is_always_identity: row.get(3),
        is_key: row.get(5),
        base_type: Type::parse(row.get(4)),
    });
    Ok(columns.collect())
}
