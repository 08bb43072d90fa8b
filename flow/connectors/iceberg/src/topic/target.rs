//! The table of a connector, which is created for the first row and grows with later ones.

use std::sync::Arc;

use flow_connector_api::{Error, Record, Result};
use flow_kafka::reconcile::TruncationOrder;
use flow_model::Value;
use flow_state::quoting;
use flow_transforms::json::{self, Members};
use iceberg::spec::{NestedFieldRef, PrimitiveType, Schema, Type};

use super::inference::{allow_fractions, new_columns};
use super::input::{Input, JsonRow, TypedRow, parse_json};
use super::json::{read_column, read_row};
use super::plan::Plan;
use super::replacement::{replace_columns, replace_earlier_rows};
use super::retyped::{check_unchanged, may_change_values};
use crate::catalog::Catalog;
use crate::commit::has_other_writers;
use crate::schema::{columns_of, evolve, list_of, new_schema, optional, struct_of};
use crate::write::{Arrival, Settings, TableWriter, common_decimal, creation, rescale};

/// The column that says which record a row is from.
pub(super) const ORIGIN: &str = "_kafka";
/// Spark refuses `SELECT *` on a table that has one of Iceberg's metadata columns as its own.
const METADATA_COLUMNS: [&str; 7] = [
    "_file",
    "_pos",
    "_deleted",
    "_spec_id",
    "_partition",
    "_row_id",
    "_last_updated_sequence_number",
];
/// So many later records are asked whether a new number can have a fraction.
const LOOKAHEAD_MAX: usize = 1000;

/// Creates the connector's table, evolves its schema, and stages rows in it.
pub(super) struct Target {
    catalog: Catalog,
    plan: Plan,
    pub(super) settings: Settings,
    /// The table's writer, or `None` while the table does not exist.
    pub(super) writer: Option<TableWriter>,
    /// The arrival of the record that is being staged.
    pub(super) arrival: Option<Arrival>,
    pub(super) order: TruncationOrder,
    /// The first column of the latest description that the table has followed.
    described: Option<NestedFieldRef>,
    /// Whether the table can change values of that description, so that each row needs a check.
    may_change_values: bool,
}

fn origin_column() -> NestedFieldRef {
    use PrimitiveType as P;

    let header = struct_of(vec![
        optional("key", P::String),
        optional("value", P::Binary),
    ]);
    let members = vec![
        optional("partition", P::Int),
        optional("offset", P::Long),
        optional("timestamp", P::Timestamptz),
        optional("key", P::Binary),
        optional("headers", list_of(header)),
    ];
    optional(ORIGIN, struct_of(members))
}

impl Target {
    pub(super) async fn open(
        catalog: Catalog,
        plan: Plan,
        settings: Settings,
        topic: &str,
    ) -> Result<Self> {
        // A table that is replaced may lack the new key.
        let unkeyed = Settings {
            key: Vec::new(),
            ..settings.clone()
        };
        let mut writer = TableWriter::open(catalog.clone(), plan.ident.clone(), unkeyed).await?;
        if let Some(writer) = &mut writer {
            if (plan.stored.is_some() || plan.is_captured) && writer.last_commit().is_none() {
                replace_earlier_rows(writer, plan.stored.as_deref(), &settings, topic, ORIGIN)?;
            }
            writer.set_key(&settings.key)?;
        }
        if let Some(writer) = &mut writer {
            let evolved = writer.evolved(&plan.declared);
            writer.adopt(evolved.map_err(|cause| format!("`columns`: {cause}"))?)?;
        }
        Ok(Self {
            catalog,
            plan,
            settings,
            writer,
            arrival: None,
            order: TruncationOrder::default(),
            described: None,
            may_change_values: false,
        })
    }

