//! Random rows on their way through the spool into files, and back through the library's reader.

use std::sync::Arc;

use fastrand::Rng;
use flow_model::{Value, decimal};
use iceberg::io::FileIO;
use iceberg::spec::{
    DataContentType, DataFile, NestedField, NestedFieldRef, PrimitiveType, Schema, Struct, Type,
};
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::arrow::arrow_writer::{ArrowWriter, ArrowWriterOptions};
use parquet::basic::{Compression, Type as Physical};
use serde_json::json;

use super::spool::Spool;
use crate::files::{Destination, FileNames, Partition, RollingWriter, RowReader, packed};
use crate::schema::{conform, datum, evolve, from_micros, list_of, member, new_schema, parse_type};

/// A schema, and what it grows to before the commit.
fn schemas() -> [Schema; 2] {
    let first = json!({
        "id": "long", "map": "map<string,list<string>>", "flag": "boolean", "count": "int",
        "real": "float", "cents": "decimal(9,2)", "price": "decimal(4,2)", "huge": "decimal(38,0)",
        "rows": [{"cells": [["int"]], "in": {"day": "date"}}], "in": {"in": {"text": "string"}},
        "at": "timestamptz", "text": "string", "data": "binary", "token": "uuid",
    });
    let later = json!({
        "count": "long", "real": "double", "cents": "decimal(22,2)", "new": {"day": "date"},
        "rows": [{"new": ["string"]}], "in": {"in": {"new": "int"}},
    });
    let [first, later] =
        [first, later].map(|it| parse_type(&it).unwrap().to_struct_type().unwrap());
    let first = new_schema(first.fields(), &["id".into()]).unwrap();
    let later = evolve(&first, 0, later.fields()).unwrap();
    [first, later]
}

fn random_row(fields: &[NestedFieldRef], random: &mut Rng) -> Vec<Value> {
    fields.iter().map(|it| random_value(it, random)).collect()
}

fn random_value(field: &NestedField, random: &mut Rng) -> Value {
    let items = 0..random.usize(..4);
    match &*field.field_type {
        _ if !field.required && random.u8(..5) == 0 => Value::Null,
        Type::Struct(members) => Value::List(random_row(members.fields(), random).into()),
        Type::List(list) => Value::List(
            items
                .map(|_| random_value(&list.element_field, random))
                .collect(),
        ),
        Type::Map(map) => {
            let keys = items.map(|at| Value::string(at.to_string()));
            Value::Map(
                keys.map(|key| (key, random_value(&map.value_field, random)))
                    .collect(),
            )
        }
        other => random_primitive(other.as_primitive_type().unwrap(), random),
    }
}

fn random_primitive(column: &PrimitiveType, random: &mut Rng) -> Value {
    use PrimitiveType as P;

    // Texts differ around the lengths at which they are compared in another way, or cut.
    let prefix = "m".repeat(random.choice([0, 14, 15, 16, 62]).unwrap());
    let end = (0..random.u8(..4)).filter_map(|_| random.choice(['\0', 'a', 'm', 'é']));
    let text = prefix + &String::from_iter(end);
    let number = random.i64(..) >> random.u8(..64);
    match column {
        P::Boolean => Value::Bool(random.bool()),
        P::Int | P::Date => Value::Int(number >> 40),
        P::Long => Value::Int(number),
        P::Float | P::Double => Value::Double((number as f32).into()),
        P::Decimal { precision, .. } => {
            Value::Decimal((random.i128(..) >> random.u8(..128)) % decimal::power(*precision as u8))
        }
        P::String => Value::string(text),
        P::Binary => Value::Bytes(text.as_bytes().into()),
        P::Uuid => Value::Bytes(random.u128(..).to_be_bytes().into()),
        _ => from_micros(number >> 1),
    }
}

/// Returns the values with NULL for the members that were added later.
fn padded(values: &[Value], fields: &[NestedFieldRef]) -> Vec<Value> {
    fn pad(value: &Value, field: &NestedField) -> Value {
        match (value, &*field.field_type) {
            (Value::List(values), Type::Struct(it)) => {
                Value::List(padded(values, it.fields()).into())
            }
            (Value::List(items), Type::List(list)) => Value::List(
                items
                    .iter()
                    .map(|it| pad(it, &list.element_field))
                    .collect(),
            ),
            _ => value.clone(),
        }
    }
    fields
        .iter()
        .enumerate()
        .map(|(at, field)| pad(member(values, at), field))
        .collect()
}

/// The primitive fields outside of collections, with their paths.
fn leaves(fields: &[NestedFieldRef], outer: &[usize]) -> Vec<(i32, PrimitiveType, Vec<usize>)> {
    let all = fields.iter().enumerate().flat_map(|(at, field)| {
        let path = [outer, &[at]].concat();
        match &*field.field_type {
            Type::Primitive(column) => vec![(field.id, column.clone(), path)],
            Type::Struct(members) => leaves(members.fields(), &path),
            _ => Vec::new(),
        }
    });
    all.collect()
}

fn value_at<'a>(row: &'a [Value], path: &[usize]) -> &'a Value {
    path[1..]
        .iter()
        .fold(member(row, path[0]), |it, at| member(it.as_list(), *at))
}

fn destination(compression: Compression, row_group_bytes: usize) -> Destination {
    Destination {
        io: FileIO::new_with_memory(),
        names: FileNames {
            data_directory: "memory:/data".into(),
            metadata_directory: String::new(),
            prefix: String::new(),
        },
        compression,
        metrics: Default::default(),
        row_group_bytes,
        file_bytes: 2 * row_group_bytes,
    }
}

