//! A table of MySQL or MariaDB, with the conversions of Connector/J.

use async_trait::async_trait;
use flow_connector_api::Result;
use flow_connector_api::sink::Ownership;
use flow_connector_api::table::machine_zone;
use flow_model::time::{self, DAY_MS};
use flow_model::{DataType, Options, Timestamp, Value, Zone};
use flow_plan::{Column, Lookup, Table};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row, Value as Cell};

use super::database::{
    Database, Finder, Key, Pending, Scan, ScanQuery, Scanned, Writer, unreadable,
};
use super::text;
use crate::change::{ChangeWriter, Shape};
use crate::mysql::columns::{self as stored, Kind};
use crate::mysql::{Server, TableWriter, driver_zone, quote, server_zone};

/// The driver leaves the session in the server's time zone. A scan is read as slowly as the job
/// takes its rows.
const SETTINGS: &str = "SET time_zone = @@global.time_zone, net_write_timeout = 86400";
/// The keys in one query of a lookup.
const KEYS_MAX: usize = 64;

/// A `jdbc` table in MySQL or MariaDB.
pub(super) struct MySql {
    server: Server,
    name: String,
    /// The current conversion, which each connection updates under `connectionTimeZone=SERVER`.
    conversion: std::cell::Cell<Conversion>,
}

/// The settings by which dates and times are converted.
#[derive(Clone, Copy)]
struct Conversion {
    /// The driver takes timestamps to be in this zone,
    machine_zone: Zone,
    /// and sends them in that of the URL.
    connection_zone: Zone,
    reads_zero_dates_as_null: bool,
}

impl MySql {
    pub(super) fn parse(url: &str, options: &Options) -> Result<Self, String> {
        let mut server = Server::parse(url)?;
        server.user = options.get("username").map(str::to_owned).or(server.user);
        server.password = options
            .get("password")
            .map(str::to_owned)
            .or(server.password);

        let machine_zone = machine_zone(options);
        let connection_zone = match server.time_zone.as_deref() {
            None | Some("LOCAL" | "SERVER") => machine_zone,
            // With a mistyped separator, the value would include the password.
            Some(name) => driver_zone(name).ok_or(
                "option 'url': serverTimezone is not a time zone such as UTC or Asia/Shanghai",
            )?,
        };
        let parameters = url.to_lowercase().replace('_', "");
        Ok(Self {
            server,
            name: options.required("table-name")?.to_owned(),
            conversion: Conversion {
                machine_zone,
                connection_zone,
                reads_zero_dates_as_null: parameters.contains("zerodatetimebehavior=converttonull"),
            }
            .into(),
        })
    }

    /// Asks for the server's time zone, if the URL refers to it.
    async fn find_zone(&self) -> Result<()> {
        if self.server.time_zone.as_deref() != Some("SERVER") {
            return Ok(());
        }

        let mut connection = self.server.connect().await?;
        let names = connection
            .query_first("SELECT @@global.time_zone, @@system_time_zone")
            .await?;
        let (own, system): (String, String) = names.unwrap_or_default();
        connection.disconnect().await?;

        let connection_zone = server_zone(&own, &system).ok_or_else(|| {
            format!("the server's time zone {own} ({system}) is ambiguous; set connectionTimeZone to a name such as Asia/Shanghai")
        })?;
        self.conversion.set(Conversion {
            connection_zone,
            ..self.conversion.get()
        });
        Ok(())
    }

    async fn reader(&self, columns: &[Column]) -> Result<(Conn, Selection)> {
        self.find_zone().await?;
        let mut connection = self.server.connect().await?;
        connection.query_drop(SETTINGS).await?;
        let table = stored::Table::find(&mut connection, &self.name).await?;

        let (mut expressions, mut kinds) = (Vec::new(), Vec::new());
        for declared in columns {
            let column = table.column(&declared.name)?;
            let name = quote(&column.name);
            expressions.push(match (column.kind, &declared.data_type) {
                (_, DataType::Bytes) => format!("CAST({name} AS BINARY)"),
                (Kind::Bits(_), _) => format!("CAST({name} AS UNSIGNED)"),
                (Kind::Date | Kind::DateTime(_) | Kind::Timestamp(_), DataType::String)
                | (Kind::Other, _) => {
                    format!("CAST({name} AS CHAR)")
                }
                _ => name,
            });
            kinds.push(column.kind);
        }
        let selection = Selection {
            table,
            columns: columns.to_vec(),
            expressions,
            kinds,
            conversion: self.conversion.get(),
        };
        Ok((connection, selection))
    }
}

/// A successor ends this session, unless it was there before the session began.
#[async_trait(?Send)]
impl Writer for TableWriter {
    async fn take_over(&mut self, ownership: &dyn Ownership) -> Result<()> {
        ownership.confirm().await
    }

    async fn begin(&mut self, _: Option<&dyn Ownership>) -> Result<()> {
        self.run("BEGIN").await
    }

    fn changes(&mut self) -> &mut dyn ChangeWriter {
        self
    }
}

