//! Maps the columns that a format stores to those of a table.

use flow_model::{DataType, Field, Row};
use flow_plan::{Column, Position, Table};
use flow_state::Result;

/// The indexes of the columns that are not metadata.
pub fn physical_columns(table: &Table) -> impl Iterator<Item = usize> {
    (0..table.columns.len()).filter(|index| table.columns[*index].metadata.is_none())
}

/// The metadata columns, by index.
pub fn metadata_columns<T>(
    table: &Table,
    parse: fn(&str) -> Result<T, String>,
) -> Result<Vec<(usize, T)>, String> {
    let columns = table.columns.iter().enumerate();
    columns
        .filter_map(|(index, column)| {
            Some(parse(column.metadata.as_ref()?).map(|metadata| (index, metadata)))
        })
        .collect()
}

/// Moves decoded values to their ascending `columns` in a row of `width`. The other columns are
/// NULL.
pub fn spread(row: &mut Row, columns: &[usize], width: usize) {
    row.values.resize_with(width, Default::default);
    for (from, &to) in columns
        .iter()
        .enumerate()
        .rev()
        .take_while(|(from, to)| from != *to)
    {
        row.values.swap(from, to);
    }
}

/// The reverse of [`spread`]: keeps only these ascending columns.
pub fn gather(row: &mut Row, columns: &[usize]) {
    if columns.len() < row.values.len() {
        columns
            .iter()
            .enumerate()
            .for_each(|(to, &from)| row.values.swap(from, to));
        row.values.truncate(columns.len());
    }
}

/// Builds a table without the planner, as the tests of connectors do.
pub fn declare(columns: &[(&str, DataType)], options: &[(&str, &str)]) -> Table {
    let column = |(name, data_type): &(&str, DataType)| {
        Column::new(Field::new(*name, data_type.clone()), None)
    };
    Table {
        name: "t".to_owned(),
        columns: columns.iter().map(column).collect(),
        primary_key: Vec::new(),
        partition_keys: Vec::new(),
        options: options.iter().copied().collect(),
        position: Position::default(),
    }
}
