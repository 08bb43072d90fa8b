//! Tables that come from a cluster's [`Catalog`], and the rules of the statements that read them.

use std::sync::Arc;

use flow_model::{Options, SOURCE_TYPE, SourceType, Zone};
use flow_plan::Position;

use super::Planner;
use super::catalog::Entry;
use super::old_data::may_wrap_rows;
use super::standard::CLOCKS;
use crate::ast::{Name, Object, Statement, TableDefinition};
use crate::parse::{self, Parser};
use crate::{
    Access, At, Catalog, DEFAULT_SCHEMA, ROW_PER_RECORD, Result, SqlError, TYPED_SCHEMA, fail,
};

const ZONE_SETTING: &str = "table.local-time-zone";
pub(super) const IDLE_TIMEOUT: &str = "scan.watermark.idle-timeout";
/// How long a silent partition of a cluster's table holds back the watermark of the others.
pub(super) const IDLE_TIME: &str = "5 s";
const BOUNDED_MODE: &str = "scan.bounded.mode";

/// What the expressions of a statement mean.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rules {
    /// It reads only tables of the cluster, so values are computed as in queries, or it is refused.
    /// It has no event time.
    Query,
    /// The same with event time, which patterns, temporal joins and windows with a watermark need.
    Stream,
    /// The statement reads a declared table.
    #[default]
    Flink,
}

/// The part of a planner that concerns the cluster.
#[derive(Clone, Default)]
pub(crate) struct Cluster {
    pub(crate) catalog: Option<Arc<dyn Catalog>>,
    /// The definitions that the catalog has given.
    pub(super) imported: std::collections::BTreeMap<super::namespace::Path, Box<TableDefinition>>,
    /// Names whose declaration has failed, and that are not looked up.
    pub(crate) undeclarable: Vec<String>,
    /// The rules of the current statement.
    pub(crate) rules: Rules,
    /// Whether a shell runs the statement, and waits for its end.
    pub(crate) is_interactive: bool,
    /// Whether a shell runs the statement, and PostgreSQL could not.
    pub(super) returns_doubles: bool,
    /// Whether the statement reads topics only up to their present ends.
    pub(super) is_finite: bool,
    /// Whether the statement, or a view that it reads, has a division.
    pub(super) divides: bool,
    /// Whether one of them asks for records that have yet to arrive.
    pub(super) follows: bool,
    /// Whether it may call `RAND` and `UUID`, because its rows are computed once.
    pub(super) may_be_random: bool,
    /// Whether the statement reads any table of the cluster.
    pub(super) is_read: bool,
    /// Whether any statement so far has read a table with [untyped fields](crate::UNTYPED_FIELDS).
    pub(super) reads_untyped: bool,
    /// The statements of the views that the catalog has given.
    pub(super) views: std::collections::BTreeMap<super::namespace::Path, String>,
    /// How many of them are being planned.
    pub(super) view_depth: usize,
    /// Whether the statement [retracts its errors](Planner::retracts_errors).
    pub(super) retracts_errors: bool,
    /// Whether any statement or view so far has had the name of a metadata column.
    pub(super) names_metadata: bool,
    /// What the statements and views so far do with each name.
    pub(super) mentions: crate::documents::Mentions,
    /// Whether the cluster's tables have those columns.
    pub(super) has_record_columns: bool,
    /// Whether the statement names a field without its ROW, as `amount` for `payload.amount`.
    pub(super) has_bare_field: bool,
    /// Whether a job of [an earlier release](super::old_data) reads topics as in [`TYPED_SCHEMA`].
    pub(super) prefers_typed: bool,
    /// The imports that were made for writing.
    written: std::collections::BTreeSet<super::namespace::Path>,
    /// Whether the statement needs event time only if one of its tables has a watermark.
    pub(super) may_lack_event_time: bool,
    /// Whether the statement reads a table that has a watermark.
    pub(super) reads_watermark: bool,
    /// Whether the statement has a window that no watermark closes.
    pub(super) has_open_window: bool,
    /// Those windows, of all statements so far.
    pub(super) open_windows: Vec<super::open_windows::OpenWindows>,
    /// The tokens of the current statement, if it may be planned again with its names in lower case.
    tokens: Option<Arc<Parser>>,
    /// The columns that each table had when the stored view that is being planned was created.
    pub(super) known_columns: std::collections::BTreeMap<String, Vec<String>>,
    pub(super) reading: super::case_folding::Reading,
    /// The names with capitals that the tables so far also have in lower case.
    pub(super) case_twins: std::collections::BTreeSet<String>,
    pub(super) mixed_scales: super::scales::MixedScales,
    pub(super) plain_text: super::plain_text::PlainText,
    /// The sinks of the statements that were [exact](Self::is_exact).
    pub(super) exact_sinks: Vec<usize>,
    /// The columns of the latest result that have a source type.
    pub(super) result_types: Vec<(String, SourceType)>,
}

