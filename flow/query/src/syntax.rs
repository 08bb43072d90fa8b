//! Parses statements, with size and depth limits that keep later recursive steps from overflowing
//! the stack.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, ObjectName, Statement, TableFactor, VisitorMut,
};
use datafusion::sql::sqlparser::dialect::{Dialect, GenericDialect, PostgreSqlDialect};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, Whitespace};

use crate::catalog::DEFAULT_SCHEMA;
use crate::error::code;
use crate::walk::walk_mut;
use crate::{Error, Result, expansion, qualified_operators};

/// The largest request of either protocol.
pub(crate) const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The most tokens in a statement, without literals and commas so that long lists pass.
const TOKENS_MAX: usize = 10_000;
const DEPTH_MAX: usize = 200;
/// This is more than the depth of a balanced tree of all tokens.
const CHAIN_MAX: usize = 16;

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

/// Splits the signs from the end of an operator, as in `a>-2`. As in PostgreSQL, one that has a
/// character which SQL's own operators lack keeps them.
fn without_signed_operators(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut split = Vec::with_capacity(tokens.len());
    for token in tokens {
        if let Token::CustomBinaryOperator(text) = &token.token
            && text.ends_with(['+', '-'])
            && text.chars().all(|it| "+-*/<>=".contains(it))
            && !text.contains("--")
            && let Ok(parts) = Tokenizer::new(&GenericDialect, text).tokenize()
        {
            split.extend(
                parts
                    .into_iter()
                    .map(|it| TokenWithSpan::new(it, token.span)),
            );
        } else {
            split.push(token);
        }
    }
    split
}

fn parse_as(dialect: &dyn Dialect, sql: &str) -> Result<Vec<Statement>> {
    let tokens = Tokenizer::new(dialect, sql).tokenize_with_location();
    let mut tokens = without_signed_operators(tokens.map_err(ParserError::from)?);
    qualified_operators::join_tokens(&mut tokens);
    // PostgreSQL's dialect would take a backtick for an operator, or for a part of one.
    let is_backtick = |token: &Token| {
        matches!(token, Token::Char(_) | Token::CustomBinaryOperator(_))
            && token.to_string().contains('`')
    };
    if tokens.iter().any(|it| is_backtick(&it.token)) {
        return Err(Error::new(code::SYNTAX, "a backtick is out of place"));
    }
    let is_hint = |token: &Token| matches!(token, Token::Whitespace(Whitespace::MultiLineComment(text)) if text.starts_with('+') && text.to_uppercase().contains("OPTIONS"));
    if tokens.iter().any(|it| is_hint(&it.token)) {
        return Err(Error::unsupported(
            "an OPTIONS hint is not supported in COPY, a cursor, UPDATE, DELETE or over Arrow; filter by _offset or _timestamp",
        ));
    }
    // The parser would drop the precision.
    let mut words = Vec::from_iter(tokens.iter().map(|it| &it.token));
    words.retain(|it| !matches!(it, Token::Whitespace(_)));
    if matches!(words[..], [Token::Word(verb), ..] if verb.value.eq_ignore_ascii_case("TABLE")) {
        return Err(Error::unsupported(
            "TABLE is not supported; write SELECT * FROM",
        ));
    }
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

/// Turns a long chain of `AND` or of `OR` into a balanced tree with the same order of operands.
fn balance(expr: &mut Expr) {
    let Expr::BinaryOp {
        op: joint @ (BinaryOperator::And | BinaryOperator::Or),
        ..
    } = &*expr
    else {
        return;
    };
    let joint = joint.clone();
    let chain = std::iter::successors(Some(&*expr), |it| match it {
        Expr::BinaryOp { left, op, .. } if *op == joint => Some(&**left),
        _ => None,
    });
    let length = chain.count();
    if length <= CHAIN_MAX {
        return;
    }
    let take = |it: &mut Expr| std::mem::replace(it, Expr::Tuple(Vec::new()));
    let mut terms = Vec::new();
    while terms.len() + 1 < length
        && let Expr::BinaryOp { left, right, .. } = take(expr)
    {
        terms.push(*right);
        *expr = *left;
    }
    terms.push(take(expr));
    while terms.len() > 1 {
        let pairs = terms.chunks_mut(2).map(|pair| match pair {
            [right, left] => Expr::BinaryOp {
                left: take(left).into(),
                op: joint.clone(),
                right: take(right).into(),
            },
            odd => take(&mut odd[0]),
        });
        terms = pairs.collect();
    }
    *expr = terms.remove(0);
}

/// The visitor that limits the nesting of a statement.
struct Depth(usize);

impl VisitorMut for Depth {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        balance(expr);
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
