//! Reads and writes manifests and manifest lists.

use std::collections::HashSet;
use std::sync::Arc;

use flow_connector_api::Result;
use flow_format::AvroHeader;
use iceberg::spec::{
    DataFile, DataFileBuilder, FormatVersion, Literal, Manifest, ManifestContentType,
    ManifestEntry, ManifestFile, ManifestList, ManifestWriter, ManifestWriterBuilder,
    PartitionSpec, PrimitiveLiteral, PrimitiveType, Schema, SchemaRef, Snapshot, Struct,
    StructType, TableMetadata, Transform,
};
use serde_json::json;

use crate::catalog::Table;
use crate::files::FileNames;
use crate::storage::failure;

/// The entries of a manifest are in memory together, with the bounds of all their columns.
pub(super) const ENTRIES_MAX: usize = 500;

pub(crate) async fn read_list(table: &Table, snapshot: &Snapshot) -> Result<Vec<ManifestFile>> {
    let input = table
        .io
        .new_input(snapshot.manifest_list())
        .map_err(failure)?;
    let bytes = input.read().await.map_err(failure)?;
    let mut list = ManifestList::parse_with_version(&bytes, table.metadata.format_version());
    // A snapshot from before an upgrade of the table has no sequence number, and may lack counts.
    if list.is_err() && snapshot.sequence_number() == 0 {
        list = ManifestList::parse_with_version(&bytes, FormatVersion::V1);
    }
    Ok(list
        .map_err(failure)?
        .consume_entries()
        .into_iter()
        .collect())
}

/// A file that a manifest has and does not mark as removed.
pub(crate) struct Entry {
    pub(crate) file: DataFile,
    pub(crate) snapshot_id: i64,
    pub(crate) sequence_number: i64,
    pub(super) file_sequence_number: i64,
}

pub(crate) async fn read_entries(table: &Table, manifest: &ManifestFile) -> Result<Vec<Entry>> {
    let input = table
        .io
        .new_input(&manifest.manifest_path)
        .map_err(failure)?;
    let bytes = input.read().await.map_err(failure)?;
    let spec = BoundSpec::new(&table.metadata, manifest.partition_spec_id)?;
    let parsed = spec.parse(&bytes).map_err(failure)?;

    let entries = parsed.into_parts().0.into_iter().map(Arc::unwrap_or_clone);
    let entries = entries.filter(ManifestEntry::is_alive).map(|entry| {
        Ok(Entry {
            snapshot_id: entry.snapshot_id.unwrap_or(manifest.added_snapshot_id),
            sequence_number: entry.sequence_number.unwrap_or(manifest.sequence_number),
            file_sequence_number: entry
                .file_sequence_number
                .unwrap_or(manifest.sequence_number),
            file: spec.widen(entry.data_file)?,
        })
    });
    entries.collect()
}

/// The name that Iceberg gives a partition field in the Avro schema of a manifest.
fn avro_name(name: &str) -> String {
    let parts = name.chars().enumerate().map(|(at, c)| match c {
        '0'..='9' if at == 0 => format!("_{c}"),
        _ if c == '_' || c.is_alphanumeric() => c.to_string(),
        _ => format!("_x{:X}", u32::from(c)),
    });
    parts.collect()
}

/// Refuses the partition fields with which this library or Java's could not read the manifests.
pub(crate) fn check_spec(spec: &PartitionSpec, schema: &Schema) -> Result<(), String> {
    let mut decimals = HashSet::new();
    for field in spec.fields() {
        let source = schema.field_by_id(field.source_id);
        let source = source.and_then(|it| it.field_type.as_primitive_type());

        let remedy = match (field.transform, source) {
            (Transform::Identity, Some(PrimitiveType::Uuid | PrimitiveType::Fixed(_))) => {
                "partition a uuid or fixed by bucket"
            }
            // The manifest would define the Avro type twice.
            (
                Transform::Identity | Transform::Truncate(_) | Transform::Void,
                Some(PrimitiveType::Decimal { precision, scale }),
            ) if !decimals.insert((precision, scale)) => "another one has the same decimal type",
            _ if !avro_name(&field.name).is_ascii() => "give it a name in ASCII",
            _ => continue,
        };
        return Err(format!(
            "the partition field `{}` is not supported; {remedy}",
            field.name
        ));
    }
    Ok(())
}

/// What the files of a manifest have in common.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct ManifestKind {
    pub(super) spec_id: i32,
    pub(super) content: ManifestContentType,
}

impl ManifestKind {
    pub(super) fn of(manifest: &ManifestFile) -> Self {
        Self {
            spec_id: manifest.partition_spec_id,
            content: manifest.content,
        }
    }

