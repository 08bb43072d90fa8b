//! Tests a SQL job: files stand in for its sources, and are compared with its sinks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use flow_connect::tables::BuiltIn;
use flow_model::exact::{DIGITS_LOST, DIGITS_REMEDY};
use flow_model::{Changelog, Need, Row, SOURCE_TYPE, Zone};
use flow_plan::{Operator, Plan, Table};
use flow_runtime::catalog::fixtures;
use flow_runtime::script::Script;
use flow_sql::{Command, Session};
use flow_state::Result;

use super::fixture::Fixture;
use super::rows::{self, Reader};
use super::simulation::{LookedUp, Simulation, feeds};
use super::{TestOptions, difference, read_text};
use crate::commands::print;

/// Files, each with the name of its table.
type Files<'a> = Vec<(&'a str, Fixture)>;

fn read(files: &[(String, PathBuf)]) -> Result<Files<'_>> {
    let read = files.iter().map(|(name, path)| {
        Ok((
            name.as_str(),
            Fixture::parse(path.display().to_string(), &read_text(path)?)?,
        ))
    });
    read.collect()
}

/// Whether a table has a name, with or without its schema.
fn is_named(table: &Table, name: &str) -> bool {
    table
        .name
        .strip_suffix(name)
        .is_some_and(|it| it.is_empty() || it.ends_with('.'))
}

/// Moves each `CREATE TABLE` that would make a topic from a script to `tables`. All else keeps its place.
fn take_tables(script: &mut Script, tables: &mut BTreeMap<String, String>) -> Result<()> {
    let located = |error| format!("{}:{error}", script.file);
    let (statements, mut rest) = (
        flow_sql::split(&script.text).map_err(located)?,
        String::new(),
    );
    let mut session = Session::new(Zone::UTC, &BuiltIn).with_catalog(fixtures::empty_cluster());
    for (index, (at, text)) in statements.iter().enumerate() {
        // The plan of the job reports any error.
        if let Ok(Some(Command::Create(mut new))) = session.command(text, &statements[index + 1..])
        {
            for (column, text) in new.source_types {
                new.table
                    .options
                    .set(format!("{SOURCE_TYPE}{column}"), text);
            }
            tables.insert(
                new.table.name.clone(),
                flow_sql::declaration(&new.table, new.watermark),
            );
        } else {
            rest += &"\n".repeat((at.line - 1).saturating_sub(rest.matches('\n').count()));
            rest += &" ".repeat(
                (at.column - 1)
                    .saturating_sub(rest.chars().rev().take_while(|it| *it != '\n').count()),
            );
            rest += &format!("{text};");
        }
    }
    script.text = rest;
    Ok(())
}

/// Gives a script the tables that a cluster would have.
fn define_tables(options: &TestOptions, script: &mut Script, inputs: &Files<'_>) -> Result<()> {
    let mut tables = BTreeMap::new();
    if let Some(path) = &options.schema {
        let mut schema = Script::read(path)?;
        take_tables(&mut schema, &mut tables)?;
        if !schema.text.is_empty() {
            let mut session =
                Session::new(Zone::UTC, &BuiltIn).with_catalog(fixtures::empty_cluster());
            session
                .command(&schema.text, &[])
                .map_err(|error| format!("{}:{error}", schema.file))?;
            let line = 1 + schema.text.chars().take_while(|it| *it == '\n').count();
            return Err(format!(
                "{}:{line}: --schema takes only CREATE TABLE without a connector or a query",
                schema.file
            )
            .into());
        }
    }
    take_tables(script, &mut tables)?;

    let spelling = |name: &str| {
        let plain = name.to_lowercase().replace(' ', "_");
        if !script.text.contains(name) && script.text.contains(&plain) {
            plain
        } else {
            name.to_owned()
        }
    };
    for (name, _) in inputs {
        let files = inputs.iter().filter(|it| it.0 == *name);
        // A deletion must be refused, and not be counted as a record with a field `op`.
        let has_changes = files.clone().flat_map(|it| &it.1.records).any(|record| {
            let kind = record.cells.get(rows::OP).and_then(rows::kind);
            kind.is_some_and(|it| !it.adds())
        });
        let documents = files.flat_map(|(_, file)| {
            // A member that is named like the key or like metadata stands for that.
            let field = move |name: &str| {
                let name = file
                    .delimiter
                    .map_or_else(|| name.to_owned(), |_| spelling(name));
                let is_field = flow_sql::column_of_field(&name) == name;
                (is_field && !(has_changes && name == rows::OP)).then_some(name)
            };
            let records = [None].into_iter().chain(file.records.iter().map(Some));
            records.map(move |it| file.document(it, field))
        });
        tables
            .entry((*name).to_owned())
            .or_insert_with(|| fixtures::topic(name, documents));
    }
    script.bundle.tables = fixtures::definitions(&tables);
    Ok(())
}

