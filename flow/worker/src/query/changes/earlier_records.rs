//! Fetches the records that an `UPDATE` replaces, because they can have more than the table's columns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flow_connector_api::Record;
use flow_model::{DataType, Field, Value};
use flow_runtime::catalog::records::Records;
use flow_state::{Error, Result};
use thalweg_client::{Client, OffsetAt};

/// The partition and the offset of a record.
pub(super) type Place = (i32, i64);

/// Returns the columns that tell the place of a row, unless the table's own columns hide them.
pub(super) fn place_fields(own: &[Field]) -> Vec<Field> {
    let mut fields = vec![
        Field::new("_partition", DataType::Int),
        Field::new("_offset", DataType::BigInt),
    ];
    if own
        .iter()
        .any(|it| fields.iter().any(|field| field.name == it.name))
    {
        fields.clear();
    }
    fields
}

pub(super) fn place(values: &[Value]) -> Option<Place> {
    match values {
        [Value::Int(partition), Value::Int(offset)] => {
            Some((i32::try_from(*partition).ok()?, *offset))
        }
        _ => None,
    }
}

/// Leaves out those that compaction has removed. Their rows have been written since, so the statement starts over.
pub(super) async fn fetch(
    client: &Arc<Client>,
    topic: &str,
    mut places: BTreeSet<Place>,
) -> Result<BTreeMap<Place, Record>> {
    let mut found = BTreeMap::new();
    if places.is_empty() {
        return Ok(found);
    }
    let records = Records::new(Arc::clone(client), 0);
    let mut reader = records.reader(records.extent(topic, OffsetAt::Earliest).await?);
    while let Some(&(partition, first)) = places.first() {
        let last = places
            .range(..=(partition, i64::MAX))
            .next_back()
            .map_or(first, |it| it.1);
        reader.seek(partition, first..last + 1);
        while let Some(fetched) = reader.next().await? {
            fetched.for_each(|it| {
                let offset = it.offset.value();
                if places.contains(&(partition, offset)) {
                    let headers = it
                        .headers
                        .map(|it| (it.key.to_vec(), it.value.map(<[u8]>::to_vec)));
                    let record = Record {
                        key: None,
                        value: it.value.map(<[u8]>::to_vec),
                        headers: headers.collect(),
                        timestamp: None,
                        offset: Some(offset),
                    };
                    found.insert((partition, offset), record);
                }
                Ok::<_, Error>(())
            })?;
        }
        places.retain(|it| it.0 != partition);
    }
    Ok(found)
}