impl Cluster {
    /// Notes that a column is also known by another name.
    pub(super) fn rename(&mut self, old: &str, new: &str) {
        self.mixed_scales.rename(old, new);
        self.plain_text.rename(old, new);
    }

    pub(super) fn note_metadata(&mut self, parser: &Parser) {
        self.mentions.add(parser, self.view_depth > 0);
        self.names_metadata |= parser.has_name(|it| crate::catalog::METADATA_COLUMNS.contains(&it));
    }

    /// Whether the statement has PostgreSQL's semantics.
    pub(super) fn is_exact(&self) -> bool {
        self.rules != Rules::Flink
    }

    /// See [`Catalog::has_earlier_meanings`].
    pub(super) fn has_earlier_meanings(&self) -> bool {
        self.catalog.iter().any(|it| it.has_earlier_meanings())
    }

    /// Returns the dialect of queries, if the statement may use it.
    pub(super) fn dialect(&self) -> Option<&'static dyn flow_model::dialect::Dialect> {
        self.catalog.as_ref().filter(|_| self.is_exact())?.dialect()
    }

    /// Whether the statement is a job without event time, all of which a query could compute.
    pub(super) fn is_timeless_job(&self) -> bool {
        !self.is_interactive && self.rules == Rules::Query
    }

    /// Whether quotients and averages are decimals.
    pub(super) fn keeps_decimals(&self) -> bool {
        self.is_exact() && !self.returns_doubles
    }

    /// What a view's plan depends on, of the statement that reads it.
    pub(super) fn mode(&self) -> (Rules, [bool; 5]) {
        (
            self.rules,
            [
                self.is_finite,
                self.returns_doubles,
                self.divides,
                self.prefers_typed,
                self.has_record_columns,
            ],
        )
    }
}

/// Whether a hint asks for records that have yet to arrive.
fn follows(hints: &Options) -> bool {
    match hints.get(BOUNDED_MODE) {
        Some(mode) => mode.eq_ignore_ascii_case("unbounded"),
        None => hints.get("scan.startup.mode") == Some("latest-offset"),
    }
}

