//! Parses statements, with size and depth limits that keep later recursive steps from overflowing
//! the stack.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, ObjectName, Statement, TableFactor, VisitorMut};
use datafusion::sql::sqlparser::dialect::{Dialect, GenericDialect, PostgreSqlDialect};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};

use crate::catalog::DEFAULT_SCHEMA;
use crate::error::code;
use crate::walk::walk_mut;
use crate::{Error, Result, expansion, qualified_operators};

/// The largest request of either protocol.
pub(crate) const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The most tokens in a statement, without literals and commas so that long lists pass.
const TOKENS_MAX: usize = 10_000;
const DEPTH_MAX: usize = 200;

/// PostgreSQL's dialect gives operators their precedence. The generic one has Flink's backticks
/// and DataFusion's extensions.
pub(crate) fn parse(sql: &str) -> Result<Vec<Statement>> {
    parse_as(&PostgreSqlDialect {}, sql).or_else(|_| parse_as(&GenericDialect, sql))
}

pub(crate) fn parse_one(sql: &str) -> Result<Statement> {
    single(parse(sql)?)
}

pub(crate) fn single<T>(statements: Vec<T>) -> Result<T> {
    let [statement] = statements
        .try_into()
        .map_err(|_| Error::new(code::SYNTAX, "expected exactly one statement"))?;
    Ok(statement)
}

pub(crate) fn expression(sql: &str) -> Result<Expr> {
    Ok(Parser::new(&PostgreSqlDialect {})
        .try_with_sql(sql)?
        .parse_expr()?)
}

pub(crate) fn table_factor(sql: &str) -> Result<TableFactor> {
    Ok(Parser::new(&PostgreSqlDialect {})
        .try_with_sql(sql)?
        .parse_table_factor()?)
}

pub(crate) fn parts(name: &ObjectName) -> Vec<&str> {
    name.0
        .iter()
        .filter_map(|part| Some(part.as_ident()?.value.as_str()))
        .collect()
}

/// Returns the schema and the name of a table.
pub(crate) fn table_name(name: &ObjectName) -> (&str, &str) {
    let mut parts = parts(name);
    let name = parts.pop().unwrap_or_default();
    (parts.pop().unwrap_or(DEFAULT_SCHEMA), name)
}

pub(crate) fn shows_jobs(statement: &Statement) -> bool {
    matches!(statement, Statement::ShowVariable { variable } if matches!(&variable[..], [word] if word.value.eq_ignore_ascii_case("JOBS")))
}

fn parse_as(dialect: &dyn Dialect, sql: &str) -> Result<Vec<Statement>> {
    let tokens = Tokenizer::new(dialect, sql).tokenize_with_location();
    let mut tokens = tokens.map_err(ParserError::from)?;
    qualified_operators::join_tokens(&mut tokens);
    // PostgreSQL's dialect would take a backtick for an operator, or for a part of one.
    let is_backtick = |token: &Token| {
        matches!(token, Token::Char(_) | Token::CustomBinaryOperator(_))
            && token.to_string().contains('`')
    };
    if tokens.iter().any(|it| is_backtick(&it.token)) {
        return Err(Error::new(code::SYNTAX, "a backtick is out of place"));
    }
    // The parser would drop the precision.
    let mut words = Vec::from_iter(tokens.iter().map(|it| &it.token));
    words.retain(|it| !matches!(it, Token::Whitespace(_)));
    let has_precision = |words: &[&Token]| {
        matches!(words, [Token::Word(name), Token::LParen, Token::Number(..), Token::RParen, Token::SingleQuotedString(_)]
            if name.value.eq_ignore_ascii_case("interval"))
    };
    if words.windows(5).any(has_precision) {
        return Err(Error::new(
            code::UNSUPPORTED,
            "an interval with a precision is not supported",
        ));
    }
    let counted = tokens.iter().filter(|token| {
        !matches!(
            token.token,
            Token::Whitespace(_)
                | Token::Comma
                | Token::Number(..)
                | Token::SingleQuotedString(_)
                | Token::Placeholder(_)
        )
    });
    if counted.count() > TOKENS_MAX {
        return Err(Error::new(
            code::LIMIT,
            format!("the query has more than {TOKENS_MAX} words and operators"),
        ));
    }
    let mut statements = Parser::new(dialect)
        .with_tokens_with_locations(tokens)
        .parse_statements()?;
    if walk_mut(&mut statements, &mut Depth(0)).is_break() {
        return Err(Error::new(
            code::LIMIT,
            format!("an expression is nested more than {DEPTH_MAX} levels deep"),
        ));
    }
    statements.iter_mut().for_each(qualified_operators::resolve);
    statements.iter_mut().try_for_each(expansion::check)?;
    Ok(statements)
}

/// The visitor that limits the nesting of a statement.
struct Depth(usize);

impl VisitorMut for Depth {
    type Break = ();

    fn pre_visit_expr(&mut self, _expr: &mut Expr) -> ControlFlow<()> {
        self.0 += 1;
        if self.0 > DEPTH_MAX {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    fn post_visit_expr(&mut self, _expr: &mut Expr) -> ControlFlow<()> {
        self.0 -= 1;
        ControlFlow::Continue(())
    }
}