    /// Rewrites the table if a column cannot be widened to its stored type: from its own rows for a decimal
    /// with more places, after which the connector starts again. Otherwise the topic must be whole, and the
    /// next commit replaces the column and all rows.
    pub(super) async fn follow_types(&mut self, is_whole: bool) -> Result<()> {
        let Some((writer, fields)) = self
            .writer
            .as_ref()
            .filter(|it| it.last_commit().is_some())
            .zip(self.plan.stored.as_ref())
        else {
            return Ok(());
        };
        let wanted = columns_of(fields)?;
        let misfit = wanted.iter().find_map(|new| {
            let old = self.columns().iter().find(|it| it.name == new.name)?;
            writer
                .evolved(std::slice::from_ref(new))
                .is_err()
                .then_some((old, new))
        });
        let Some((old, new)) = misfit else {
            return Ok(());
        };
        Box::pin(self.rescale(old, &new.field_type)).await?;

        let (ident, name) = (&self.plan.ident, &new.name);
        if !is_whole
            || has_other_writers(&writer.table().metadata, &self.settings.writer_id)
            || self.plan.declared.iter().any(|it| it.name == *name)
        {
            return Err(format!(
                "column `{name}` is {} now, which Iceberg cannot make of {}, and the connector cannot write table {ident} again; \
                 choose another `table`, without that column in `columns`, and use --reset",
                new.field_type, old.field_type
            )
            .into());
        }
        let writer = self.writer.as_mut().expect("it has a commit");
        replace_columns(writer, fields, ORIGIN)?;
        writer.set_key(&self.settings.key)?;
        writer.truncate();
        Ok(())
    }

    /// Whether the key is that of a table with a stored definition.
    pub(super) fn has_stored_key(&self) -> bool {
        self.plan.stored.is_some()
    }

    pub(super) fn set_arrival(&mut self, arrival: Option<Arrival>) {
        self.arrival = arrival;
        if let Some(writer) = &mut self.writer {
            writer.arrival = arrival;
        }
    }

    /// Returns the writer, after [`Self::row`] has created the table.
    pub(super) fn created(&mut self) -> &mut TableWriter {
        self.writer
            .as_mut()
            .expect("the first row has created the table")
    }

    /// Gives the table the columns that an input needs, and returns that as a table row.
    pub(super) async fn row(&mut self, input: &Input<'_>, later: &[Record]) -> Result<Vec<Value>> {
        match input {
            Input::Json(row) => {
                let columns = self
                    .writer
                    .as_ref()
                    .map(|it| it.schema().as_struct().fields());
                match columns.map(|columns| read_row(&row.members, columns, row.encoding)) {
                    Some(Ok(values)) if !self.is_outgrown_by(row.described) => {
                        if self.may_change_values {
                            Box::pin(self.check_source_types(row)).await?;
                        }
                        Ok(values)
                    }
                    _ => Box::pin(self.grow_for_json(row, later)).await,
                }
            }
            Input::Typed(row) => match row.layout.get() {
                Some(layout) => Ok(layout.arrange(row.values)),
                None => Box::pin(self.grow_for_schema(*row)).await,
            },
        }
    }

    /// Whether a new description changes the table, although its first row may fit.
    fn is_outgrown_by(&mut self, described: &[NestedFieldRef]) -> bool {
        let Some(first) = described.first() else {
            return false;
        };
        if self
            .described
            .as_ref()
            .is_some_and(|it| Arc::ptr_eq(it, first))
        {
            return false;
        }
        let is_outgrown = described.iter().any(|column| {
            adds_or_widens(column, self.columns())
                && self.plan.declared.iter().all(|it| it.name != column.name)
        });
        self.described = (!is_outgrown).then(|| Arc::clone(first));
        self.may_change_values = described.iter().any(|new| {
            let mut columns = self.columns().iter();
            columns.any(|it| it.name == new.name && self.may_change(it, new))
        });
        is_outgrown
    }

    /// A type in `columns` is the user's choice.
    fn may_change(&self, column: &NestedFieldRef, described: &NestedFieldRef) -> bool {
        may_change_values(column, described)
            && self.plan.declared.iter().all(|it| it.name != column.name)
    }

