//! Resolves names and builds operators, statement by statement. A relation is the index of its
//! node.

mod aggregates;
mod alter;
mod bind;
mod case_folding;
mod catalog;
mod clock;
mod cluster;
mod constraints;
mod dialect;
mod flink_functions;
mod frames;
mod from;
mod functions;
mod graph;
mod group;
mod grouping_sets;
mod hidden_key;
mod homonyms;
mod iceberg;
mod inherited_order;
mod insert;
mod join;
mod join_order;
mod lookup;
mod namespace;
mod new_rows;
mod new_table;
mod null_tests;
mod old_data;
mod open_windows;
mod over;
mod pattern;
mod plain_text;
mod record_columns;
mod result_table;
mod rewrite;
mod scales;
mod scan;
mod select;
mod set_operations;
mod settings;
mod shards;
mod size;
mod spelling;
mod standard;
mod stored_views;
mod subquery;
mod ttl;
mod type_of;
mod unknown;
mod views;
mod windows;

use std::collections::BTreeMap;

use flow_model::Zone;
use flow_plan::{Operator, Plan, Position, Windows};

use crate::ast::{Name, Object, Statement};
use crate::{Access, At, Connectors, KEY_COLUMN, Result, fail};
pub(crate) use cluster::Rules;
pub use new_rows::value_of_text;
pub use new_table::check_column;
use result_table::Star;

/// The catalog, the settings and the plan that a script's statements build up.
#[derive(Clone)]
pub(crate) struct Planner<'a> {
    connectors: &'a dyn Connectors,
    /// What runs the script's functions, if it may declare any.
    pub(crate) runner: Option<&'a dyn crate::Functions>,
    /// The declared functions, by their names in upper case.
    functions: BTreeMap<String, functions::Declared>,
    flink_functions: flink_functions::FlinkFunctions,
    pub(crate) cluster: cluster::Cluster,
    /// What `*` means in the next query, which is the outermost of its statement.
    star: Star,
    /// Whether result columns without an alias need names that a schema can have.
    names_columns: bool,
    /// Whether the types of the result become those of a new table.
    creates_table: bool,
    default_zone: Zone,
    plan: Plan,
    namespaces: namespace::Namespaces,
    catalog: BTreeMap<namespace::Path, catalog::Entry>,
    /// The temporary tables and views, each with the permanent one of its name that it hides.
    temporaries: BTreeMap<namespace::Path, Option<catalog::Entry>>,
    /// Where the script has dropped Iceberg tables that it has not written since, by their names.
    iceberg_drops: BTreeMap<String, Position>,
    /// How often a name may have got another meaning.
    redefinitions: usize,
    /// Whether a name was freed, so that declaring one may be such a redefinition.
    has_dropped: bool,
    /// The declared types of the columns of each source.
    source_types: Vec<Vec<crate::ast::Declared>>,
    /// Each column that is read and has a type in its database, with the name of its table.
    read_types: Vec<(String, String, String)>,
    /// The `WITH` clauses in scope, innermost last.
    with: Vec<(String, usize, Option<inherited_order::Sorted>)>,
    /// The order of the query or the table that was planned last.
    sorted: Option<inherited_order::Sorted>,
    /// What each join was made of, so that `WHERE` can make it anew.
    joins: BTreeMap<usize, join::Request>,
    /// Where each window function is written.
    window_positions: Vec<(Windows, Position)>,
    /// Input, partition and order of each `ROW_NUMBER` that `WHERE` may still limit.
    row_numbers: BTreeMap<usize, (usize, Vec<usize>, Vec<flow_plan::SortKey>)>,
}

impl<'a> Planner<'a> {
    pub(crate) fn new(default_zone: Zone, connectors: &'a dyn Connectors) -> Self {
        let settings =
            settings::interpret(BTreeMap::new(), default_zone).expect("the defaults are valid");
        let plan = Plan::new(settings);
        Self {
            connectors,
            runner: None,
            functions: BTreeMap::new(),
            flink_functions: Default::default(),
            cluster: Default::default(),
            star: Star::default(),
            names_columns: false,
            creates_table: false,
            default_zone,
            plan,
            catalog: BTreeMap::new(),
            temporaries: BTreeMap::new(),
            iceberg_drops: BTreeMap::new(),
            redefinitions: 0,
            has_dropped: false,
            source_types: Vec::new(),
            read_types: Vec::new(),
            with: Vec::new(),
            sorted: None,
            namespaces: Default::default(),
            joins: BTreeMap::new(),
            window_positions: Vec::new(),
            row_numbers: BTreeMap::new(),
        }
    }