fn writer<'a>(destination: &'a Destination, fields: &'a [NestedFieldRef]) -> RollingWriter<'a> {
    let partition = Partition {
        spec_id: 0,
        values: Struct::empty(),
    };
    RollingWriter::new(destination, fields, &partition, DataContentType::Data)
}

fn check_bounds(file: &DataFile, fields: &[NestedFieldRef], rows: &[Vec<Value>]) {
    assert_eq!(file.record_count(), rows.len() as u64);
    for (id, column, path) in leaves(fields, &[]) {
        let values = Vec::from_iter(
            rows.iter()
                .filter_map(|row| datum(value_at(row, &path), &column)),
        );
        assert_eq!(
            file.null_value_counts()[&id],
            (rows.len() - values.len()) as u64
        );
        for value in values {
            let bounds = file.lower_bounds()[&id].literal()..=file.upper_bounds()[&id].literal();
            assert!(bounds.contains(&value.literal()), "{value:?} in {bounds:?}");
        }
    }
}

/// They must be those that the library finds when it writes each row group again.
fn check_statistics(content: &bytes::Bytes) {
    let open = || ParquetRecordBatchReaderBuilder::try_new(content.clone()).unwrap();
    let file = open();
    for (at, group) in file.metadata().row_groups().iter().enumerate() {
        let options = ArrowWriterOptions::new().with_parquet_schema(file.parquet_schema().clone());
        let mut copy =
            ArrowWriter::try_new_with_options(Vec::new(), file.schema().clone(), options).unwrap();
        for batch in open().with_row_groups(vec![at]).build().unwrap() {
            copy.write(&batch.unwrap()).unwrap();
        }
        let copy = bytes::Bytes::from(copy.into_inner().unwrap());
        let copy = ParquetRecordBatchReaderBuilder::try_new(copy).unwrap();
        for (own, other) in group
            .columns()
            .iter()
            .zip(copy.metadata().row_group(0).columns())
        {
            let expected = other
                .statistics()
                .filter(|_| own.column_type() != Physical::DOUBLE);
            assert_eq!(own.statistics(), expected, "{}", own.column_path());
        }
    }
}

async fn read_and_check(
    io: &FileIO,
    file: &DataFile,
    fields: &[NestedFieldRef],
) -> Vec<Vec<Value>> {
    let reader = RowReader::open(io, file.file_path(), file.file_size_in_bytes(), fields);
    let (mut reader, mut rows) = (reader.await.unwrap(), Vec::new());
    while let Some(batch) = reader.next().await.unwrap() {
        rows.extend(batch);
    }
    check_bounds(file, fields, &rows);
    check_statistics(
        &io.new_input(file.file_path())
            .unwrap()
            .read()
            .await
            .unwrap(),
    );
    rows
}

#[tokio::test]
async fn rows_outlast_spills_and_a_change_of_schema() {
    let (schemas, mut random) = (schemas(), Rng::with_seed(1));
    let (fields, zstd) = (
        schemas[1].as_struct().fields(),
        Compression::ZSTD(Default::default()),
    );
    for (count, memory_bytes, compression) in [
        (300, 2 << 10, zstd),
        (300, 16 << 10, Compression::SNAPPY),
        (4000, 1 << 20, zstd),
    ] {
        let (mut spool, mut expected) = (Spool::new(memory_bytes), vec![Vec::new(); 9]);
        for at in 0..count {
            let row = random_row(schemas[2 * at / count].as_struct().fields(), &mut random);
            let partition = random.u8(..).leading_zeros() as u8;
            spool.push(&[partition], &row).unwrap();
            expected[usize::from(partition)].push(padded(&row, fields));
        }

        let destination = destination(compression, memory_bytes);
        let (mut writer, mut found) = (writer(&destination, fields), vec![Vec::new(); 9]);
        for rows in spool.partitions() {
            spool.replay(rows, &mut writer).await.unwrap();
            for written in writer.finish().await.unwrap() {
                let of_file = read_and_check(&destination.io, &written.file, fields).await;
                found[usize::from(rows.partition[0])].extend(of_file);
            }
        }
        assert!(found == expected, "with {memory_bytes} bytes");
    }
}

#[test]
fn a_packed_row_has_the_sources_of_its_partition() {
    let (schemas, mut random) = (schemas(), Rng::with_seed(2));
    let leaves = leaves(schemas[1].as_struct().fields(), &[]);
    for schema in schemas.iter().cycle().take(500) {
        let (row, mut bytes) = (
            random_row(schema.as_struct().fields(), &mut random),
            Vec::new(),
        );
        packed::pack(&mut bytes, &row);
        for (_, column, path) in &leaves {
            assert_eq!(
                packed::value_at(&bytes, path, column).as_ref(),
                Some(value_at(&row, path))
            );
        }
    }
}

#[tokio::test]
async fn null_does_not_become_an_empty_required_list() {
    let fields = [Arc::new(NestedField::required(
        1,
        "items",
        list_of(PrimitiveType::Int.into()),
    ))];
    let destination = destination(Compression::UNCOMPRESSED, 1 << 20);
    assert!(
        writer(&destination, &fields)
            .push(&[Value::Null])
            .await
            .is_err()
    );
}

#[test]
fn a_struct_with_too_many_members_is_refused_before_the_commit() {
    let field = NestedField::optional(1, "in", parse_type(&json!({"a": "int"})).unwrap());
    assert!(
        conform(
            &field,
            &mut Value::List([Value::Int(1), Value::Int(2)].into())
        )
        .is_err()
    );
}