impl Database for MySql {
    fn supports(&self, data_type: &DataType) -> bool {
        text::is_supported(data_type)
            && !matches!(data_type, DataType::Array(_) | DataType::TimestampLtz(_))
    }

    fn collates_keys(&self) -> bool {
        true
    }

    fn text(&self, value: &Value, data_type: &DataType) -> Option<String> {
        let Conversion {
            machine_zone,
            connection_zone,
            ..
        } = self.conversion.get();
        match value {
            Value::Bool(value) => Some(u8::from(*value).to_string()),
            Value::Timestamp(local) => text::write(
                &Value::Timestamp(shift(*local, machine_zone, connection_zone)),
                data_type,
            ),
            _ => text::write(value, data_type),
        }
    }

    fn writer<'a>(
        &'a self,
        table: &'a Table,
        shape: &'a mut Shape,
        session: Option<&'a str>,
    ) -> Pending<'a, Box<dyn Writer>> {
        Box::pin(async move {
            self.find_zone().await?;
            let mut writer = TableWriter::open(&self.server, session).await?;
            writer.run(SETTINGS).await?;

            let stored = writer.load(&self.name).await?;
            for (at, declared) in table.columns.iter().enumerate() {
                if is_sent_verbatim(declared, stored.column(&declared.name)?)? {
                    shape.binary.push(at);
                }
            }
            Ok(Box::new(writer) as _)
        })
    }

    fn finder<'a>(&'a self, lookup: &'a Lookup) -> Pending<'a, Box<dyn Finder>> {
        Box::pin(async move {
            let (connection, selection) = self.reader(&lookup.table.columns).await?;
            let (mut key, mut conditions) = (Vec::new(), Vec::new());
            for declared in lookup.keys.iter().map(|(_, at)| &lookup.table.columns[*at]) {
                let mut column = selection.table.column(&declared.name)?.clone();
                // A key with more digits than the column has must not be rounded to a match.
                column.kind = match column.kind {
                    _ if is_sent_verbatim(declared, &column)? => Kind::Other,
                    Kind::Decimal(_) => Kind::Decimal(30),
                    Kind::Date | Kind::DateTime(_) | Kind::Timestamp(_) => Kind::DateTime(6),
                    kind => kind,
                };
                conditions.push(format!(
                    "{} = {}",
                    quote(&column.name),
                    column.placeholder()
                ));
                key.push(column);
            }

            let branch = format!(
                "{} FROM {} WHERE {}",
                selection.expressions.join(", "),
                selection.table.sql_name,
                conditions.join(" AND ")
            );
            Ok(Box::new(Union {
                connection,
                selection,
                key,
                branch,
            }) as _)
        })
    }

    fn scan<'a>(
        &'a self,
        scan: &'a Scan,
        take: &'a mut dyn FnMut(Scanned) -> bool,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let (mut connection, selection) = self.reader(&scan.columns).await?;
            let (table, key) = (&selection.table, ordered_key(&selection.table)?);
            let mut query = ScanQuery {
                selected: selection.expressions.clone(),
                ..ScanQuery::default()
            };
            if let Some(bounds) = &scan.bounds {
                query.bounded = quote(&table.column(&bounds.column)?.name);
            }
            for column in &key {
                let name = quote(&column.name);
                query.selected.push(match column.kind {
                    Kind::Bytes => format!(r"CONCAT('\\x', HEX({name}))"),
                    _ => format!("CAST({name} AS CHAR)"),
                });
                query.key.push(name);
                query.placeholders.push(column.placeholder());
            }

            let after = key
                .iter()
                .zip(&scan.after)
                .map(|(column, text)| column.parameter(text));
            let after: Vec<_> = after
                .collect::<Option<_>>()
                .ok_or("the primary key has changed its type")?;
            let mut rows = connection
                .exec_iter(query.sql(&table.sql_name, scan)?, after)
                .await?;
            while let Some(mut row) = rows.next().await? {
                let values = selection.values(&row)?;
                let key = (values.len() + 1..row.len())
                    .filter_map(|at| row.take(at))
                    .collect();
                if !take(Scanned { values, key }) {
                    break;
                }
            }
            Ok(())
        })
    }
}

/// The primary key, unless the text of a column is inexact or compares in another order than the
/// column sorts, as that of an ENUM does.
fn ordered_key(table: &stored::Table) -> Result<Vec<&stored::Column>> {
    let key = table.primary_key.iter().map(|name| table.column(name));
    let key = key.collect::<Result<Vec<_>>>()?;
    let is_ordered = key.iter().all(|column| match column.kind {
        Kind::Integer
        | Kind::Decimal(_)
        | Kind::Bytes
        | Kind::Characters
        | Kind::Date
        | Kind::DateTime(_) => true,
        Kind::Float | Kind::Double | Kind::Bits(_) | Kind::Timestamp(_) | Kind::Other => false,
    });
    Ok(if is_ordered { key } else { Vec::new() })
}

