//! The literal instants of a plain view, which have the time zone of the session that creates it.

use std::collections::BTreeSet;

use chrono_tz::Tz;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use flow_model::Zone;

use super::call::Call;
use super::datetime::SECOND_MICROS;
use super::datum::Datum;
use super::input::{Moment, elements};
use super::invalid;
use super::planner::literal_text;
use super::type_rules::{Class, element_type, has_zone};
use super::zone::{offset_text, zone_of_job};
use crate::Result;

/// Returns the text of a timestamp with its offset in `zone`, unless it names a zone itself.
fn with_offset(text: &str, zone: Tz) -> Option<String> {
    if let Some(all) = elements(text) {
        let each = all.into_iter().map(|element| match element {
            Some(it) => format!("\"{}\"", with_offset(&it, zone).unwrap_or(it)),
            None => "NULL".to_owned(),
        });
        return Some(format!("{{{}}}", Vec::from_iter(each).join(","))).filter(|it| it != text);
    }
    let moment = Moment::parse(text).filter(|it| !it.has_zone())?;
    let offset = offset_text((moment.local()? - moment.instant(zone)?) / SECOND_MICROS);
    let local = Datum::Timestamp(moment.local()?, None).to_text().ok()?;
    let (time, era) = local.split_at(local.find(" BC").unwrap_or(local.len()));
    Some(format!("{time}{offset}{era}"))
}

/// Returns the literal that an expression casts.
fn cast_literal(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Cast(it) => literal_text(&it.expr),
        Expr::ScalarFunction(it) => Call::target_of(expr).and_then(|_| literal_text(&it.args[0])),
        _ => None,
    }
}

/// Writes an offset into each literal of a query that its analyzed plan reads as an instant. A date
/// or a local timestamp with the same text ignores that offset.
pub(crate) fn with_offsets(query: &str, plan: &LogicalPlan, zone: Zone) -> Result<String> {
    let (mut instants, mut texts) = (BTreeSet::new(), BTreeSet::new());
    let mut visit = |expr: &Expr| {
        if let Some(text) = cast_literal(expr)
            && let to = expr.get_type(&DFSchema::empty())?
            && matches!(Class::of(element_type(&to)), Class::Date | Class::Timestamp)
        {
            instants.extend(has_zone(element_type(&to)).then(|| text.to_owned()));
            return Ok(TreeNodeRecursion::Jump);
        }
        texts.extend(literal_text(expr).map(str::to_owned));
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply_with_subqueries(|node| {
        for expr in super::series::arguments_of(node).unwrap_or_else(|| node.expressions()) {
            expr.apply(&mut visit)?;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;

    let mut query = query.to_owned();
    for text in instants {
        if let Some(exact) = with_offset(&text, zone_of_job(zone)?) {
            let quoted = format!("'{text}'");
            if texts.contains(&text) || !query.contains(&quoted) {
                return Err(invalid(format!(
                    "the view cannot keep the time zone of {quoted}; write '{exact}' where it is an instant"
                )));
            }
            query = query.replace(&quoted, &format!("'{exact}'"));
        }
    }
    Ok(query)
}
