//! What an `INSERT` does with the rows whose keys its table has already.
//!
//! Both steps are [modifications](Modification). For the row `(1, 5)`, the keys that exist are those of
//! `DELETE FROM t WHERE t.id IN (1)`. With `ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n`, they get the rows of
//! `UPDATE t SET n = t.n + excluded.n FROM (VALUES (1, 5)) AS excluded (id, n) WHERE t.id = excluded.id`.

use std::collections::BTreeSet;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, ConflictTarget, DoUpdate, Expr, Ident, OnConflictAction, OnInsert, Statement,
};
use flow_model::{DataType, Field, Value};

use crate::erased::Erased;
use crate::error::code;
use crate::modification::cast_type;
use crate::text::text;
use crate::{Error, Modification, Result, columns, postgres, syntax};

/// Keeps a generated statement within the limits of a query.
const VALUES_MAX: usize = 1000;
/// Each search may read the whole table, so one that has no filter replaces more than these.
const SEARCHES_MAX: usize = 4;

enum Action {
    Fail,
    Skip,
    /// It has the text of the clause in lower case.
    Update(Erased<DoUpdate>, String),
}

/// The table of an `INSERT`, and its clause `ON CONFLICT`.
pub struct Insertion {
    schema: String,
    table: String,
    /// The name of the table in the clause, in SQL.
    alias: String,
    fields: Vec<Field>,
    key: Vec<usize>,
    action: Action,
}

pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn joined(parts: impl Iterator<Item = Result<String>>, separator: &str) -> Result<String> {
    Ok(parts.collect::<Result<Vec<_>>>()?.join(separator))
}

impl Insertion {
    /// Fails unless the clause fits the table. `key` has the positions of its key in `fields`.
    pub fn new(
        (schema, table): (&str, &str),
        fields: Vec<Field>,
        key: Vec<usize>,
        clause: Option<&str>,
    ) -> Result<Self> {
        let (schema, table) = (schema.to_owned(), table.to_owned());
        let mut insertion = Self {
            schema,
            alias: quoted(&table),
            table,
            fields,
            key,
            action: Action::Fail,
        };
        if let Some(clause) = clause {
            insertion.action = insertion.action_of(clause)?;
        }
        Ok(insertion)
    }

    /// Lets the clause call the table by another name, which is in SQL.
    #[must_use]
    pub fn with_alias(mut self, alias: Option<&str>) -> Self {
        self.alias = alias.map_or(self.alias, str::to_owned);
        self
    }

    fn action_of(&self, clause: &str) -> Result<Action> {
        let parsed = syntax::parse_one(&format!("INSERT INTO t VALUES (1) {clause}"));
        let insert = match parsed.map_err(|it| Error::new(it.code, format!("ON CONFLICT: {it}")))? {
            Statement::Insert(insert) if insert.returning.is_none() => insert,
            _ => return Err(Error::unsupported("RETURNING is not supported")),
        };
        let Some(OnInsert::OnConflict(conflict)) = insert.on else {
            return Ok(Action::Fail);
        };
        let is_key = match &conflict.conflict_target {
            None => matches!(conflict.action, OnConflictAction::DoNothing),
            Some(ConflictTarget::Columns(names)) => {
                let at = |name: &Ident| {
                    self.fields
                        .iter()
                        .position(|it| it.name.eq_ignore_ascii_case(&name.value))
                };
                BTreeSet::from_iter(names.iter().map(at))
                    == self.key.iter().copied().map(Some).collect()
            }
            Some(ConflictTarget::OnConstraint(name)) => {
                !self.key.is_empty()
                    && syntax::parts(name)
                        .concat()
                        .eq_ignore_ascii_case(&self.constraint())
            }
        };
        match conflict.action {
            _ if !is_key => {
                let cause = match self.key_names() {
                    none if none.is_empty() => format!(
                        "`{}` has no primary key, so no row can conflict; remove ON CONFLICT",
                        self.table
                    ),
                    names => format!(
                        "ON CONFLICT has to name the primary key of `{}`; write ON CONFLICT ({names})",
                        self.table
                    ),
                };
                Err(Error::new(code::INVALID_REFERENCE, cause))
            }
            OnConflictAction::DoNothing => Ok(Action::Skip),
            OnConflictAction::DoUpdate(update) => {
                Ok(Action::Update(Erased::new(update), clause.to_lowercase()))
            }
        }
    }

    fn constraint(&self) -> String {
        format!("{}_pkey", self.table)
    }

    fn key_names(&self) -> String {
        Vec::from_iter(self.key.iter().map(|at| self.fields[*at].name.as_str())).join(", ")
    }

