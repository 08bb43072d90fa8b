//! Markdown tables for `docs/perf`.

use std::fmt;

use anyhow::Result;

use super::environment::Environment;

/// A table whose columns are named by its first row.
#[derive(Debug, Default)]
pub(super) struct Table {
    rows: Vec<Vec<(&'static str, String)>>,
}

impl Table {
    /// Adds a row of cells, each with its column's heading.
    pub(super) fn push(&mut self, row: impl Into<Vec<(&'static str, String)>>) {
        self.rows.push(row.into());
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(first) = self.rows.first() else {
            return Ok(());
        };
        let headings: Vec<_> = first.iter().map(|(heading, _)| *heading).collect();
        writeln!(
            f,
            "| {} |\n|{}",
            headings.join(" | "),
            "---|".repeat(headings.len())
        )?;
        for row in &self.rows {
            let cells: Vec<_> = row.iter().map(|(_, cell)| cell.as_str()).collect();
            writeln!(f, "| {} |", cells.join(" | "))?;
        }
        Ok(())
    }
}

/// Prints the tables that have rows, under a line about the machine and the sizes. After a failure they hold the scenarios before it.
pub(super) fn print(conditions: &str, tables: &[Table]) -> Result<()> {
    let Environment {
        processor,
        cores,
        memory_gib,
        kernel,
        commit,
        ..
    } = Environment::read()?;
    println!(
        "{processor}, {cores} cores, {memory_gib} GiB, Linux {kernel}; checkout at {commit}; {conditions}."
    );
    for table in tables.iter().filter(|table| !table.rows.is_empty()) {
        print!("\n{table}");
    }
    Ok(())
}