/// Returns the changes of each record of an input. `needs` tells the columns that the job uses.
fn changes(file: &Fixture, table: &Table, needs: &[Need], zone: Zone) -> Result<Vec<Vec<Row>>> {
    let reader = Reader::new(file, table, zone);
    let (events, documents) = (reader.events(), reader.documents(needs)?);
    // Only JSON leaves out NULL, and even there a column that is missing beside an unknown one is misspelled.
    let mut columns = table.columns.iter().zip(needs).zip(&reader.names);
    let lacking = columns.find(|((column, need), name)| {
        need.any()
            && name.is_none()
            && column.metadata.is_none()
            && column.name != flow_sql::KEY_COLUMN
    });
    let other = reader.others().find(|it| *it != rows::OP);
    let has_header = file.delimiter.is_some() && !file.records.is_empty();
    if let (Some(((column, _), _)), None) = (lacking, &events)
        && (has_header || other.is_some())
    {
        let has = other.map_or_else(|| "lacks".to_owned(), |it| format!("has `{it}`, but not"));
        return Err(format!(
            "{}: it {has} column `{}` of `{}`; name that column, even if it is always NULL",
            file.file, column.name, table.name
        )
        .into());
    }
    let records = file.records.iter().map(|record| {
        let located = |cause| format!("{}:{}: {cause}", file.file, record.line);
        let rows = reader
            .changes(record, events.as_ref(), documents.as_ref())
            .map_err(located)?;
        let is_absent = |at: usize| {
            rows.iter().any(|it| {
                it.values[at].is_null() && (it.kind.adds() || table.primary_key.contains(&at))
            })
        };
        let mut columns = table.columns.iter().enumerate().zip(needs);
        match columns.find(|((at, it), need)| {
            need.any() && !it.nullable && it.metadata.is_none() && is_absent(*at)
        }) {
            Some(((_, column), _)) => Err(located(format!(
                "column `{}` is NOT NULL, but the row has no value for it",
                column.name
            ))
            .into()),
            None => Ok(rows),
        }
    });
    records.collect()
}

/// Fails unless each input has a table, and each table that the job does not write has an input.
fn check_inputs(plan: &Plan, inputs: &Files<'_>) -> Result<(), String> {
    let looked_up = plan.nodes.iter().filter_map(|it| {
        if let Operator::Lookup(lookup) = &it.operator {
            Some(&lookup.table)
        } else {
            None
        }
    });
    let tables = Vec::from_iter(plan.sources.iter().map(|it| &it.table).chain(looked_up));
    for (name, _) in inputs {
        find(&tables, name, "reads")?;
    }
    let has_rows = |table: &Table| {
        inputs.iter().any(|it| is_named(table, it.0))
            || plan.sinks.iter().any(|it| feeds(&it.table, table))
    };
    match tables.iter().find(|it| !has_rows(it)) {
        Some(Table { name, .. }) => Err(format!(
            "the job reads `{name}`; add --input {name}=FILE, where the file may be empty"
        )),
        None => Ok(()),
    }
}

fn find<'a>(tables: &[&'a Table], name: &str, verb: &str) -> Result<&'a Table, String> {
    let names =
        || Vec::from_iter(BTreeSet::from_iter(tables.iter().map(|it| &*it.name))).join(", ");
    let found = tables
        .iter()
        .find(|it| it.name == name)
        .or_else(|| tables.iter().find(|it| is_named(it, name)));
    found
        .copied()
        .ok_or_else(|| format!("the job {verb} no table `{name}`, only: {}", names()))
}

