//! Names the statements of PostgreSQL and Flink that do not exist here, so that none of them gets a
//! syntax error.

use super::Parser;
use crate::{Result, fail};

const OF_CONNECTIONS: &str =
    " here, but only in PostgreSQL clients; each statement takes effect at once";
const OF_ACLS: &str = "; `thalweg acl` and `thalweg user` manage rights and users";

/// The first words of statements, separated by commas, and the end of their message.
const STATEMENTS: [(&str, &str); 10] = [
    (
        "TRUNCATE",
        "; use DELETE on a table with a primary key, or DROP TABLE and CREATE TABLE",
    ),
    (
        "REFRESH MATERIALIZED VIEW",
        "; its job keeps the view up to date",
    ),
    (
        "MERGE,UPSERT,REPLACE INTO",
        "; INSERT … VALUES … ON CONFLICT changes the row that has the same primary key, in a table of CREATE TABLE",
    ),
    ("GRANT,REVOKE", OF_ACLS),
    (
        "BEGIN,START TRANSACTION,COMMIT,ROLLBACK,ABORT,SAVEPOINT,RELEASE",
        OF_CONNECTIONS,
    ),
    (
        "DECLARE,FETCH,CLOSE,DISCARD,DEALLOCATE,UNLISTEN",
        " here, but only in PostgreSQL clients",
    ),
    (
        "COPY",
        " here; PostgreSQL clients have it, and `thalweg produce --csv` loads a file",
    ),
    (
        "ALTER MATERIALIZED VIEW",
        "; use CREATE OR REPLACE MATERIALIZED VIEW",
    ),
    (
        "SUBSCRIBE,LISTEN,NOTIFY",
        "; `thalweg consume` follows the topic of a table",
    ),
    (
        "ANALYZE,CALL,CHECKPOINT,CLUSTER,COMMENT ON,COMPILE,DO,FLUSH,IMPORT FOREIGN SCHEMA,INSERT OVERWRITE,LOAD MODULE,LOAD,LOCK,MOVE,\
         PREPARE,REASSIGN OWNED,REINDEX,REMOVE JAR,REPLACE TABLE,SECURITY LABEL,STOP JOB,UNLOAD MODULE,VACUUM,ALTER DATABASE,ALTER CATALOG",
        "",
    ),
];

/// The same for the objects of `CREATE`, `ALTER` and `DROP`.
const OBJECTS: [(&str, &str); 4] = [
    (
        "INDEX,UNIQUE INDEX",
        "; a query finds rows by the primary key, and a materialized view can have another key",
    ),
    ("ROLE,USER,GROUP,POLICY,DEFAULT PRIVILEGES", OF_ACLS),
    (
        "SOURCE,SINK,STREAM,CONNECTION,EXTERNAL TABLE,FOREIGN TABLE",
        "; every topic is a table, and a table with a 'connector' is in another system",
    ),
    (
        "ACCESS METHOD,AGGREGATE,CAST,COLLATION,CONSTRAINT TRIGGER,CONVERSION,DOMAIN,EVENT TRIGGER,EXTENSION,FOREIGN DATA WRAPPER,LANGUAGE,\
         MATERIALIZED TABLE,MODEL,OPERATOR,OWNED,PROCEDURE,PUBLICATION,RECURSIVE VIEW,ROUTINE,RULE,SCHEMA,SECRET,SEQUENCE,SERVER,STATISTICS,\
         SUBSCRIPTION,SYSTEM SET,SYSTEM RESET,TABLESPACE,TEXT SEARCH,TRIGGER,TYPE,UNLOGGED TABLE",
        "",
    ),
];

/// The same for clauses, each of which is tried where the grammar has stopped.
const CLAUSES: [(&str, &str); 3] = [
    (
        "ON CONFLICT,ON DUPLICATE KEY",
        "; INSERT … VALUES … ON CONFLICT changes the row that has the same primary key, in a table of CREATE TABLE",
    ),
    ("DEFAULT,GENERATED", "; a column without a value is NULL"),
    (
        "CHECK,UNIQUE,REFERENCES,FOREIGN KEY,RETURNING,WITH NO DATA,WITH CHECK OPTION,INHERITS",
        "",
    ),
];

impl Parser {
    fn refuse_listed(&self, start: &str, list: &[(&str, &str)]) -> Result {
        for (names, advice) in list {
            let mut phrases = names.split(',').map(|it| format!("{start}{it}"));
            if let Some(words) = phrases.find(|it| self.is(it)) {
                return fail(self.position(), format!("{words} is not supported{advice}"));
            }
        }
        Ok(())
    }

    /// Fails if an unsupported statement starts here.
    pub(crate) fn refuse_statement(&self) -> Result {
        let verbs = ["CREATE OR REPLACE", "CREATE", "ALTER", "DROP"];
        if let Some(verb) = verbs.iter().find(|it| self.is(it)) {
            self.refuse_listed(&format!("{verb} "), &OBJECTS)?;
        }
        if self.is("EXECUTE")
            && !["STATEMENT", "INSERT", "SELECT"]
                .iter()
                .any(|it| self.is(&format!("_ {it}")))
            && (self.is("_ _ (") || !self.is("_ _ _"))
        {
            return fail(
                self.position(),
                "EXECUTE of a prepared statement is not supported; drivers prepare theirs in the protocol",
            );
        }
        match self.is("SELECT") || self.is("BEGIN STATEMENT SET") {
            true => Ok(()),
            false => self.refuse_listed("", &STATEMENTS),
        }
    }

    /// Fails if an unsupported clause starts here.
    pub(super) fn refuse_clause(&self) -> Result {
        self.refuse_listed("", &CLAUSES)
    }
}