    pub(super) fn writer(self, table: &Table, snapshot_id: i64) -> Result<ManifestWriter> {
        let BoundSpec { spec, schema, .. } = BoundSpec::new(&table.metadata, self.spec_id)?;
        let output = table
            .io
            .new_output(FileNames::new(&table.metadata).manifest());
        let builder =
            ManifestWriterBuilder::new(output.map_err(failure)?, Some(snapshot_id), schema, spec);
        Ok(match self.content {
            ManifestContentType::Data => builder.build_v2_data(),
            ManifestContentType::Deletes => builder.build_v2_deletes(),
        })
    }
}

/// A partition spec with the newest schema that has its columns.
struct BoundSpec {
    /// The library takes the names of its fields as they are, so they are their Avro names.
    spec: PartitionSpec,
    /// The Avro names that differ from the table's.
    escaped_names: Vec<String>,
    schema: SchemaRef,
    types: StructType,
}

impl BoundSpec {
    fn new(metadata: &TableMetadata, spec_id: i32) -> Result<Self> {
        let mut schemas = Vec::from_iter(metadata.schemas_iter());
        schemas.sort_by_key(|schema| schema.schema_id());
        schemas.push(metadata.current_schema());

        let stored = metadata.partition_spec_by_id(spec_id);
        let stored = stored.ok_or_else(|| format!("the table has no partition spec {spec_id}"))?;
        let (mut fields, mut escaped_names) = (stored.fields().to_vec(), Vec::new());
        for field in &mut fields {
            let name = avro_name(&field.name);
            if name != field.name {
                escaped_names.push(name.clone());
                field.name = name;
            }
        }
        // The builder would refuse some specs that other engines have stored.
        let spec = serde_json::from_value(json!({"spec-id": spec_id, "fields": fields}));
        let spec: PartitionSpec = spec.map_err(|cause| cause.to_string())?;

        let bound = schemas.into_iter().rev().find_map(|schema| {
            Some(Self {
                types: spec.partition_type(schema).ok()?,
                schema: Arc::clone(schema),
                spec: spec.clone(),
                escaped_names: escaped_names.clone(),
            })
        });
        Ok(bound
            .ok_or_else(|| format!("no schema of the table fits its partition spec {spec_id}"))?)
    }

    /// The library reads a manifest by the schema and the spec in its header, while other readers
    /// take both from the table. That header is wrong if DuckDB 1.4 has written it, and an escaped
    /// field would be read as NULL.
    fn parse(&self, manifest: &[u8]) -> iceberg::Result<Manifest> {
        let has_escaped_field = self
            .escaped_names
            .iter()
            .any(|name| memchr::memmem::find(manifest, format!("\"{name}\"").as_bytes()).is_some());
        if !has_escaped_field && let Ok(parsed) = Manifest::parse_avro(manifest) {
            return Ok(parsed);
        }
        let repaired = self.put_in_header(manifest).ok();
        Manifest::parse_avro(repaired.as_deref().unwrap_or(manifest))
    }

    fn put_in_header(&self, mut manifest: &[u8]) -> Result<Vec<u8>, Box<dyn std::error::Error>> {
        let mut header = AvroHeader::read(&mut manifest)?;
        header.set("schema", serde_json::to_vec(&*self.schema)?);
        header.set("partition-spec", serde_json::to_vec(self.spec.fields())?);
        header.set("partition-spec-id", self.spec.spec_id().to_string().into());
        Ok([&header.into_bytes()?, manifest].concat())
    }

    /// Gives partition values the types to which their columns have since been widened.
    fn widen(&self, file: DataFile) -> Result<DataFile> {
        let values = file.partition().iter().zip(self.types.fields());
        let partition = Struct::from_iter(values.map(|(value, field)| {
            Some(
                match (
                    value?.as_primitive_literal()?,
                    field.field_type.as_primitive_type()?,
                ) {
                    (PrimitiveLiteral::Int(number), PrimitiveType::Long) => Literal::long(number),
                    (PrimitiveLiteral::Float(number), PrimitiveType::Double) => {
                        Literal::double(number.0)
                    }
                    (same, _) => Literal::Primitive(same),
                },
            )
        }));
        if partition == *file.partition() {
            return Ok(file);
        }

        let widened = DataFileBuilder::default()
            .partition(partition)
            .partition_spec_id(self.spec.spec_id())
            .content(file.content_type())
            .file_path(file.file_path().to_owned())
            .file_format(file.file_format())
            .record_count(file.record_count())
            .file_size_in_bytes(file.file_size_in_bytes())
            .value_counts(file.value_counts().clone())
            .null_value_counts(file.null_value_counts().clone())
            .nan_value_counts(file.nan_value_counts().clone())
            .lower_bounds(file.lower_bounds().clone())
            .upper_bounds(file.upper_bounds().clone())
            .equality_ids(file.equality_ids())
            .referenced_data_file(file.referenced_data_file())
            .build();
        Ok(widened.map_err(|cause| cause.to_string())?)
    }
}