impl Planner<'_> {
    /// Plans a statement as it is written, or else with its names in lower case, as a query is.
    pub(super) fn execute_in_any_case(
        &mut self,
        statement: Statement,
        position: Position,
    ) -> Result {
        let second = self.cluster.tokens.take().map(|it| (self.clone(), it));
        let planned = self.execute_as_written(statement, position);
        if let (Err(_), Some((mut planner, tokens))) = (&planned, second)
            && let mut folded = tokens.folded()
            && let Ok(statement) = folded.statement()
            && folded
                .tables
                .iter()
                .all(|it| planner.rules_of(&it.0) <= planner.cluster.rules)
            && planner.execute_as_written(statement, position).is_ok()
            && planner.may_fold_all(&tokens)
        {
            *self = planner;
            return Ok(());
        }
        planned
    }

    /// Whether a statement that reads no table has the semantics of queries. Flink has no tables of the
    /// cluster, so their rows do.
    fn means_query(&self, statement: &Statement, parser: &mut Parser) -> bool {
        match statement {
            Statement::Insert { table, .. } => {
                self.is_of_cluster(table)
                    && self.rules_of(table) != Rules::Flink
                    && !parser.needs_flink()
            }
            Statement::Query(_) => self.cluster.is_interactive && !parser.needs_flink(),
            other => self.stores_result(other),
        }
    }

    /// Parses a statement, and sets the rules for it.
    pub(crate) fn parse(&mut self, parser: &mut Parser) -> Result<Statement> {
        (self.cluster.rules, self.cluster.is_finite) = (Rules::Flink, false);
        (self.cluster.tokens, self.cluster.may_be_random) = (None, false);
        let cluster = &mut self.cluster;
        (
            cluster.may_lack_event_time,
            cluster.reads_watermark,
            cluster.has_open_window,
        ) = (false, false, false);
        if self.cluster.catalog.is_none() {
            return parser.statement();
        }

        self.cluster.note_metadata(parser);
        let mut lenient = parser.lenient();
        let parsed = lenient.statement();
        let tables = lenient.tables.iter();
        let mut rules = Vec::from_iter(tables.map(|(name, _)| self.rules_of(name)));
        self.cluster.returns_doubles = self.cluster.is_interactive && parser.needs_flink();
        let is_view = parser.is("CREATE") && parser.names_materialized_view();
        if rules.is_empty()
            && (is_view || parsed.as_ref().is_ok_and(|it| self.means_query(it, parser)))
        {
            // Such rows are computed once, so they may have the current time and random values.
            self.cluster.may_be_random = !is_view && parser.is_random();
            let is_timed = !is_view && parser.has_name(|it| CLOCKS.contains(&&*it.to_uppercase()));
            rules.push(if is_timed || self.cluster.may_be_random {
                Rules::Stream
            } else {
                Rules::Query
            });
        }
        self.cluster.is_read = rules.iter().any(|it| *it != Rules::Flink);
        let rules = rules.into_iter().max();
        let Some(rules) = rules.filter(|it| *it != Rules::Flink) else {
            // The grammar of queries has read further, and Flink's would only stop at one of its
            // spellings.
            let mut names = parser.table_names().into_iter();
            let is_of_cluster = parsed.is_err() && names.all(|it| !self.is_declared(&it));
            return parser.statement().map_err(|error| match parsed {
                Err(later) if is_of_cluster && later.position > error.position => later,
                _ => error,
            });
        };

        if let Some(position) = parser.ambiguous_comment {
            return fail(
                position,
                "jobs do not have this operator; start a comment with --",
            );
        }
        let statement = parsed.map_err(|mut error| {
            error.message += "; jobs have Flink's SQL, which lacks some of what queries have";
            error
        })?;
        let views = lenient.tables.iter().filter_map(|(name, _)| {
            match self.catalog.get(&self.namespaces.path(name))? {
                Entry::View(view) => Some(view),
                Entry::Table(_) | Entry::Rows(_) => None,
            }
        });
        let divides = parser.divides() || views.clone().any(|view| view.divides);
        let is_hinted = lenient.tables.iter().any(|(name, hints)| {
            let declared = self.cluster_table(name).filter(|it| it.is_like_imported);
            follows(hints) || declared.is_some_and(|it| follows(&it.options))
        });
        let follows = is_hinted || views.clone().any(|view| view.follows);
        (self.cluster.divides, self.cluster.follows) = (divides, follows);
        self.cluster.is_finite = self.cluster.is_interactive && !follows;
        self.cluster.may_lack_event_time = rules == Rules::Query
            && parser.needs_event_time()
            && !parser.needs_watermark()
            && !self.cluster.has_earlier_meanings();
        self.cluster.rules = match parser.needs_event_time() {
            true => Rules::Stream,
            false => rules,
        };
        self.cluster.tokens = Some(Arc::new(parser.lenient()));
        if self.chosen_zone().is_none() {
            (self.default_zone, self.plan.settings.zone) = (Zone::UTC, Zone::UTC);
        }
        Ok(statement)
    }

    /// The time zone, if the script has set one.
    pub(crate) fn chosen_zone(&self) -> Option<Zone> {
        let settings = &self.plan.settings;
        settings
            .all
            .contains_key(ZONE_SETTING)
            .then_some(settings.zone)
    }

    /// The least that a statement which reads this table has.
    fn rules_of(&self, name: &Name) -> Rules {
        match self.catalog.get(&self.namespaces.path(name)) {
            None if self.cluster.undeclarable.contains(&name.text) => Rules::Flink,
            None if self.is_in_iceberg(name) => Rules::Flink,
            None => Rules::Query,
            Some(Entry::View(view)) => view.rules,
            Some(Entry::Table(table)) => table.rules,
            Some(Entry::Rows(_)) => Rules::Flink,
        }
    }

    /// Whether a name can only be that of a table of the cluster.
    pub(crate) fn is_of_cluster(&self, name: &Name) -> bool {
        let is_unqualified = name.qualifiers.is_empty();
        let has_schema = name.qualifiers.len() == 1 && self.namespaces.new_path(name).is_err();
        self.cluster.catalog.is_some()
            && (is_unqualified || has_schema)
            && !self.is_declared(name)
            && !self.is_in_iceberg(name)
            && !self.is_in_hive(name)
    }

    /// Removes the qualifier `public`, unless the script has a database of that name.
    pub(crate) fn without_default_schema(&self, mut name: Name) -> Name {
        if name.qualifiers == [DEFAULT_SCHEMA] && self.is_of_cluster(&name) {
            name.qualifiers.clear();
        }
        name
    }

    /// The catalog's statement for a name that the script has not declared.
    pub(crate) fn undeclared(&self, name: &Name, access: Access) -> Result<Option<String>> {
        let is_open = self.lookup(name).is_err() && !self.cluster.undeclarable.contains(&name.text);
        if let Some(options) = self.iceberg_options(name).filter(|_| is_open) {
            return self.ask_iceberg(name, options);
        }

        let schema = match &name.qualifiers[..] {
            // A topic must not stand in for a table of the metastore.
            _ if self.is_in_hive(name) => return Ok(None),
            [] => None,
            [schema] if self.namespaces.new_path(name).is_err() => Some(schema.as_str()),
            _ => return Ok(None),
        };
        match self.cluster.catalog.as_ref().filter(|_| is_open) {
            Some(catalog) => catalog.table(schema, &name.text, access).at(name.position),
            None => Ok(None),
        }
    }

    /// Makes a table of the cluster known, unless the script has one of this name.
    pub(super) fn import(&mut self, name: &Name, access: Access) -> Result {
        let path = self.namespaces.path(name);
        // A statement writes the records of a topic, but may read the rows that they leave.
        let keeps_first = self.cluster.has_earlier_meanings();
        if access == Access::Read
            && (self.cluster.imported.contains_key(&path) || self.cluster.views.contains_key(&path))
            && !self.cluster.written.contains(&path)
        {
            return Ok(());
        }
        if let Some(text) = self.undeclared(name, access)? {
            if parse::statements(&text)
                .iter()
                .flatten()
                .any(|it| it.is("CREATE VIEW"))
            {
                self.cluster.views.insert(path, text);
                return Ok(());
            }
            let invalid = |error: SqlError| SqlError {
                position: name.position,
                message: format!("the definition of `{path}` is invalid: {error}"),
                ..error
            };
            let mut definition = definition_of(&text, name.position).map_err(invalid)?;
            if self.cluster.prefers_typed
                && access == Access::Read
                && may_wrap_rows(&definition)
                && let Some(catalog) = &self.cluster.catalog
                && let Some(text) = catalog
                    .table(Some(TYPED_SCHEMA), &name.text, access)
                    .at(name.position)?
            {
                definition = definition_of(&text, name.position).map_err(invalid)?;
            }
            if let Some(options) = self.iceberg_options(name) {
                definition.options = options;
            }
            if keeps_first {
                self.cluster.imported.entry(path).or_insert(definition);
                return Ok(());
            }
            match access {
                Access::Read => self.cluster.written.remove(&path),
                Access::Write => self.cluster.written.insert(path.clone()),
            };
            self.cluster.imported.insert(path, definition);
        }
        Ok(())
    }

    /// Returns the table of the cluster that a name means: an [imported](Self::import) one, or one
    /// that is declared `LIKE` that.
    pub(super) fn cluster_table(&self, name: &Name) -> Option<&TableDefinition> {
        let path = self.namespaces.path(name);
        match self.catalog.get(&path) {
            _ if self.local(name).is_some() => None,
            Some(Entry::Table(table)) if table.is_like_imported => Some(table),
            Some(_) => None,
            None => self.cluster.imported.get(&path).map(Box::as_ref),
        }
    }

    /// As [`Self::lookup`], with each table of the cluster as the current statement reads it.
    pub(super) fn find(&self, name: &Name) -> Result<Entry> {
        let declared = self.lookup(name);
        if declared.is_err() && self.cluster.views.contains_key(&self.namespaces.path(name)) {
            return fail(
                name.position,
                format!("`{}` is a view, not a table", name.text),
            );
        }
        let Some(mut definition) = self.cluster_table(name).cloned() else {
            return declared;
        };
        self.add_record_columns(&mut definition)?;
        // A query sees every record, so none may be late.
        if self.cluster.rules == Rules::Query {
            definition.watermark = None;
            let options = definition.options.iter();
            definition.options = options.filter(|(key, _)| *key != IDLE_TIMEOUT).collect();
        }
        let has_end = definition.is_like_imported && definition.options.get(BOUNDED_MODE).is_some();
        if self.cluster.is_finite && !self.is_in_iceberg(name) && !has_end {
            definition.options.set(BOUNDED_MODE, "latest-offset");
        }
        Ok(Entry::Table(Box::new(definition)))
    }

    /// Whether a name stands for a topic of the cluster.
    pub(super) fn is_topic(&self, name: &Name) -> bool {
        self.cluster_table(name)
            .is_some_and(|it| it.options.get(ROW_PER_RECORD).is_some())
    }

    /// Each statement of a shell sees the cluster as it is then.
    pub(crate) fn forget_imports(&mut self) {
        self.cluster.imported.clear();
        self.cluster.written.clear();
        self.cluster.views.clear();
    }
}

/// Errors about the table point at `position`, where the script uses it.
pub(super) fn definition_of(text: &str, position: Position) -> Result<Box<TableDefinition>> {
    let statement = parse::statements(text)?
        .pop()
        .unwrap_or_default()
        .statement()?;
    let Statement::Create {
        object: Object::Table { mut definition, .. },
        ..
    } = statement
    else {
        return fail(position, "expected CREATE TABLE");
    };
    definition.position = position;
    for (key, value) in std::mem::take(&mut definition.options).iter() {
        match key.strip_prefix(SOURCE_TYPE) {
            Some(column) => {
                let known = SourceType::parse(value).map(|it| (column.to_owned(), it));
                definition.source_types.extend(known);
                definition
                    .lengths
                    .extend(crate::Length::parse(value).map(|it| (column.to_owned(), it)));
            }
            None => definition.options.set(key, value),
        }
    }
    for (name, _) in &mut definition.columns {
        name.position = position;
    }
    Ok(definition)
}
