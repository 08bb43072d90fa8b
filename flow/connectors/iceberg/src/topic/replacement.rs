//! Follows a view that was computed again in a new topic. The table still has the rows of the old one.

use std::sync::Arc;

use flow_connector_api::Result;
use flow_model::Field;
use iceberg::spec::{NestedField, NestedFieldRef, Schema};

use crate::commit::{EarlierTopics, REPLACED_BY, earlier_topics};
use crate::schema::{columns_of, evolve};
use crate::write::{Settings, TableWriter};

/// Makes the first commit of a writer replace the rows from earlier topics of this name, and the columns too
/// if the new `fields` are known.
pub(super) fn replace_earlier_rows(
    writer: &mut TableWriter,
    fields: Option<&[Field]>,
    settings: &Settings,
    topic: &str,
    own_column: &str,
) -> Result<()> {
    let (metadata, ident) = (&writer.table().metadata, &writer.table().ident);
    match earlier_topics(metadata, &settings.writer_id, topic) {
        EarlierTopics::None => return Ok(()),
        EarlierTopics::AllRows => {}
        EarlierTopics::SomeRows => {
            return Err(format!(
                "table {ident} has rows of an earlier topic '{topic}', which cannot be told from those of its other writers; \
                 write to another `table`"
            )
            .into());
        }
    }
    if let Some(fields) = fields {
        replace_columns(writer, fields, own_column)?;
    }
    let topic_id = settings.writer_id.rsplit('.').next().unwrap_or_default();
    writer.set_property(REPLACED_BY.to_owned(), topic_id.to_owned());
    writer.truncate();
    Ok(())
}

/// The table loses the columns that `fields` lack or that cannot hold them, and gets the latter anew. The
/// connector's `own_column` stays.
pub(super) fn replace_columns(
    writer: &mut TableWriter,
    fields: &[Field],
    own_column: &str,
) -> Result<()> {
    let (metadata, ident) = (&writer.table().metadata, &writer.table().ident);
    let (old, wanted) = (writer.schema(), columns_of(fields)?);
    let holds = |column: &NestedFieldRef| {
        let new = wanted.iter().find(|it| it.name == column.name);
        column.name == own_column
            || new.is_some_and(|it| evolve(old, 0, std::slice::from_ref(it)).is_ok())
    };
    let (kept, lost): (Vec<_>, Vec<_>) = old.as_struct().fields().iter().cloned().partition(holds);
    let partitioned = Vec::from_iter(
        metadata
            .partition_specs_iter()
            .flat_map(|it| it.fields())
            .map(|it| it.source_id),
    );
    if let Some(column) = lost.iter().find(|it| partitioned.contains(&it.id)) {
        return Err(format!(
            "table {ident} is partitioned by column `{}`, which the new table in its topic lacks or has with another type; \
             drop the table, and start the connector with --reset",
            column.name
        )
        .into());
    }
    let optional = kept.iter().map(|it| {
        Arc::new(NestedField {
            required: false,
            ..NestedField::clone(it)
        })
    });
    let kept = Schema::builder()
        .with_schema_id(old.schema_id())
        .with_fields(optional);
    let kept = kept.build().map_err(|error| error.message().to_owned())?;
    let schema = evolve(&kept, metadata.last_column_id(), &wanted)?;
    writer.adopt(schema)
}