/// Whether a binary column gets the bytes of a value's text. Fails if the text would be misread.
fn is_sent_verbatim(declared: &Column, stored: &stored::Column) -> Result<bool> {
    match (&declared.data_type, stored.kind) {
        (DataType::Bytes, Kind::Bytes | Kind::Bits(_)) => Ok(false),
        (DataType::Bytes, _) | (_, Kind::Bits(2..)) => Err(format!(
            "column `{}` is {} here, but {} in the database",
            declared.name, declared.data_type, stored.sql_type
        )
        .into()),
        (_, kind) => Ok(kind == Kind::Bytes),
    }
}

fn shift(local: Timestamp, from: Zone, to: Zone) -> Timestamp {
    if from == to {
        local
    } else {
        to.to_local(from.to_instant(local))
    }
}

/// The columns that a query reads, from its second on.
struct Selection {
    table: stored::Table,
    columns: Vec<Column>,
    expressions: Vec<String>,
    kinds: Vec<Kind>,
    conversion: Conversion,
}

impl Selection {
    fn values(&self, row: &Row) -> Result<Vec<Value>> {
        let values = self.columns.iter().enumerate().map(|(at, column)| {
            let value = self
                .conversion
                .read(&row[at + 1], self.kinds[at], &column.data_type);
            value.ok_or_else(|| unreadable(column))
        });
        values.collect()
    }
}

impl Conversion {
    /// Converts a cell to the declared type. Returns `None` if the type cannot hold the value.
    fn read(self, cell: &Cell, kind: Kind, data_type: &DataType) -> Option<Value> {
        match (cell, data_type) {
            (Cell::NULL, _) => Some(Value::Null),
            (Cell::Bytes(bytes), DataType::Bytes) => Some(Value::Bytes(bytes[..].into())),
            (Cell::Bytes(bytes), _) => text::read(str::from_utf8(bytes).ok()?, data_type),
            (&Cell::Int(number), DataType::Boolean) => Some(Value::Bool(number != 0)),
            (&Cell::Int(number), _) if data_type.is_integer() => {
                (data_type.wrap(number) == number).then_some(Value::Int(number))
            }
            (Cell::Int(number), _) => text::read(&number.to_string(), data_type),
            (Cell::UInt(number), _) => text::read(&number.to_string(), data_type),
            (Cell::Float(number), _) => text::read(&number.to_string(), data_type),
            (&Cell::Double(number), DataType::Double) => Some(Value::Double(number)),
            (Cell::Double(number), _) => text::read(&number.to_string(), data_type),
            (Cell::Date(0, 0, 0, ..), _) => self.reads_zero_dates_as_null.then_some(Value::Null),
            (&Cell::Date(year, month, day, ..), DataType::Date) if kind == Kind::Date => {
                time::days_of(year.into(), month.into(), day.into()).map(Value::Int)
            }
            (
                &Cell::Date(year, month, day, hour, minute, second, micros),
                DataType::Timestamp(precision),
            ) => {
                let days = time::days_of(year.into(), month.into(), day.into())?;
                let seconds = (i64::from(hour) * 60 + i64::from(minute)) * 60 + i64::from(second);
                let mut local = Timestamp {
                    millis: days * DAY_MS + seconds * 1000 + i64::from(micros / 1000),
                    nanos: micros % 1000 * 1000,
                };
                if let Kind::Timestamp(_) = kind {
                    local = shift(local, self.connection_zone, self.machine_zone);
                }
                Some(Value::Timestamp(local.truncate(*precision)))
            }
            (Cell::Date(..) | Cell::Time(..), _) => None,
        }
    }
}

/// Looks keys up with a SELECT for each. In a join with a list of keys, the collation of the
/// connection would compete with that of the column.
struct Union {
    connection: Conn,
    selection: Selection,
    key: Vec<stored::Column>,
    /// What follows the number of the key in its SELECT.
    branch: String,
}

impl Finder for Union {
    fn find<'a>(&'a mut self, keys: &'a [&Key]) -> Pending<'a, Vec<Vec<Vec<Value>>>> {
        Box::pin(async move {
            let (mut found, mut start) = (vec![Vec::new(); keys.len()], 0);
            while start < keys.len() {
                // With powers of two, few statements have to be prepared.
                let count = KEYS_MAX.min(1 << (keys.len() - start).ilog2());
                let branches =
                    Vec::from_iter((0..count).map(|at| format!("SELECT {at}, {}", self.branch)));
                let cells = keys[start..start + count]
                    .iter()
                    .flat_map(|key| key.iter().zip(&self.key));
                let parameters =
                    Vec::from_iter(cells.map(|(text, column)| column.parameter(text.as_ref()?)));

                let rows: Vec<Row> = self
                    .connection
                    .exec(branches.join(" UNION ALL "), parameters)
                    .await?;
                for row in rows {
                    let at: usize = row.get(0).ok_or("MySQL sent an empty row")?;
                    found[start + at].push(self.selection.values(&row)?);
                }
                start += count;
            }
            Ok(found)
        })
    }
}