    fn execute_once(&mut self, statement: Statement, position: Position) -> Result {
        self.with.clear();
        // A declared view keeps its plan for the statements that read it.
        if !self
            .catalog
            .values()
            .any(|it| matches!(it, catalog::Entry::View(_)))
        {
            self.cluster.mixed_scales = Default::default();
            self.cluster.plain_text = Default::default();
        }
        self.creates_table = matches!(statement, Statement::Create { .. });
        self.names_columns = self.cluster.rules != Rules::Flink;
        self.cluster.retracts_errors = self.retracts_errors(&statement);
        self.cluster.divides &= !self.cluster.retracts_errors;
        match statement {
            Statement::Create {
                name,
                if_missing,
                replaces,
                is_temporary,
                object,
            } => {
                let name = match &object {
                    Object::Table { definition, .. } if self.is_result_table(definition) => {
                        self.without_default_schema(name)
                    }
                    _ => name,
                };
                if replaces && !is_temporary && matches!(object, Object::Table { .. }) {
                    self.drop_from_iceberg(&name)?;
                }
                if replaces {
                    self.drop_entry(&name);
                }
                if is_temporary {
                    self.hide_entry(&name);
                }
                self.create(&name, if_missing, object)
            }
            Statement::CreateFunction(name, definition) => self.create_function(&name, definition),
            Statement::Function(statement) => self.manage_function(statement),
            Statement::AddJar(jar) => {
                self.flink_functions.jars.push(jar);
                Ok(())
            }
            Statement::Drop {
                name,
                if_exists,
                is_permanent_table,
                ..
            } => {
                let is_stored = is_permanent_table && self.drop_from_iceberg(&name)?;
                if self.drop_entry(&name) || is_stored || if_exists {
                    Ok(())
                } else {
                    self.lookup(&name).map(drop)
                }
            }
            Statement::Alter { name, .. } if self.is_stored_in_iceberg(&name) => fail(
                name.position,
                "ALTER is not supported in an Iceberg catalog",
            ),
            Statement::Alter {
                name,
                if_exists: true,
                ..
            } if !self.is_declared(&name) => Ok(()),
            Statement::Alter { name, change, .. } => self.alter(&name, change),
            Statement::Namespace(namespace, name, action) => {
                self.manage(namespace, &name, action).at(name.position)
            }
            Statement::Insert {
                table,
                hints,
                partition,
                columns,
                query,
            } => {
                self.import(&table, Access::Write)?;
                let target = self.definition(&table).unwrap_or_default().columns;
                let star = match target.iter().any(|(name, _)| name.text == KEY_COLUMN) {
                    true => Star::WithoutMetadata,
                    false => Star::WithoutMetadataAndKey,
                };
                let node = self.result(&query, star)?;
                self.import(&table, Access::Write)?;
                let (columns, node) = self.with_partition(&table, partition, columns, node)?;
                self.insert(&table, &hints, &columns, node)
            }
            Statement::Query(query) => self
                .result(&query, Star::Everything)
                .and_then(|node| self.print(node, position)),
            Statement::Set(key, value) => self.set(key, value).at(position),
            Statement::ResetAll => self.reset_all().at(position),
            Statement::NoEffect => Ok(()),
        }
    }

    /// Frees a name for a temporary table or view, unless another one has it.
    fn hide_entry(&mut self, name: &Name) {
        let path = self.namespaces.path(name);
        let entry = self.temporaries.entry(path.clone());
        self.has_dropped |= entry
            .or_insert_with(|| self.catalog.remove(&path))
            .is_some();
    }

    /// Returns whether the table or view existed.
    fn drop_entry(&mut self, name: &Name) -> bool {
        let path = self.namespaces.path(name);
        let existed = self.catalog.remove(&path).is_some();
        if let Some(hidden) = self.temporaries.remove(&path).flatten() {
            self.catalog.insert(path, hidden);
            self.redefinitions += 1;
        }
        self.has_dropped |= existed;
        existed
    }

    pub(crate) fn finish(self) -> Result<Plan> {
        self.check_iceberg_drops()?;
        let mut plan = self.plan;
        if plan.sinks.is_empty() {
            return fail(
                Position { line: 1, column: 1 },
                "the script has no INSERT and no SELECT",
            );
        }
        for node in &mut plan.nodes {
            match &mut node.operator {
                // In a batch, and in a query of the records that exist, no row is late.
                Operator::Source(_, watermark) if plan.settings.batch || self.cluster.is_finite => {
                    *watermark = None
                }
                // A hint of zero has kept the script's setting out.
                Operator::Keyed {
                    ttl_ms: ttl @ Some(0),
                    ..
                } => *ttl = None,
                _ => {}
            }
        }
        plan.find_views(&self.cluster.exact_sinks, &|it| {
            it.options.get(crate::OWNS_TOPIC).is_some()
        });
        for (path, entry) in &self.catalog {
            if let catalog::Entry::Table(table) = entry {
                let types = table.source_types.iter();
                let texts = types.map(|(column, source)| (column.clone(), source.to_string()));
                plan.findings
                    .written_types
                    .insert(path.to_string(), texts.collect());
            }
        }
        for (table, column, text) in self.read_types {
            plan.findings
                .read_types
                .entry(table)
                .or_default()
                .insert(column, text);
        }
        plan.optimize(&|sink| self.connectors.stores_rows(sink));
        // Only a table that the job creates can get more columns.
        if (plan.sinks.iter()).all(|it| it.table.options.get(crate::OWNS_TOPIC).is_some()) {
            for source in &mut plan.sources {
                self.cluster.mentions.close_record(source);
            }
        }
        if let Some(sink) = plan.sink_with_volatile_join() {
            let table = &plan.sinks[sink].table;
            return fail(
                table.position,
                format!(
                    "the query for `{}` joins or unnests updating rows by the current time or a random value, so it could not retract its results; compute that value in a subquery",
                    table.name
                ),
            );
        }
        windows::check_overlap(&plan, &self.window_positions)?;
        Ok(plan)
    }
}
