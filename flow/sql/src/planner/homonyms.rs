//! Gives PostgreSQL's meaning to the functions that only the engine for jobs computes, and that
//! PostgreSQL has under the same name. A call that PostgreSQL refuses keeps Flink's meaning.

use flow_expr::{Expr, ExprKind};
use flow_model::{DataType, Value};

use super::Planner;
use super::spelling::DIGESTS;

const DIGEST_BYTES: [usize; 4] = [28, 32, 48, 64];
const LOOKAROUNDS: [&str; 4] = ["(?=", "(?!", "(?<=", "(?<!"];
/// The parts of a pattern that Java and PostgreSQL read differently.
const DIFFERING: [&str; 6] = [r"\w", r"\W", r"\b", r"\B", "[:", "|"];

fn is_digest(expr: &Expr) -> bool {
    match &expr.kind {
        _ if expr.data_type != DataType::Bytes => false,
        // The digest of a constant has been computed.
        ExprKind::Literal(it) => !it.is_null() && DIGEST_BYTES.contains(&it.as_bytes().len()),
        ExprKind::Call(it, args) if it.name() == "UNHEX" => {
            matches!(&args[0].kind, ExprKind::Call(inner, _) if DIGESTS.contains(&inner.name()))
        }
        ExprKind::Call(..) | ExprKind::Column(_) | ExprKind::Field(..) => false,
    }
}

/// Whether only Flink's function can match a pattern, because the dialect has no lookarounds.
fn needs_flink(pattern: &Expr) -> bool {
    let Some(pattern @ Value::String(_)) = pattern.as_literal() else {
        return false;
    };
    let has_any = |parts: &[&str]| parts.iter().any(|it| pattern.as_str().contains(it));
    has_any(&LOOKAROUNDS) && !has_any(&DIFFERING)
}

impl Planner<'_> {
    /// Binds a built-in function of a statement that has a dialect.
    pub(super) fn built_in_with_dialect(
        &self,
        name: &str,
        mut args: Vec<Expr>,
    ) -> Result<Expr, String> {
        let has_text =
            (args.iter()).any(|it| it.data_type == DataType::String && it.as_literal().is_none());
        match (name, &mut args[..]) {
            // PostgreSQL's take and return `bytea`, and Flink's return hexadecimal text.
            (_, [value]) if DIGESTS.contains(&name) && !has_text => {
                if value.data_type == DataType::String {
                    *value = self.computed("CAST({0} AS bytea)", &[value.clone().into()])?;
                }
                if value.data_type == DataType::Bytes {
                    return flow_expr::call("UNHEX", vec![self.built_in(name, args)?]);
                }
            }
            ("=" | "<>" | "IN" | "IS DISTINCT FROM", operands) if has_text => {
                for digest in operands.iter_mut().filter(|it| is_digest(it)) {
                    *digest = self.computed("encode({0}, 'hex')", &[digest.clone().into()])?;
                }
            }
            ("REGEXP_SUBSTR", [text, pattern]) if !needs_flink(pattern) => {
                let operands = [text.clone().into(), pattern.clone().into()];
                return self.computed("dialect_regexp_substr({0}, {1})", &operands);
            }
            _ => {}
        }
        self.built_in(name, args)
    }
}