fn send(plan: &Plan, inputs: &Files<'_>, simulation: &mut Simulation) -> Result<()> {
    let zone = plan.settings.zone;
    for (index, node) in plan.nodes.iter().enumerate() {
        if let Operator::Lookup(lookup) = &node.operator {
            let (mut rows, needs) = (Vec::new(), vec![Need::All; lookup.table.columns.len()]);
            for (_, file) in inputs.iter().filter(|it| is_named(&lookup.table, it.0)) {
                rows.extend(
                    changes(file, &lookup.table, &needs, zone)?
                        .into_iter()
                        .flatten()
                        .map(|it| it.values),
                );
            }
            simulation.engine.attach_lookup(
                index,
                Box::new(LookedUp(rows, lookup.keys.iter().map(|it| it.1).collect())),
            );
        }
    }
    for (name, file) in inputs {
        let mut sources = Vec::new();
        for (index, source) in plan
            .sources
            .iter()
            .enumerate()
            .filter(|it| is_named(&it.1.table, name))
        {
            sources.push((
                index,
                changes(file, &source.table, &source.needs, zone)?.into_iter(),
            ));
        }
        for record in &file.records {
            let sent = sources.iter_mut().try_for_each(|(index, changes)| {
                let rows = changes.next().unwrap_or_default();
                if plan.sources[*index].changelog == Changelog::Append && rows.iter().any(|it| !it.kind.adds()) {
                    return Err(format!("rows cannot be removed from `{name}`; define it with a PRIMARY KEY, as in a file for --schema").into());
                }
                simulation.push(*index, rows)
            });
            sent.and_then(|()| simulation.commit())
                .map_err(|cause| format!("{}:{}: {cause}", file.file, record.line))?;
        }
    }
    simulation.finish()
}

pub(super) fn test(options: &TestOptions, mut script: Script) -> Result<()> {
    if options.key_separator.is_some() {
        return Err(
            "--key-separator is for dataflows; in a SQL job's files, a key is the column `_key`"
                .to_owned()
                .into(),
        );
    }
    let (inputs, expected) = (read(&options.input)?, read(&options.expect)?);
    // The result must not depend on the machine.
    "UTC".clone_into(&mut script.zone);
    define_tables(options, &mut script, &inputs)?;
    let job = options.job(script)?;
    check_inputs(&job.plan, &inputs)?;
    if job.plan.sinks.iter().filter(|it| it.is_query).count() > 1 {
        return Err(
            "`test` takes at most one SELECT; name the others with CREATE TABLE … AS"
                .to_owned()
                .into(),
        );
    }
    let mut simulation = Simulation::start(&job, options.memory, options.now_ms())?;
    send(&job.plan, &inputs, &mut simulation)?;
    let late: u64 = simulation
        .engine
        .operators()
        .iter()
        .map(|it| it.late_rows)
        .sum();
    if late > 0 {
        eprintln!("warning: rows dropped as late: {late}");
    }
    if simulation.engine.has_lost_digits() {
        eprintln!("warning: the job {DIGITS_LOST}; {DIGITS_REMEDY}");
    }

    let sinks = BTreeMap::from_iter(job.plan.sinks.iter().map(|sink| {
        let mut table = sink.table.clone();
        for (column, text) in job.plan.source_types(&table.name) {
            table.options.set(format!("{SOURCE_TYPE}{column}"), text);
        }
        (&sink.table.name, table)
    }));
    let (sinks, mut differences) = (Vec::from_iter(sinks.values()), Vec::new());
    for table in sinks.iter().filter(|_| expected.is_empty()) {
        for row in simulation.rows(&table.name) {
            print(format_args!(
                "{}: {}",
                table.name,
                difference::show(table, &row, |_| true)
            ))?;
        }
    }
    for (name, file) in &expected {
        let table = find(&sinks, name, "writes")?;
        match difference::check(
            table,
            &simulation.rows(&table.name),
            file,
            job.plan.settings.zone,
        ) {
            // A closed output must not hide a later difference.
            Ok(()) => drop(print(format_args!(
                "{name}: ok, rows: {}",
                file.records.len()
            ))),
            Err(difference) => differences.push(difference),
        }
    }
    match differences.is_empty() {
        true => Ok(()),
        false => Err(differences.join("\n").into()),
    }
}