    /// Fails unless the statement may go on without inserting this row, whose key the table has. If it
    /// `is_repeated`, an earlier row of the statement has that key.
    pub fn check_conflict(&self, row: &[Value], is_repeated: bool) -> Result<()> {
        let (code, what, remedy) = match self.action {
            Action::Fail => (
                code::DUPLICATE_KEY,
                format!(
                    "duplicate key value violates unique constraint \"{}\"",
                    self.constraint()
                ),
                format!(
                    "use UPDATE, or add ON CONFLICT ({}) DO UPDATE SET … or DO NOTHING",
                    self.key_names()
                ),
            ),
            Action::Update(..) if is_repeated => (
                code::CARDINALITY,
                "ON CONFLICT DO UPDATE cannot change a row a second time".to_owned(),
                "give each key one row".to_owned(),
            ),
            _ => return Ok(()),
        };
        let shown = |at: &usize| {
            let array = columns::array(&self.fields[*at].data_type, &[&row[*at]])?;
            Ok(text(&array, 0)?.unwrap_or_default())
        };
        let (names, values) = (self.key_names(), joined(self.key.iter().map(shown), ", ")?);
        Err(Error::new(
            code,
            format!("{what}: key ({names})=({values:.200}) already exists; {remedy}"),
        ))
    }

    fn literal(&self, row: &[Value], at: usize) -> Result<String> {
        let to = &self.fields[at].data_type;
        let literal = postgres::literal(&columns::array(to, &[&row[at]])?, 0)?;
        Ok(match cast_type(to)? {
            // A string takes the type of the column with which it is compared, such as `char(n)`.
            Some(name) if *to != DataType::String || row[at].is_null() => {
                format!("CAST({literal} AS {name})")
            }
            _ => literal,
        })
    }

    fn target(&self) -> String {
        let (schema, table) = (quoted(&self.schema), quoted(&self.table));
        format!("{schema}.{table} AS {}", self.alias)
    }

    fn column(&self, at: usize) -> String {
        format!("{}.{}", self.alias, quoted(&self.fields[at].name))
    }

    /// Returns a condition that holds for the keys of these rows, and with which a scan can skip others.
    fn filter(&self, rows: &[Vec<Value>]) -> Result<String> {
        let lists = self.key.iter().map(|at| {
            let values = joined(rows.iter().map(|row| self.literal(row, *at)), ", ")?;
            Ok(format!("{} IN ({values})", self.column(*at)))
        });
        joined(lists, " AND ")
    }

    /// Returns statements whose rows include all that have the keys of these.
    pub fn searches(&self, rows: &[Vec<Value>]) -> Result<Vec<Modification>> {
        let search = |rows| {
            Modification::parse(&format!(
                "DELETE FROM {} WHERE {}",
                self.target(),
                self.filter(rows)?
            ))
        };
        let parts = rows.chunks(VALUES_MAX.div_ceil(self.key.len()));
        if parts.len() > SEARCHES_MAX {
            let all = Modification::parse(&format!("DELETE FROM {}", self.target()))?;
            return Ok(vec![all]);
        }
        parts.map(search).collect()
    }

    /// Returns the statements that change the rows with the keys of these.
    pub fn updates(&self, rows: &[Vec<Value>]) -> Result<Vec<Modification>> {
        let Action::Update(update, clause) = &self.action else {
            return Ok(Vec::new());
        };
        // Not every type has literals, so the columns that the clause cannot mean are left out.
        let is_used = |at: &usize| {
            self.key.contains(at) || clause.contains(&self.fields[*at].name.to_lowercase())
        };
        let used = Vec::from_iter((0..self.fields.len()).filter(is_used));
        let names = Vec::from_iter(used.iter().map(|at| quoted(&self.fields[*at].name))).join(", ");
        let same_key = |at: &usize| {
            format!(
                "{} = excluded.{}",
                self.column(*at),
                quoted(&self.fields[*at].name)
            )
        };
        let same_key = Vec::from_iter(self.key.iter().map(same_key)).join(" AND ");

        let statement = |rows: &[Vec<Value>]| {
            let values = rows
                .iter()
                .map(|row| joined(used.iter().map(|at| self.literal(row, *at)), ", "));
            let (target, values, filter) =
                (self.target(), joined(values, "), (")?, self.filter(rows)?);
            let mut statement = syntax::parse_one(&format!(
                "UPDATE {target} SET x = 1 FROM (VALUES ({values})) AS excluded ({names}) WHERE {filter} AND {same_key}"
            ))?;
            if let Statement::Update(it) = &mut statement {
                it.assignments.clone_from(&update.assignments);
                let conditions = it
                    .selection
                    .take()
                    .into_iter()
                    .chain(update.selection.clone());
                it.selection = conditions.reduce(|keys, own| Expr::BinaryOp {
                    left: keys.into(),
                    op: BinaryOperator::And,
                    right: Expr::Nested(own.into()).into(),
                });
            }
            Modification::new(statement)
        };
        rows.chunks(VALUES_MAX.div_ceil(used.len() + self.key.len()))
            .map(statement)
            .collect()
    }
}
