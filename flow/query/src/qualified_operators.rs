//! `OPERATOR(pg_catalog.=)`, with which drivers name PostgreSQL's own operators.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Statement};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use crate::syntax::expression;
use crate::system::PG_CATALOG;
use crate::walk::visit_expressions_mut;

const PREFIX: &str = "pg_catalog.";

/// Makes one token of each. The parser gives that PostgreSQL's precedence, which is the same for all.
pub(crate) fn join_tokens(tokens: &mut [TokenWithSpan]) {
    let is_word = |at: &usize| !matches!(tokens[*at].token, Token::Whitespace(_));
    let words = Vec::from_iter((0..tokens.len()).filter(is_word));
    let is = |token: &Token, word: &str| matches!(token, Token::Word(it) if it.value.eq_ignore_ascii_case(word));
    for window in words.array_windows::<6>() {
        if let [
            keyword,
            Token::LParen,
            schema,
            Token::Period,
            operator,
            Token::RParen,
        ] = window.map(|at| &tokens[at].token)
            && is(keyword, "operator")
            && is(schema, PG_CATALOG)
            && operator
                .to_string()
                .chars()
                .all(|it| "+-*/<>=~!@#%^&|?".contains(it))
        {
            let joined = Token::CustomBinaryOperator(format!("{PREFIX}{operator}"));
            for at in window {
                tokens[*at].token = Token::Whitespace(Whitespace::Space);
            }
            tokens[window[0]].token = joined;
        }
    }
}

/// Replaces them with the plain operators, in parentheses that keep their precedence.
pub(crate) fn resolve(statement: &mut Statement) {
    let _ = visit_expressions_mut(statement, |expr| {
        let nest = |expr: &mut Expr| {
            if matches!(expr, Expr::BinaryOp { .. } | Expr::UnaryOp { .. }) {
                let inner = std::mem::replace(expr, Expr::Tuple(Vec::new()));
                *expr = Expr::Nested(Box::new(inner));
            }
        };
        if let Expr::BinaryOp { op, .. }
        | Expr::AnyOp { compare_op: op, .. }
        | Expr::AllOp { compare_op: op, .. } = expr
            && let BinaryOperator::Custom(name) = op
            && let Some(name) = name.strip_prefix(PREFIX)
            && let Ok(Expr::BinaryOp { op: plain, .. }) = expression(&format!("a {name} b"))
        {
            *op = plain;
            if let Expr::BinaryOp { left, right, .. } = expr {
                nest(left);
                nest(right);
            }
            nest(expr);
        }
        ControlFlow::<()>::Continue(())
    });
}
