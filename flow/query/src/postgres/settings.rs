//! `SET`, `RESET` and `SHOW`. Except for the time zone, a setting that would change results
//! accepts only its actual value.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use chrono_tz::Tz;
use datafusion::sql::sqlparser::ast::{
    ContextModifier, Expr, FunctionArguments, Set, Statement, TableFactor, TransactionAccessMode,
    TransactionIsolationLevel, TransactionMode, Value, VisitorMut,
};
use flow_model::parse_duration_ms;
use pgwire::api::ClientInfo;
use pgwire::api::auth::ServerParameterProvider;

use super::SERVER_VERSION;
use crate::catalog::DEFAULT_SCHEMA;
use crate::dialect::session_zone;
use crate::error::code;
use crate::syntax::{expression, parts, table_factor};
use crate::walk::walk_mut;
use crate::{Error, Result, columns};

const TIMEOUT: &str = "statement_timeout";
const ZONE: &str = "TimeZone";
/// It can be changed, and is off by default, if the listener allows writes.
const READ_ONLY: &str = "default_transaction_read_only";
/// Each with its value, and other spellings of it.
const FIXED: &[(&str, &[&str])] = &[
    ("server_version", &[SERVER_VERSION]),
    ("server_version_num", &["140000"]),
    ("server_encoding", &["UTF8"]),
    ("client_encoding", &["UTF8", "UTF-8", "unicode"]),
    ("DateStyle", &["ISO, MDY", "ISO"]),
    ("IntervalStyle", &["postgres"]),
    ("integer_datetimes", &["on"]),
    ("standard_conforming_strings", &["on"]),
    ("max_index_keys", &["32"]),
    ("max_identifier_length", &["63"]),
    ("bytea_output", &["hex"]),
    (
        "search_path",
        &[DEFAULT_SCHEMA, "$user\", public", "public, \"$user"],
    ),
    ("jit", &["off"]),
    ("transaction_isolation", &["read committed"]),
    ("default_transaction_isolation", &["read committed"]),
    ("transaction_read_only", &["on"]),
    (READ_ONLY, &["on"]),
];
/// Each with its default.
const VARIABLE: &[(&str, &str)] = &[
    (TIMEOUT, "0"),
    (ZONE, columns::ZONE),
    ("application_name", ""),
    ("client_min_messages", "notice"),
    ("extra_float_digits", "1"),
    ("lock_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
];

type Values = BTreeMap<&'static str, String>;

/// The current and the initial values of a connection's settings.
#[derive(Default)]
struct State {
    /// The values that the client has set.
    current: Values,
    /// The values of the startup message, to which `RESET` returns.
    initial: Values,
    /// Within a transaction, what `ROLLBACK` and what `COMMIT` leave.
    outcomes: Option<(Values, Values)>,
}

/// The settings of one connection.
#[derive(Default)]
pub(crate) struct Settings(Mutex<State>);

fn find<T: Copy>(settings: &[(&'static str, T)], name: &str) -> Result<(&'static str, T)> {
    let found = settings
        .iter()
        .find(|(known, _)| known.eq_ignore_ascii_case(name));
    found.copied().ok_or_else(|| {
        Error::new(
            code::UNSUPPORTED,
            format!(r#"there is no setting "{name}""#),
        )
    })
}

impl Settings {
    pub(super) fn new(allows_writes: bool) -> Self {
        let current = Values::from_iter(allows_writes.then(|| (READ_ONLY, "off".to_owned())));
        Self(Mutex::new(State {
            initial: current.clone(),
            current,
            outcomes: None,
        }))
    }

    fn allows_writes(&self) -> bool {
        self.state().initial.contains_key(READ_ONLY)
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.state()
            .current
            .get(READ_ONLY)
            .is_none_or(|it| it == "on")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Zero if there is none.
    pub(super) fn statement_timeout(&self) -> Duration {
        let millis = self
            .state()
            .current
            .get(TIMEOUT)
            .and_then(|text| parse_duration_ms(text).ok());
        Duration::from_millis(millis.unwrap_or(0) as u64)
    }

    /// The name and value of a setting.
    pub(super) fn show(&self, words: &str) -> Result<(&'static str, String)> {
        let name = match words.to_lowercase().as_str() {
            "time zone" => ZONE,
            "transaction isolation level" => "transaction_isolation",
            _ => words,
        };
        let (name, default) = find(FIXED, name)
            .map(|(name, values)| (name, values[0]))
            .or_else(|_| find(VARIABLE, name))?;
        Ok((
            name,
            self.state()
                .current
                .get(if name == "transaction_read_only" {
                    READ_ONLY
                } else {
                    name
                })
                .map_or(default, String::as_str)
                .to_owned(),
        ))
    }

    pub(super) fn zone(&self) -> Tz {
        let state = self.state();
        let zone = state.current.get(ZONE).and_then(|it| session_zone(it).ok());
        zone.unwrap_or(Tz::UTC)
    }

    /// Each name and its value, as literals.
    fn literals(&self) -> Vec<String> {
        let names = FIXED
            .iter()
            .map(|it| it.0)
            .chain(VARIABLE.iter().map(|it| it.0));
        let pairs = names.filter_map(|name| self.show(name).ok());
        pairs
            .map(|(name, value)| format!("'{name}', '{}'", value.replace('\'', "''")))
            .collect()
    }

    /// Writes the values into each use of `current_setting` and `pg_settings`.
    pub(crate) fn substitute(&self, statement: &mut Statement) -> Result<()> {
        let visited = walk_mut(statement, &mut Substitution(self));
        visited.break_value().map_or(Ok(()), Err)
    }

    pub(super) fn reset(&self, name: &str) {
        let is_named = |known: &str| name == "ALL" || known.eq_ignore_ascii_case(name);
        let state = &mut *self.state();
        let committed = state.outcomes.as_mut().map(|it| &mut it.1);
        for values in [&mut state.current].into_iter().chain(committed) {
            values.retain(|known, _| !is_named(known));
            values.extend(
                state
                    .initial
                    .clone()
                    .into_iter()
                    .filter(|it| is_named(it.0)),
            );
        }
    }

    pub(super) fn join_transaction(&self) {
        let state = &mut *self.state();
        let current = &state.current;
        (state.outcomes).get_or_insert_with(|| (current.clone(), current.clone()));
    }

    pub(super) fn end_transaction(&self, is_committed: bool) {
        let mut state = self.state();
        if let Some((rolled_back, committed)) = state.outcomes.take() {
            state.current = if is_committed { committed } else { rolled_back };
        }
    }

    pub(super) fn apply(&self, set: &Set) -> Result<()> {
        match set {
            Set::SingleAssignment {
                scope,
                variable,
                values,
                ..
            } => {
                let values: Vec<_> = values.iter().map(ToString::to_string).collect();
                let is_local = *scope == Some(ContextModifier::Local);
                self.assign_within(&variable.to_string(), &values.join(", "), is_local)
            }
            Set::SetTimeZone { local, value } => {
                self.assign_within(ZONE, &value.to_string(), *local)
            }
            Set::SetNames { charset_name, .. } => {
                self.assign("client_encoding", &charset_name.value)
            }
            Set::SetTransaction { modes, session, .. } => {
                check_isolation(modes)?;
                for mode in modes.iter().filter(|_| *session && self.allows_writes()) {
                    if let TransactionMode::AccessMode(access) = mode {
                        let is_read_only = *access == TransactionAccessMode::ReadOnly;
                        self.assign(READ_ONLY, &is_read_only.to_string())?;
                    }
                }
                Ok(())
            }
            _ => Err(Error::new(
                code::UNSUPPORTED,
                "this form of SET is not supported",
            )),
        }
    }

    /// Applies a startup message. Drivers send fixed settings unasked, so those are only reported
    /// back.
    pub(super) fn start(&self, parameters: &BTreeMap<String, String>) -> Result<()> {
        for (name, value) in parameters {
            if find(VARIABLE, name).is_ok() || (name == READ_ONLY && self.allows_writes()) {
                self.assign(name, value)?;
            }
        }
        let options = parameters.get("options").map_or("", String::as_str);
        for word in options.split_whitespace().filter(|word| *word != "-c") {
            let setting = word.strip_prefix("--").or(word.strip_prefix("-c"));
            let (name, value) = setting
                .unwrap_or(word)
                .split_once('=')
                .ok_or_else(|| Error::new(code::SYNTAX, "options must look like -c NAME=VALUE"))?;
            self.assign(&name.replace('-', "_"), value)?;
        }
        let state = &mut *self.state();
        state.initial.clone_from(&state.current);
        Ok(())
    }

    fn assign(&self, name: &str, sql: &str) -> Result<()> {
        self.assign_within(name, sql, false)
    }

    fn store(&self, name: &'static str, value: &str, is_local: bool) {
        let state = &mut *self.state();
        if let (Some((_, committed)), false) = (&mut state.outcomes, is_local) {
            committed.insert(name, value.to_owned());
        }
        if !is_local || state.outcomes.is_some() {
            state.current.insert(name, value.to_owned());
        }
    }

    /// With `is_local`, the value lasts until the end of the transaction.
    fn assign_within(&self, name: &str, sql: &str, is_local: bool) -> Result<()> {
        let value = sql.trim_matches(['\'', '"']);
        if ["DEFAULT", "LOCAL"]
            .iter()
            .any(|it| sql.eq_ignore_ascii_case(it))
        {
            self.reset(name);
        } else if name.eq_ignore_ascii_case(READ_ONLY) && self.allows_writes() {
            let value = match value.to_lowercase().as_str() {
                "on" | "true" | "yes" | "1" => "on",
                "off" | "false" | "no" | "0" => "off",
                _ => return Err(Error::new(code::DATA, format!("{READ_ONLY} is on or off"))),
            };
            self.store(READ_ONLY, value, is_local);
        } else if let Ok((name, values)) = find(FIXED, name) {
            if !values.iter().any(|known| known.eq_ignore_ascii_case(value)) {
                return Err(Error::new(
                    code::UNSUPPORTED,
                    format!("{name} is always '{}'", values[0]),
                ));
            }
        } else {
            let (name, _) = find(VARIABLE, name)?;
            if name == TIMEOUT {
                parse_duration_ms(value).map_err(|cause| Error::new(code::DATA, cause))?;
            }
            let value = match name {
                ZONE => session_zone(value)?.name(),
                _ => value,
            };
            self.store(name, value, is_local);
        }
        Ok(())
    }
}

/// The visitor that puts the values of settings into a statement.
struct Substitution<'a>(&'a Settings);

impl Substitution<'_> {
    fn replace_call(&self, expr: &mut Expr) -> Result<()> {
        let Expr::Function(call) = expr else {
            return Ok(());
        };
        let name = parts(&call.name).pop().unwrap_or_default().to_lowercase();
        let ("current_setting" | "set_config", FunctionArguments::List(list)) =
            (&*name, &call.args)
        else {
            return Ok(());
        };

        let mut arguments = Vec::from_iter(list.args.iter().map(ToString::to_string));
        if name == "set_config" {
            arguments.resize(2, "NULL".to_owned());
            arguments.extend(self.0.literals());
            *expr = expression(&format!("dialect_set_config({})", arguments.join(", ")))?;
            return Ok(());
        }
        if let [name] = &arguments[..]
            && name.starts_with('\'')
            && let Ok((_, value)) = self.0.show(name.trim_matches('\''))
        {
            *expr = Expr::value(Value::SingleQuotedString(value));
            return Ok(());
        }
        arguments.resize(2, "false".to_owned());
        arguments.extend(self.0.literals());
        *expr = expression(&format!("dialect_setting({})", arguments.join(", ")))?;
        Ok(())
    }

    fn replace_table(&self, table: &mut TableFactor) -> Result<()> {
        if let TableFactor::Table { name, alias, .. } = table
            && matches!(
                parts(name)[..],
                ["pg_settings"] | ["pg_catalog", "pg_settings"]
            )
        {
            let rows = self.0.literals().join("), (");
            let alias = alias
                .as_ref()
                .map_or("pg_settings".to_owned(), |it| it.name.to_string());
            *table = table_factor(&format!("(VALUES ({rows})) AS {alias} (name, setting)"))?;
        }
        Ok(())
    }
}

impl VisitorMut for Substitution<'_> {
    type Break = Error;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        (self.replace_call(expr)).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        (self.replace_table(table)).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

pub(super) fn check_isolation(modes: &[TransactionMode]) -> Result<()> {
    use TransactionIsolationLevel::{ReadCommitted, ReadUncommitted};
    let is_met = |mode: &TransactionMode| {
        matches!(
            mode,
            TransactionMode::AccessMode(_)
                | TransactionMode::IsolationLevel(ReadCommitted | ReadUncommitted)
        )
    };
    if modes.iter().all(is_met) {
        Ok(())
    } else {
        Err(Error::new(
            code::UNSUPPORTED,
            "the only isolation level is READ COMMITTED",
        ))
    }
}

impl ServerParameterProvider for Settings {
    fn server_parameters<C: ClientInfo>(&self, _client: &C) -> Option<HashMap<String, String>> {
        Some(
            FIXED
                .iter()
                .filter_map(|(name, _)| Some(((*name).to_owned(), self.show(name).ok()?.1)))
                .chain([(ZONE.to_owned(), self.zone().name().to_owned())])
                .collect(),
        )
    }
}
