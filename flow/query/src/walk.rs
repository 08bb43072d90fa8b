//! Walks sqlparser's syntax trees.
//!
//! sqlparser's walk is generic over the visitor, so each visitor type or closure compiles another
//! copy of it, of about 2,000 functions. This module passes every visitor as a trait object, which
//! leaves one copy that reads and one that mutates. `clippy.toml` forbids the direct calls.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Ident, ObjectName, OrderBy, OrderByExpr, Query, Select, Statement,
    TableFactor, ValueWithSpan, Visit, VisitMut, Visitor, VisitorMut,
};

/// Calls the visitor's hooks on `node` and everything in it, until one of them breaks.
pub(crate) fn walk<V: Visitor>(node: &impl Visit, visitor: &mut V) -> ControlFlow<V::Break> {
    let mut typed = Adapter::new(visitor);
    let erased: &mut dyn Visitor<Break = ()> = &mut typed;
    #[expect(clippy::disallowed_methods, reason = "this is its replacement")]
    let _ = node.visit(&mut Adapter::new(erased));
    typed.outcome
}

/// Does the same as [`walk`] for a visitor that changes the tree.
pub(crate) fn walk_mut<V: VisitorMut>(
    node: &mut impl VisitMut,
    visitor: &mut V,
) -> ControlFlow<V::Break> {
    let mut typed = Adapter::new(visitor);
    let erased: &mut dyn VisitorMut<Break = ()> = &mut typed;
    #[expect(clippy::disallowed_methods, reason = "this is its replacement")]
    let _ = node.visit(&mut Adapter::new(erased));
    typed.outcome
}

/// Calls `visit` on the name of each table in `node`.
pub(crate) fn visit_relations<B>(
    node: &impl Visit,
    visit: impl FnMut(&ObjectName) -> ControlFlow<B>,
) -> ControlFlow<B> {
    walk(node, &mut Relations(visit))
}

/// Calls `visit` on each expression in `node`, before its operands.
pub(crate) fn visit_expressions<B>(
    node: &impl Visit,
    visit: impl FnMut(&Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    walk(node, &mut Expressions(visit))
}

/// Calls `visit` on each expression in `node`, after its operands, so that a replacement is not
/// visited.
pub(crate) fn visit_expressions_mut<B>(
    node: &mut impl VisitMut,
    visit: impl FnMut(&mut Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    walk_mut(node, &mut Expressions(visit))
}

struct Relations<F>(F);

impl<B, F: FnMut(&ObjectName) -> ControlFlow<B>> Visitor for Relations<F> {
    type Break = B;

    fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<B> {
        self.0(name)
    }
}

struct Expressions<F>(F);

impl<B, F: FnMut(&Expr) -> ControlFlow<B>> Visitor for Expressions<F> {
    type Break = B;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

impl<B, F: FnMut(&mut Expr) -> ControlFlow<B>> VisitorMut for Expressions<F> {
    type Break = B;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

/// Forwards every hook to a visitor, keeps the value with which it breaks, and breaks with `()`.
///
/// A walk has two adapters. The inner one gives all visitors the same `Break`, so that they fit one
/// trait object. The outer one wraps that object, because sqlparser needs a sized visitor.
struct Adapter<'a, V: ?Sized, B> {
    visitor: &'a mut V,
    outcome: ControlFlow<B>,
}

impl<'a, V: ?Sized, B> Adapter<'a, V, B> {
    fn new(visitor: &'a mut V) -> Self {
        Self {
            visitor,
            outcome: ControlFlow::Continue(()),
        }
    }

    fn keep(&mut self, flow: ControlFlow<B>) -> ControlFlow<()> {
        flow.map_break(|value| self.outcome = ControlFlow::Break(value))
    }
}

/// Implements both traits for [`Adapter`]. The lint reports any hook that a later sqlparser adds.
macro_rules! forward_hooks {
    ($($node:ty: $($hook:ident),+;)+) => {
        #[deny(clippy::missing_trait_methods)]
        impl<B, V: Visitor<Break = B> + ?Sized> Visitor for Adapter<'_, V, B> {
            type Break = ();

            $($(fn $hook(&mut self, node: &$node) -> ControlFlow<()> {
                let flow = self.visitor.$hook(node);
                self.keep(flow)
            })+)+
        }

        #[deny(clippy::missing_trait_methods)]
        impl<B, V: VisitorMut<Break = B> + ?Sized> VisitorMut for Adapter<'_, V, B> {
            type Break = ();

            $($(fn $hook(&mut self, node: &mut $node) -> ControlFlow<()> {
                let flow = self.visitor.$hook(node);
                self.keep(flow)
            })+)+
        }
    };
}

forward_hooks! {
    Expr: pre_visit_expr, post_visit_expr;
    GroupByExpr: pre_visit_group_by, post_visit_group_by;
    Ident: pre_visit_ident, post_visit_ident;
    ObjectName: pre_visit_relation, post_visit_relation;
    OrderBy: pre_visit_order_by, post_visit_order_by;
    OrderByExpr: pre_visit_order_by_expr, post_visit_order_by_expr;
    Query: pre_visit_query, post_visit_query;
    Select: pre_visit_select, post_visit_select;
    Statement: pre_visit_statement, post_visit_statement;
    TableFactor: pre_visit_table_factor, post_visit_table_factor;
    ValueWithSpan: pre_visit_value, post_visit_value;
}
