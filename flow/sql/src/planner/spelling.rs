//! Writes a call as SQL for the dialect of queries. `{0}`, `{1}` and so on stand for its arguments.

use flow_expr::Expr;
use flow_model::{DataType, Value};

use crate::ast::{OTHER_CAST, Term, TermKind, VERBATIM};

pub(super) const DIGESTS: [&str; 4] = ["SHA224", "SHA256", "SHA384", "SHA512"];

/// Replaces the placeholders of a template.
pub(super) fn fill(template: &str, args: &[String]) -> String {
    let mut parts = template.split('{');
    let mut sql = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let found = part
            .split_once('}')
            .and_then(|(at, rest)| Some([args.get(at.parse::<usize>().ok()?)?.as_str(), rest]));
        sql.extend(found.unwrap_or(["{", part]));
    }
    sql
}

/// Returns the placeholders of a range of arguments, with commas between them.
pub(super) fn list(range: std::ops::Range<usize>) -> String {
    Vec::from_iter(range.map(|at| format!("{{{at}}}"))).join(", ")
}

/// Returns a literal whose type depends on where it is used, or whose value decides another type.
pub(super) fn literal(expr: &Expr) -> Option<String> {
    match (expr.as_literal()?, &expr.data_type) {
        (_, DataType::Null) => Some("NULL".to_owned()),
        (Value::String(_), _) => Some(expr.to_string()),
        (_, DataType::Decimal(_, 0)) => Some(format!("CAST({expr} AS numeric)")),
        (_, number) => number.digits().map(|_| format!("({expr})")),
    }
}

/// Returns the name of a term's operation, the terms that it takes, and its template.
pub(super) fn operation(term: &Term) -> Option<(&str, &[Term], String)> {
    let (name, args) = (term.function(), &term.args[..]);
    let cast = |name| {
        Some((
            name,
            &args[..1],
            format!("{name}({{0}} AS {})", term.text_at(1)),
        ))
    };
    match (&term.kind, name, args.len()) {
        (TermKind::Cast(_, true), _, 2) => cast("TRY_CAST"),
        (TermKind::Cast(..), _, 2) | (_, OTHER_CAST, 2) => cast("CAST"),
        (TermKind::Literal(_), _, 1) | (_, VERBATIM, _) => {
            Some((VERBATIM, &[], format!("({})", term.text_at(0))))
        }
        // The digest of a text is Flink's, which is hexadecimal text.
        (_, "ENCODE", 2) if DIGESTS.contains(&args[0].function()) => {
            Some((name, args, "encode(dialect_digest({0}), {1})".to_owned()))
        }
        (TermKind::Call(_), ..) => Some((name, args, template(name, args.len(), term.text_at(0)))),
        _ => None,
    }
}

/// `keyword` is the first argument, if that is a unit or a mode.
fn template(name: &str, count: usize, keyword: &str) -> String {
    let operator = match (name, count) {
        ("NEGATE", 1) => "- {0}".to_owned(),
        ("ROW", 2..) => list(0..count),
        ("NOT", 1) => "NOT {0}".to_owned(),
        ("IS NULL" | "IS TRUE" | "IS FALSE", _) => format!("{{0}} {name}"),
        ("IN", _) => format!("{{0}} IN ({})", list(1..count)),
        ("ITEM", 2) => "({0})[{1}]".to_owned(),
        ("[:]", _) => "({0})[{1} : {2}]".to_owned(),
        ("LIKE" | "ILIKE" | "SIMILAR", _) => {
            let escape = if count > 2 { " ESCAPE {2}" } else { "" };
            format!(
                "{{0}} {} {{1}}{escape}",
                name.replace("SIMILAR", "SIMILAR TO")
            )
        }
        _ if name.ends_with(" ANY") || name.ends_with(" ALL") => format!("{{0}} {name} ({{1}})"),
        _ if ["AND", "OR", "IS DISTINCT FROM"].contains(&name)
            || !name.starts_with(char::is_alphabetic) =>
        {
            list(0..count).replace(',', &format!(" {name}"))
        }
        _ => return function(name, count, keyword),
    };
    format!("({operator})")
}

fn function(name: &str, count: usize, keyword: &str) -> String {
    match (name, count) {
        ("CASE", 1..) => {
            let branches =
                (0..count / 2).map(|at| format!("WHEN {{{}}} THEN {{{}}} ", 2 * at, 2 * at + 1));
            format!(
                "CASE {}ELSE {{{}}} END",
                String::from_iter(branches),
                count - 1
            )
        }
        ("ARRAY", _) => format!("ARRAY[{}]", list(0..count)),
        ("EXTRACT", 2) => format!("extract({keyword} FROM {{1}})"),
        ("TRIM", 3) => format!("trim({keyword} {{1}} FROM {{2}})"),
        ("POSITION", 2) => "position({0} IN {1})".to_owned(),
        ("OVERLAY", 3) => "overlay({0} PLACING {1} FROM {2})".to_owned(),
        ("OVERLAY", 4) => "overlay({0} PLACING {1} FROM {2} FOR {3})".to_owned(),
        _ => format!("{}({})", name.to_lowercase(), list(0..count)),
    }
}
