//! Debezium's envelopes, in JSON or Avro, as the changes of one table.

use flow_cdc::debezium;
use flow_cdc::envelope::Operation::{self, Create, Delete, Truncate, Update};
use flow_cdc::envelope::{NEW_KEY, Source, TOMBSTONE_SOURCE, TYPES};
use flow_connector_api::table_sink::TableSink;
use flow_connector_api::{Context, Error, Record, Result};
use flow_kafka::reconcile::{Consumer, Obstacle};
use flow_transforms::json::{self, Members};
use serde::Deserialize;

use super::Origin;
use super::connect_schema::ConnectSchema;
use super::gaps::Gaps;
use super::input::{Input, JsonRow, TypedRow, parse_json, unwrapped};
use super::json::Encoding;
use super::registered::Schemas;
use super::target::{Target, key_row};

/// The table property that keeps the rows of a topic's other tables out.
const SOURCE_TABLE: &str = "thalweg.source-table";

/// A change event whose values are not matched to columns yet.
struct Envelope<'a> {
    op: &'a str,
    /// The source table's name, with its schema or database.
    table: String,
    key: Option<Input<'a>>,
    new_key: Option<Input<'a>>,
    before: Option<Input<'a>>,
    after: Option<Input<'a>>,
}

/// Reads the change events of a topic, and caches their latest schema.
pub(super) struct EnvelopeReader<'a> {
    section: &'a TableSink,
    pub(super) gaps: Gaps<'a>,
    /// The schema of the latest record.
    schema: Option<ConnectSchema>,
}

fn rejected<T>(cause: impl Into<String>) -> Result<T> {
    Err(Error::Rejected(cause.into()))
}

fn header<'a>(record: &'a Record, wanted: &str) -> Option<&'a [u8]> {
    let mut headers = record.headers.iter();
    headers
        .find(|(name, _)| name == wanted.as_bytes())?
        .1
        .as_deref()
}

fn member<'a, T: Deserialize<'a>>(members: &Members<'a>, name: &str) -> Result<Option<T>> {
    let parsed = members
        .get(name)
        .map_or(Ok(None), |it| json::parse(it.get()));
    parsed.or_else(|cause| rejected(format!("`{name}`: {cause}")))
}

impl<'a> EnvelopeReader<'a> {
    pub(super) fn new(section: &'a TableSink, context: &'a Context) -> Self {
        Self {
            section,
            gaps: Gaps::new(context),
            schema: None,
        }
    }

