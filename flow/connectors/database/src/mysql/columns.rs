//! Tables as the server describes them, and their values as the parameters of statements.
//! Statements take their column names from here, never from a record.

use flow_connector_api::{Error, Result};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row, Value};

use super::quote;

/// The types of columns, as far as their values are treated differently.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The integers, and `YEAR`.
    Integer,
    /// `DECIMAL`, with its scale.
    Decimal(u8),
    /// `FLOAT`.
    Float,
    /// `DOUBLE`.
    Double,
    /// `BIT`, with its length.
    Bits(u8),
    /// `BINARY`, `VARBINARY` and the blobs.
    Bytes,
    /// `CHAR` and `VARCHAR`.
    Characters,
    /// `DATE`.
    Date,
    /// `DATETIME`, with the digits of its fraction.
    DateTime(u8),
    /// `TIMESTAMP`, likewise.
    Timestamp(u8),
    /// Any other type, whose values are passed as text.
    Other,
}

impl Kind {
    fn parse(sql_type: &str) -> Self {
        let mut words = sql_type.split(['(', ',', ')', ' ']);
        let name = words.next().unwrap_or_default();
        let mut argument = |at| words.nth(at).and_then(|it| it.parse().ok()).unwrap_or(0);
        match name {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "year" => Self::Integer,
            "decimal" => Self::Decimal(argument(1)),
            "float" => Self::Float,
            "double" => Self::Double,
            "bit" => Self::Bits(argument(0)),
            "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => Self::Bytes,
            "char" | "varchar" => Self::Characters,
            "date" => Self::Date,
            "datetime" => Self::DateTime(argument(0)),
            "timestamp" => Self::Timestamp(argument(0)),
            _ => Self::Other,
        }
    }
}

/// A column of a table.
#[derive(Clone)]
pub struct Column {
    /// Its name, without quotes.
    pub name: String,
    /// Its type as it is declared.
    pub sql_type: String,
    /// How its values are treated.
    pub kind: Kind,
    pub(crate) is_generated: bool,
}

impl Column {
    /// The parameter for a value in PostgreSQL's text, with 1 and 0 as truth values. None if the
    /// column cannot hold it. Compared with text, the server would round a large integer to a
    /// double, and take a word for zero.
    pub fn parameter(&self, text: &str) -> Option<Value> {
        match self.kind {
            Kind::Integer => {
                let (whole, fraction) = text.trim().split_once('.').unwrap_or((text.trim(), ""));
                let value = whole
                    .parse()
                    .map(Value::Int)
                    .or_else(|_| whole.parse().map(Value::UInt));
                value
                    .ok()
                    .filter(|_| fraction.bytes().all(|digit| digit == b'0'))
            }
            Kind::Decimal(_) | Kind::Float | Kind::Double => text
                .trim()
                .parse()
                .is_ok_and(f64::is_finite)
                .then(|| text.into()),
            Kind::Bits(_) => match flow_cdc::parse_bytes(text) {
                Some(_) => u64::from_str_radix(&text[2..], 16).ok().map(Value::UInt),
                None => u64::from_str_radix(text, 2).ok().map(Value::UInt),
            },
            Kind::Bytes => {
                Some(flow_cdc::parse_bytes(text).map_or_else(|| text.into(), Value::Bytes))
            }
            Kind::DateTime(_) | Kind::Timestamp(_) => {
                let local = ["Z", "+00", "+00:00"]
                    .iter()
                    .find_map(|utc| text.strip_suffix(utc));
                Some(local.unwrap_or(text).into())
            }
            Kind::Characters | Kind::Date | Kind::Other => Some(text.into()),
        }
    }

    /// A placeholder whose value is rounded as it would be in this column.
    pub fn placeholder(&self) -> String {
        match self.kind {
            Kind::Decimal(scale) => format!("CAST(? AS DECIMAL(65, {scale}))"),
            Kind::Float => "CAST(? AS FLOAT)".to_owned(),
            Kind::Date => "CAST(? AS DATE)".to_owned(),
            Kind::DateTime(digits) | Kind::Timestamp(digits) => {
                format!("CAST(? AS DATETIME({digits}))")
            }
            Kind::Integer
            | Kind::Double
            | Kind::Bits(_)
            | Kind::Bytes
            | Kind::Characters
            | Kind::Other => "?".to_owned(),
        }
    }
}