    /// Fails if a value does not fit, or would change, because its column has another type in the source.
    /// Skipping such records would lose every later change.
    async fn check_source_types(&self, row: &JsonRow<'_>) -> Result<()> {
        for column in self.columns() {
            if let Some(described) = row.described.iter().find(|it| it.name == column.name)
                && described.field_type.to_string() != column.field_type.to_string()
                && !widens(&column.field_type, &described.field_type)
                && let Some(json) = row.members.get(&column.name)
                && let Err(cause) = match self.may_change(column, described) {
                    true => check_unchanged(json, column, described, row.encoding),
                    false => read_column(json, column, row.encoding).map(drop),
                }
            {
                if self.arrival.is_some_and(|it| it.is_recalled) {
                    return Err(Error::Rejected(cause));
                }
                Box::pin(self.rescale(column, &described.field_type)).await?;
                let cause = quoting::mark(&cause);
                return Err(format!(
                    "{cause}; it is {} in the source now, and Iceberg cannot make that change: declare a type \
                     for all its values in `columns`, drop table {}, and use --reset; if retention has removed rows from \
                     the topic, first capture the source table into a new one",
                    described.field_type, self.plan.ident
                ).into());
            }
        }
        Ok(())
    }

    /// Gives a column a decimal type that also holds `wanted`, if it can. It then makes the
    /// connector start again from its last commit.
    async fn rescale(&self, column: &NestedFieldRef, wanted: &Type) -> Result<()> {
        let name = &column.name;
        let is_fixed = self.settings.key.contains(name)
            || self.plan.declared.iter().any(|it| it.name == *name);
        let settings = Settings {
            key: Vec::new(),
            ..self.settings.clone()
        };
        if let Some(wide) = common_decimal(&column.field_type, wanted)
            .filter(|it| !is_fixed && *it != *column.field_type)
            && let Some(writer) =
                TableWriter::open(self.catalog.clone(), self.plan.ident.clone(), settings).await?
            && !has_other_writers(&writer.table().metadata, &self.settings.writer_id)
            && rescale(writer, name, &wide).await?
        {
            return Err(Error::Unavailable(format!(
                "table {} was rewritten to make column `{name}` a {wide}",
                self.plan.ident
            )));
        }
        Ok(())
    }

    async fn grow_for_schema(&mut self, row: TypedRow<'_>) -> Result<Vec<Value>> {
        let wanted = columns_of(row.fields).map_err(Error::Rejected)?;
        self.adopt(self.evolved(&wanted)?).await?;
        let layout = self.created().bind(row.fields)?;
        Ok(row.layout.get_or_init(|| layout).arrange(row.values))
    }

    async fn grow_for_json(&mut self, row: &JsonRow<'_>, later: &[Record]) -> Result<Vec<Value>> {
        let read = |schema: &Schema| {
            read_row(&row.members, schema.as_struct().fields(), row.encoding)
                .map_err(|cause| match row.described {
                [] => Error::Rejected(cause),
                _ => Error::Rejected(format!("{cause}; to keep such values, write the table again with a `string` for it in `columns`")),
            })
        };
        self.check_source_types(row).await?;
        let columns = self.columns();
        let described = row
            .described
            .iter()
            .filter(|it| adds_or_widens(it, columns));
        let described = Vec::from_iter(described.cloned());
        let known = [columns, &described].concat();
        let mut inferred = new_columns(&row.members, &known);

        // A bad record adds no columns.
        read(&self.evolved(&[&described[..], &inferred].concat())?)?;
        for members in later
            .iter()
            .take(LOOKAHEAD_MAX)
            .filter_map(|it| self.members_of(it))
        {
            inferred = allow_fractions(&inferred, &new_columns(&members, &known));
        }
        self.adopt(self.evolved(&[described, inferred].concat())?)
            .await?;
        read(self.created().schema())
    }

    /// Returns the table's columns, or the declared ones while it does not exist.
    fn columns(&self) -> &[NestedFieldRef] {
        self.writer.as_ref().map_or(&self.plan.declared[..], |it| {
            it.schema().as_struct().fields()
        })
    }