    /// Returns whether the record was about the table.
    pub(super) async fn stage_json(
        &mut self,
        target: &mut Target,
        record: &Record,
        origin: Origin<'_>,
    ) -> Result<bool> {
        let Some(value) = record.value.as_deref() else {
            let source =
                header(record, TOMBSTONE_SOURCE).and_then(|it| parse_json::<Source<'_>>(it).ok());
            if let Some(source) = &source {
                self.check_table(target, &source.qualified_table())?;
            }
            let key = record.key.as_deref().map(parse_json::<Members<'_>>);
            let key = key.and_then(|it| it.ok()).unwrap_or_default();
            let schema: Option<debezium::Schema> = member(&key, "schema").unwrap_or_default();
            let key = unwrapped(key).map(|members| JsonRow {
                members,
                encoding: match source {
                    Some(_) => Encoding::Plain,
                    None => Encoding::Debezium(self.section.modes(), schema.as_ref()),
                },
                described: &[],
            });
            return self.stage_tombstone(target, key.ok().map(Input::Json), origin);
        };
        let outer: Members<'_> = parse_json(value).or_else(rejected)?;
        let schema_text = outer
            .get("schema")
            .map(|it| it.get())
            .filter(|it| *it != "null");
        let members = unwrapped(outer).or_else(rejected)?;
        let source: Source<'_> = member(&members, "source")?.unwrap_or_default();
        let table = source.qualified_table();
        if members.0.is_empty() || !self.wants(&table) {
            return Ok(false);
        }

        let types = header(record, TYPES).and_then(|it| str::from_utf8(it).ok());
        if self.schema.as_ref().map(|it| &*it.text) != schema_text.or(types) {
            let parsed = schema_text
                .map(ConnectSchema::parse)
                .or_else(|| types.map(ConnectSchema::of_header));
            self.schema = parsed.transpose().or_else(rejected)?;
        }
        let schema = self.schema.as_ref();
        let encoding = match source.has_plain_values_of_any_connector() {
            true => Encoding::Plain,
            false => Encoding::Debezium(
                self.section.modes(),
                schema.and_then(|it| it.envelope.field("after")),
            ),
        };
        let described = schema.map_or(&[][..], |it| &it.columns);
        let input = |members| {
            Input::Json(JsonRow {
                members,
                encoding,
                described,
            })
        };

        let key = record.key.as_deref().map(|it| unwrapped(parse_json(it)?));
        let key = key
            .filter(|it| it.is_ok() || self.section.key().is_empty())
            .transpose();
        let new_key = header(record, NEW_KEY).and_then(|it| unwrapped(parse_json(it).ok()?).ok());
        let envelope = Envelope {
            op: member(&members, "op")?.unwrap_or_default(),
            table,
            key: key
                .or_else(|cause| rejected(format!("the record's key: {cause}")))?
                .map(input),
            new_key: new_key.map(input),
            before: member(&members, "before")?.map(input),
            after: member(&members, "after")?.map(input),
        };
        self.stage(target, envelope, origin).await.map(|()| true)
    }

    pub(super) async fn stage_avro(
        &self,
        target: &mut Target,
        schemas: &mut Schemas,
        record: &Record,
        origin: Origin<'_>,
    ) -> Result<bool> {
        let Some(value) = record
            .value
            .as_deref()
            .map(|it| schemas.decode(it))
            .transpose()?
        else {
            let key = match record.key.as_deref().map(|it| schemas.decode(it)) {
                Some(Err(Error::Rejected(_))) => None,
                key => key.transpose()?,
            };
            let key = key.as_ref().map(TypedRow::of).map(Input::Typed);
            return self.stage_tombstone(target, key, origin);
        };
        let members = TypedRow::of(&value);
        let names = ["db", "schema", "table"].map(|name| {
            let value = members.inner("source")?.get(name);
            (!value.is_null()).then(|| value.as_str().to_owned().into())
        });
        let table = Source::named(names).qualified_table();
        if !self.wants(&table) {
            return Ok(false);
        }

        let key = record
            .key
            .as_deref()
            .filter(|it| it.starts_with(&[0]) || self.section.key().is_empty());
        let key = key.map(|it| schemas.decode(it)).transpose()?;
        let envelope = Envelope {
            op: members.get("op").as_str(),
            table,
            key: key.as_ref().map(TypedRow::of).map(Input::Typed),
            new_key: None,
            before: members.inner("before").map(Input::Typed),
            after: members.inner("after").map(Input::Typed),
        };
        self.stage(target, envelope, origin).await.map(|()| true)
    }

    /// Repeats the deletion before it, which compaction may have removed from the topic. It names
    /// no table, and is no bad record if its key is not the table's.
    fn stage_tombstone(
        &self,
        target: &mut Target,
        key: Option<Input<'_>>,
        origin: Origin<'_>,
    ) -> Result<bool> {
        let width = key.as_ref().map_or(0, |it| it.names().len());
        if self.section.source_table.is_some() || target.writer.is_none() {
            return Ok(false);
        }
        if width == 0 {
            return self
                .gaps
                .needs_all_changes(origin, &Obstacle::OtherKey)
                .map(|()| false);
        }
        let deleted = self.check_key(target, key.as_ref()).and_then(|()| {
            let writer = target.created();
            let row = key_row(writer, key.as_ref())?.filter(|_| writer.key().len() == width);
            row.map_or_else(
                || rejected(Obstacle::OtherKey.to_string()),
                |row| writer.delete(&row),
            )
        });
        match deleted {
            Ok(()) => Ok(false),
            Err(Error::Rejected(_)) => self
                .gaps
                .needs_all_changes(origin, &Obstacle::OtherKey)
                .map(|()| false),
            Err(error) => Err(error),
        }
    }

    /// Whether the table's key is the one by which the topic is compacted.
    fn is_table_key(&self, key: Option<&Input<'_>>) -> bool {
        let (names, chosen) = (
            key.map(Input::names).unwrap_or_default(),
            self.section.key(),
        );
        chosen.is_empty()
            || (names.len() == chosen.len() && chosen.iter().all(|it| names.contains(it)))
    }

    /// A record that names no table is not known to be another's.
    fn wants(&self, table: &str) -> bool {
        table.is_empty()
            || self
                .section
                .source_table
                .as_ref()
                .is_none_or(|wanted| wanted == table)
    }

    async fn stage(
        &self,
        target: &mut Target,
        mut envelope: Envelope<'_>,
        origin: Origin<'_>,
    ) -> Result<()> {
        self.check_table(target, &envelope.table)?;
        let is_truncation = Operation::parse(envelope.op) == Some(Truncate);
        if origin.may_replace_unread && !is_truncation && !self.is_table_key(envelope.key.as_ref())
        {
            self.gaps.needs_all_changes(origin, &Obstacle::OtherKey)?;
        }
        if let Some(it) = target.arrival.filter(|it| !it.is_recalled)
            && !target.order.fits(it.partition, it.timestamp, is_truncation)
        {
            // It is no bad record, since the table would keep deleted rows without a `TRUNCATE`.
            Consumer::Iceberg.report_proven(self.gaps.context, &Obstacle::UnorderedTruncation)?;
        }
        if let Some(it) = target.arrival
            && !target.order.note(it.partition, it.timestamp, is_truncation)
        {
            return Ok(());
        }
        let op = envelope.op;
        match (Operation::parse(op), envelope.after.take()) {
            (Some(Truncate), _) if origin.is_recalled => Ok(()),
            (Some(Truncate), _) => {
                target
                    .writer
                    .iter_mut()
                    .for_each(|writer| writer.truncate());
                Ok(())
            }
            (Some(Delete), _) => {
                self.check_key(target, envelope.key.as_ref())?;
                delete(target, &envelope, origin).await
            }
            (Some(Create | Update), Some(mut after)) => {
                self.check_key(target, envelope.key.as_ref())?;
                let unchanged = after.take_unchanged();
                if !unchanged.is_empty() && !origin.is_recalled {
                    self.gaps
                        .needs_all_changes(origin, &Obstacle::LacksValues)?;
                }
                write(target, &envelope, &after, &unchanged, origin).await?;
                self.check_table(target, &envelope.table)
            }
            (Some(Create | Update) | None, _) => rejected(format!(
                "the envelope has no `after`, or the unknown op {op:?}"
            )),
        }
    }

    fn check_table(&self, target: &mut Target, table: &str) -> Result<()> {
        let writer = target
            .writer
            .as_mut()
            .filter(|_| self.section.source_table.is_none() && !table.is_empty());
        match writer.map(|writer| writer.property_or(SOURCE_TABLE, table)) {
            Some(first) if first != table => Err(format!(
                "the topic has changes of {first} and of {table}; choose one with `source-table`"
            )
            .into()),
            _ => Ok(()),
        }
    }

    /// Unless the connector names a key, it is that of the records, and it must not change.
    fn check_key(&self, target: &mut Target, key: Option<&Input<'_>>) -> Result<()> {
        if !self.section.key().is_empty() {
            return Ok(());
        }
        let mut names = key.map(Input::names).unwrap_or_default();
        names.sort();

        if let Some(writer) = &mut target.writer {
            if writer.key().is_empty() && !writer.has_rows() {
                let schema = writer.schema();
                let ids = schema.identifier_field_ids();
                let mut key = Vec::from_iter(
                    ids.filter_map(|id| Some(schema.name_by_field_id(id)?.to_owned())),
                );
                key.sort();
                target.settings.key = if key.is_empty() { names.clone() } else { key };
                writer.set_key(&target.settings.key)?;
            }
            if names != target.settings.key {
                let [found, expected] = [&names, &target.settings.key].map(|it| it.join(", "));
                return rejected(format!(
                    "the record has the key ({found}), but the table has ({expected})"
                ));
            }
        }
        target.settings.key = names;
        Ok(())
    }
}

async fn write(
    target: &mut Target,
    envelope: &Envelope<'_>,
    after: &Input<'_>,
    unchanged: &[String],
    origin: Origin<'_>,
) -> Result<()> {
    let row = target.row(after, origin.later).await?;
    let writer = target.created();
    if Operation::parse(envelope.op) != Some(Update) && unchanged.is_empty() {
        return writer.put(row);
    }

    let columns = writer.schema().as_struct().fields();
    // A source column that has always been NULL may have no column here yet.
    let unchanged =
        Vec::from_iter((0..columns.len()).filter(|at| unchanged.contains(&columns[*at].name)));
    let old = key_row(writer, envelope.before.as_ref())?.unwrap_or_else(|| row.clone());
    writer.replace(&old, row, &unchanged).await
}

async fn delete(target: &mut Target, envelope: &Envelope<'_>, origin: Origin<'_>) -> Result<()> {
    let Some(writer) = &mut target.writer else {
        return Ok(());
    };
    let old = match key_row(writer, envelope.key.as_ref())? {
        None => key_row(writer, envelope.before.as_ref())?,
        found => found,
    };
    let Some(old) = old else {
        return rejected("a deletion needs the table's key in the record's key or in `before`");
    };

    // The row moves, because the creation that follows may lack its large values.
    if origin.is_only_partition
        && let Ok(Some(new)) = key_row(writer, envelope.new_key.as_ref())
    {
        let others = Vec::from_iter((0..new.len()).filter(|at| !writer.key().contains(at)));
        match writer.replace(&old, new, &others).await {
            Err(Error::Rejected(_)) => {}
            moved => return moved,
        }
    }
    writer.delete(&old)
}