/// A table or view.
pub struct Table {
    /// Its name in SQL, with quotes.
    pub sql_name: String,
    /// The names of the columns of its primary key.
    pub primary_key: Vec<String>,
    /// The column names of each unique index.
    pub(crate) unique_keys: Vec<Vec<String>>,
    pub(crate) columns: Vec<Column>,
    pub(crate) has_transactions: bool,
}

const TRANSACTIONS: &str = "SELECT transactions FROM information_schema.tables
    JOIN information_schema.engines USING (engine)
    WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ?";

/// The parts of a name such as ``shop.`order.lines` ``.
fn split_name(name: &str) -> Vec<String> {
    let mut is_quoted = false;
    let parts = name.split(|c| {
        is_quoted ^= c == '`';
        c == '.' && !is_quoted
    });
    let unquoted = |part: &str| {
        Some(
            part.strip_prefix('`')?
                .strip_suffix('`')?
                .replace("``", "`"),
        )
    };
    parts
        .map(|part| unquoted(part).unwrap_or(part.to_owned()))
        .collect()
}

fn text(row: &Row, column: &str) -> String {
    row.get_opt(column).and_then(Result::ok).unwrap_or_default()
}

impl Table {
    /// Resolves a name such as `orders` or `shop.orders`.
    pub async fn find(connection: &mut Conn, name: &str) -> Result<Self> {
        let missing = || Error::Rejected(format!("table {name:?} does not exist"));
        let parts = split_name(name);
        let (database, table) = match &parts[..] {
            [table] => (None, table),
            [database, table] => (Some(database), table),
            _ => return Err(missing()),
        };
        let sql_name = Vec::from_iter(parts.iter().map(|part| quote(part))).join(".");

        let rows: Vec<Row> = match connection
            .query(format!("SHOW COLUMNS FROM {sql_name}"))
            .await
        {
            // The database or the table is unknown, or cannot have such a name.
            Err(mysql_async::Error::Server(error))
                if matches!(error.code, 1049 | 1059 | 1064 | 1102 | 1103 | 1146) =>
            {
                return Err(missing());
            }
            rows => rows?,
        };
        let columns = rows.iter().map(|row| Column {
            name: text(row, "Field"),
            sql_type: text(row, "Type"),
            kind: Kind::parse(&text(row, "Type")),
            is_generated: text(row, "Extra").contains(" GENERATED"),
        });

        let (mut primary_key, mut unique_keys) = (Vec::new(), Vec::new());
        let indexed: Vec<Row> = connection
            .query(format!("SHOW INDEX FROM {sql_name}"))
            .await?;
        for index in indexed.chunk_by(|a, b| text(a, "Key_name") == text(b, "Key_name")) {
            let names = Vec::from_iter(index.iter().map(|row| text(row, "Column_name")));
            if text(&index[0], "Key_name") == "PRIMARY" {
                primary_key.clone_from(&names);
            }
            if text(&index[0], "Non_unique") == "0" {
                unique_keys.push(names);
            }
        }

        let transactions: Option<String> = connection
            .exec_first(TRANSACTIONS, (database, table))
            .await?;
        Ok(Self {
            sql_name,
            primary_key,
            unique_keys,
            columns: columns.collect(),
            has_transactions: transactions.as_deref() == Some("YES"),
        })
    }

    /// The column of this name, in any case.
    pub fn column(&self, name: &str) -> Result<&Column> {
        let lower = name.to_lowercase();
        let found = self.columns.iter().find(|it| it.name == name);
        let found = found.or_else(|| {
            self.columns
                .iter()
                .find(|it| it.name.to_lowercase() == lower)
        });
        found.ok_or_else(|| {
            Error::Rejected(format!("table {} has no column {name:?}", self.sql_name))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_quoted_name_is_split_into_its_parts() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut name = || String::from_iter((0..6).filter_map(|_| random.choice(['`', '.', 'é'])));
        for _ in 0..2000 {
            let parts = [name(), name()];
            assert!(!split_name(&parts[0]).is_empty());
            assert_eq!(
                split_name(&parts.each_ref().map(|it| quote(it)).join(".")),
                parts
            );
        }
    }
}
