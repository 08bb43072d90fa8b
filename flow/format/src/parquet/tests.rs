//! Random rows through a file and back, and damaged files.

use std::io::Write;

use fastrand::Rng;
use flow_model::{DataType, Need};

use super::*;

fn fields(random: &mut Rng, depth: u8) -> Vec<Field> {
    (0..random.u8(1..4))
        .map(|at| Field::new(format!("f{at}"), data_type(random, depth)))
        .collect()
}

fn data_type(random: &mut Rng, depth: u8) -> DataType {
    match random.u8(..if depth == 0 { 3 } else { 6 }) {
        0 => DataType::String,
        1 => DataType::Decimal(random.u8(1..=38), 1),
        2 => DataType::Timestamp(3),
        3 => DataType::array(data_type(random, depth - 1)),
        4 => DataType::map(DataType::Int, data_type(random, depth - 1)),
        _ => DataType::Row(fields(random, depth - 1).into()),
    }
}

fn row(random: &mut Rng, fields: &[Field]) -> Vec<Value> {
    fields
        .iter()
        .map(|field| value(random, &field.data_type))
        .collect()
}

fn value(random: &mut Rng, data_type: &DataType) -> Value {
    let items = 0..random.i64(0..4);
    match data_type {
        _ if random.u8(..5) == 0 => Value::Null,
        DataType::Decimal(precision, _) => {
            Value::Decimal((10_i128.pow((*precision).into()) - 1) * random.i128(-1..=1))
        }
        DataType::Timestamp(_) => Value::millis(random.i64(..) >> 20),
        DataType::Array(element) => Value::List(items.map(|_| value(random, element)).collect()),
        DataType::Map(_, of) => Value::map(
            items
                .map(|key| (Value::Int(key), value(random, of)))
                .collect(),
        ),
        DataType::Row(fields) => Value::List(row(random, fields).into()),
        _ => Value::string("\0é".repeat(items.count())),
    }
}

fn read(format: &Parquet, bytes: &[u8]) -> Result<Vec<u8>> {
    let mut file = tempfile::tempfile()?;
    file.write_all(bytes)?;
    let (mut file, mut records) = (ParquetFile::open(format, file, &Need::All)?, Vec::new());
    while file.read(&mut records)? {}
    Ok(records)
}

#[test]
fn random_rows_come_back_and_damage_causes_no_panic() {
    let options = [
        ("parquet.compression", "uncompressed"),
        ("parquet.block.size", "2000"),
    ];
    let (options, mut refused) = (options.into_iter().collect(), 0);
    for seed in 0..150 {
        let random = &mut Rng::with_seed(seed);
        let format = Parquet::new(&options, &fields(random, 3), Zone::UTC).unwrap();
        let (mut records, mut file) = (Vec::new(), Vec::new());
        for _ in 0..30 {
            append_record(&row(random, &format.fields), &mut records);
        }
        format.write_file(&mut &records[..], &mut file).unwrap();
        assert!(read(&format, &file).unwrap() == records, "seed {seed}");

        for _ in 0..10 {
            let mut damaged = file.clone();
            damaged[random.usize(..file.len())] = random.u8(..);
            refused += usize::from(read(&format, &damaged).is_err());
        }
    }
    assert!(refused > 100);
}