    fn members_of<'a>(&self, record: &'a Record) -> Option<Members<'a>> {
        let members: Members<'_> = parse_json(record.value.as_ref()?).ok()?;
        match self.plan.has_envelopes {
            true => json::parse(members.get("after")?.get()).ok(),
            false => Some(members),
        }
    }

    fn evolved(&self, wanted: &[NestedFieldRef]) -> Result<Schema> {
        if !self.plan.has_envelopes && wanted.iter().any(|it| it.name.eq_ignore_ascii_case(ORIGIN))
        {
            return Err(Error::Rejected(format!("the name `{ORIGIN}` is reserved")));
        }
        let is_new = |name: &&String| self.columns().iter().all(|it| it.name != **name);
        let mut names = wanted.iter().map(|it| &it.name);
        if let Some(name) = names.find(|it| METADATA_COLUMNS.contains(&it.as_str()) && is_new(it)) {
            return Err(Error::Rejected(format!(
                "Spark cannot select a column named `{name}`; rename it with a transform, or \
                 declare it in `columns` to add it anyway"
            )));
        }
        match (&self.writer, &self.plan.declared[..]) {
            (Some(writer), _) => return writer.evolved(wanted),
            (None, []) => new_schema(wanted, &[]),
            (None, declared) => evolve(&new_schema(declared, &[])?, 0, wanted),
        }
        .map_err(Error::Rejected)
    }

    async fn adopt(&mut self, schema: Schema) -> Result<()> {
        if let Some(writer) = &mut self.writer {
            return writer.adopt(schema);
        }

        let (plan, key) = (&self.plan, &self.settings.key);
        let mut columns = schema.as_struct().fields().to_vec();
        columns.extend((!plan.has_envelopes).then(origin_column));
        let partitioning = match &plan.partitioning {
            Some(chosen) => chosen.clone(),
            None if plan.has_envelopes || !key.is_empty() => Vec::new(),
            None => vec![format!("day({ORIGIN}.timestamp)").parse()?],
        };
        // Iceberg's identifier fields cannot be NULL, as the key of a group can.
        let mut stored = plan.stored.iter().flatten();
        let may_be_null = stored.any(|it| it.nullable && key.contains(&it.name));
        let identifiers = if may_be_null { &[][..] } else { key };
        let new = new_schema(&columns, identifiers).and_then(|schema| {
            creation(
                plan.ident.name(),
                schema,
                &partitioning,
                plan.properties.clone(),
                self.catalog.maintains_tables(),
            )
        });
        let new = new.map_err(|cause| {
            format!(
                "cannot create table {}: {cause}; `columns` can declare a column and its type",
                plan.ident
            )
        })?;

        let wanted = new.schema.as_struct().fields().to_vec();
        let table = self.catalog.create(&plan.ident, new).await?;
        let mut writer = TableWriter::new(self.catalog.clone(), table, &self.settings)?;
        // Another process may have been first.
        match writer.evolved(&wanted) {
            Ok(schema) if writer.offsets().is_empty() => writer.adopt(schema)?,
            _ => {
                return Err(Error::Unavailable(format!(
                    "table {} has just been created",
                    plan.ident
                )));
            }
        }
        writer.arrival = self.arrival;
        self.writer = Some(writer);
        Ok(())
    }
}

/// Otherwise the table's type stands, and each value must fit it.
fn adds_or_widens(described: &NestedFieldRef, columns: &[NestedFieldRef]) -> bool {
    let known = columns.iter().find(|column| column.name == described.name);
    known.is_none_or(|known| widens(&known.field_type, &described.field_type))
}

fn widens(old: &Type, new: &Type) -> bool {
    use PrimitiveType::{Decimal, Double, Float, Int, Long};

    match (old, new) {
        (Type::List(old), Type::List(new)) => {
            widens(&old.element_field.field_type, &new.element_field.field_type)
        }
        (Type::Primitive(old), Type::Primitive(new)) => match (old, new) {
            (Int, Long) | (Float, Double) => true,
            (
                Decimal { precision, scale },
                Decimal {
                    precision: wider,
                    scale: same,
                },
            ) => scale == same && precision < wider,
            _ => false,
        },
        _ => false,
    }
}

/// A table row with only the key columns, if the input has all of them.
pub(super) fn key_row(
    writer: &TableWriter,
    input: Option<&Input<'_>>,
) -> Result<Option<Vec<Value>>> {
    let columns = writer.schema().as_struct().fields();
    let mut row = vec![Value::Null; columns.len()];
    for at in writer.key() {
        match input
            .map(|input| input.get(&columns[*at]))
            .transpose()
            .map_err(Error::Rejected)?
        {
            None | Some(Value::Null) => return Ok(None),
            Some(value) => row[*at] = value,
        }
    }
    Ok(Some(row).filter(|_| !writer.key().is_empty()))
}
