//! Rewrites the SQL of PostgreSQL clients into statements that DataFusion can plan.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, Distinct, Expr, Function, Ident, JoinOperator, ObjectName, Query,
    Select, SelectItem, SetExpr, Statement, TableFactor, VisitorMut,
};

use crate::catalog::{DATABASE, DEFAULT_SCHEMA};
use crate::key_catalogs::{KEY_CATALOGS, rejects_keys};
use crate::postgres::SERVER_VERSION;
use crate::result_names::{numbered, order_by_position, resolve_key};
use crate::syntax::{expression, parse_one, parts};
use crate::system::PG_CATALOG;
use crate::walk::walk_mut;
use crate::{Error, Result};

/// Catalogs of objects that do not exist here. psql's queries of them use much that DataFusion
/// lacks, and have no rows.
const EMPTY_CATALOGS: [&str; 25] = [
    "pg_aggregate",
    "pg_attrdef",
    "pg_available_extensions",
    "pg_collation",
    "pg_conversion",
    "pg_default_acl",
    "pg_depend",
    "pg_description",
    "pg_enum",
    "pg_event_trigger",
    "pg_extension",
    "pg_foreign_data_wrapper",
    "pg_foreign_server",
    "pg_inherits",
    "pg_language",
    "pg_opclass",
    "pg_policies",
    "pg_policy",
    "pg_proc",
    "pg_publication",
    "pg_rewrite",
    "pg_sequence",
    "pg_shdescription",
    "pg_statistic_ext",
    "pg_trigger",
];
const AGGREGATES: [&str; 8] = [
    "count(",
    "min(",
    "max(",
    "sum(",
    "avg(",
    "_agg(",
    "bool_and(",
    "bool_or(",
];
const SEARCH_PATH_RANKS: &str =
    "SELECT oid AS nspoid, nspname, 1 AS r FROM pg_catalog.pg_namespace WHERE nspname = 'public'";
/// asyncpg looks up the types of arrays, and of their elements, with a query of this name.
const TYPE_TREE: &str = "typeinfo_tree";
const TYPES_AND_ELEMENTS: &str = "
    SELECT t.oid, 'pg_catalog' AS ns, t.typname AS name, t.typtype AS kind, NULL::bigint AS basetype,
        t.typelem AS elemtype, t.typdelim AS elemdelim, NULL::bigint AS range_subtype,
        NULL::text AS attrtypoids, NULL::text AS attrnames, NULL::text AS basetype_name,
        format_type(t.typelem, NULL) AS elemtype_name, NULL::text AS range_subtype_name
    FROM pg_catalog.pg_type t WHERE t.oid = ANY($1::bigint[]) OR t.typarray = ANY($1::bigint[])
    ORDER BY t.typelem";
const NULL_TEXT: &str = "CAST(NULL AS TEXT)";

/// ADBC lists constraints with these two `WITH` queries, which join with the elements of arrays. The
/// filter of the second completes the text.
const CONSTRAINTS: [&str; 2] = ["fkeys", "other_constraints"];
const CONSTRAINTS_WHERE: &str = "
    WITH fkeys AS (SELECT '' AS conname, '' AS contype, ARRAY[''] AS colnames, '' AS fschema,
        '' AS ftable, ARRAY[''] AS fcolnames WHERE false),
    other_constraints AS (SELECT con.conname, 'PRIMARY KEY' AS contype,
        array_agg(attr.attname ORDER BY con.place) AS colnames
    FROM (SELECT conname, contype, conrelid, unnest(conkey) AS attnum,
        unnest(range(1, cardinality(conkey) + 1)) AS place FROM pg_catalog.pg_constraint) con
    JOIN pg_catalog.pg_class cls ON cls.oid = con.conrelid
    JOIN pg_catalog.pg_namespace nsp ON nsp.oid = cls.relnamespace
    JOIN pg_catalog.pg_attribute attr ON attr.attrelid = cls.oid AND attr.attnum = con.attnum
    WHERE";

/// `empty` are further catalogs that count as having no rows.
pub(crate) fn rewrite(statement: &mut Statement, empty: &[&str]) -> Result<()> {
    walk_mut(statement, &mut Rewriter(empty))
        .break_value()
        .map_or(Ok(()), Err)
}

/// The visitor that replaces what DataFusion cannot plan.
struct Rewriter<'a>(&'a [&'a str]);

impl VisitorMut for Rewriter<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        rewrite_query(query, self.0).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        if let TableFactor::Table { name, args, .. } = table
            && parts(name).last() == Some(&"pg_get_keywords")
        {
            // It is a table here.
            *args = None;
        }
        // JDBC ranks the schemas of the search path so, with a function in FROM.
        if let TableFactor::Derived { subquery, .. } = table
            && subquery.to_string().starts_with("SELECT ns.oid AS nspoid")
            && let Ok(Statement::Query(ranks)) = parse_one(SEARCH_PATH_RANKS)
        {
            *subquery = ranks;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        look_up_table(expr).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        rewrite_expr(expr).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

fn rewrite_query(query: &mut Query, empty: &[&str]) -> Result<()> {
    let mut tables = query.with.iter().flat_map(|with| &with.cte_tables);
    if tables.any(|it| it.alias.name.value == TYPE_TREE && it.to_string().contains("pg_range"))
        && let Statement::Query(types) = parse_one(TYPES_AND_ELEMENTS)?
    {
        *query = *types;
    }
    if let Some([.., foreign, others]) = query.with.as_ref().map(|it| &it.cte_tables[..])
        && [foreign, others].map(|it| &*it.alias.name.value) == CONSTRAINTS
        && let Some(filter) = others
            .query
            .body
            .as_select()
            .and_then(|it| it.selection.as_ref())
        && others
            .to_string()
            .contains("CROSS JOIN UNNEST(conkey) AS conkeys")
        && empty.is_empty()
        && let Statement::Query(plain) = parse_one(&format!(
            "{CONSTRAINTS_WHERE} {filter} GROUP BY con.conname) SELECT 1"
        ))?
    {
        query.with = plain.with;
    }
    if let Some(items) = query_columns_if_empty(query, empty) {
        let mut names = BTreeSet::new();
        let nulls = items.iter().enumerate().map(|(index, item)| match item {
            SelectItem::ExprWithAlias { alias, .. } => {
                names.insert(&alias.value);
                format!("{NULL_TEXT} AS {alias}")
            }
            SelectItem::UnnamedExpr(Expr::Identifier(name)) if names.insert(&name.value) => {
                format!("{NULL_TEXT} AS {name}")
            }
            SelectItem::UnnamedExpr(Expr::CompoundIdentifier(path))
                if let Some(name) = path.last().filter(|it| names.insert(&it.value)) =>
            {
                format!("{NULL_TEXT} AS {name}")
            }
            _ => format!("{NULL_TEXT} AS column{}", index + 1),
        });
        if let Statement::Query(empty) = parse_one(&format!(
            "SELECT {} WHERE false",
            nulls.collect::<Vec<_>>().join(", ")
        ))? {
            *query = *empty;
        }
    } else {
        order_by_position(query);
        name_all_columns(&mut query.body);
    }
    Ok(())
}

fn name_all_columns(body: &mut SetExpr) {
    match body {
        SetExpr::Select(select) => {
            if let Some(Distinct::On(keys)) = &mut select.distinct {
                for key in keys {
                    resolve_key(key, &select.projection);
                }
            }
            name_columns(&mut select.projection);
        }
        SetExpr::SetOperation { left, right, .. } => {
            name_all_columns(left);
            name_all_columns(right);
        }
        _ => {}
    }
}

/// DataFusion needs distinct column names, and would name a computed column after its internal
/// form.
fn name_columns(items: &mut [SelectItem]) {
    let mut names = BTreeSet::new();
    for (index, item) in items.iter_mut().enumerate() {
        let SelectItem::UnnamedExpr(expr) = item else {
            continue;
        };
        let mut name = expr.to_string();
        if !names.insert(name.clone()) {
            name = numbered(&name, index);
        } else if matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_)) {
            continue;
        }
        *item = SelectItem::ExprWithAlias {
            expr: expr.clone(),
            alias: Ident::with_quote('"', name),
        };
    }
}

/// `outer` are the `WITH` queries around it, and the further catalogs, that have no rows.
fn query_columns_if_empty<'a>(query: &'a Query, outer: &[&'a str]) -> Option<&'a [SelectItem]> {
    let mut empty = outer.to_vec();
    for table in query.with.iter().flat_map(|with| &with.cte_tables) {
        let (name, is_empty) = (
            &*table.alias.name.value,
            query_columns_if_empty(&table.query, &empty).is_some(),
        );
        empty.retain(|hidden| *hidden != name);
        empty.extend(is_empty.then_some(name));
    }
    columns_if_empty(&query.body, &empty)
}

fn columns_if_empty<'a>(body: &'a SetExpr, empty: &[&str]) -> Option<&'a [SelectItem]> {
    match body {
        SetExpr::SetOperation { left, right, .. } => {
            columns_if_empty(right, empty).and(columns_if_empty(left, empty))
        }
        SetExpr::Select(select) => is_empty(select, empty).then_some(&select.projection[..]),
        _ => None,
    }
}

fn is_empty(select: &Select, empty: &[&str]) -> bool {
    let joins = select.from.iter().flat_map(|from| &from.joins);
    let inner = joins.filter(|join| {
        matches!(
            join.join_operator,
            JoinOperator::Join(_) | JoinOperator::Inner(_)
        )
    });
    let first = select.from.iter().map(|from| &from.relation);
    let required: Vec<_> = first.chain(inner.map(|join| &join.relation)).collect();
    let reads = |catalog: &str| {
        required.iter().any(|relation| {
            matches!(relation, TableFactor::Table { name, .. }
                if parts(name) == [PG_CATALOG, catalog] || (catalog != "pg_description" && parts(name) == [catalog]))
        })
    };
    let has_empty_subquery = required.iter().any(|relation| match relation {
        TableFactor::Derived { subquery, .. } => query_columns_if_empty(subquery, empty).is_some(),
        TableFactor::Table { name, .. } => {
            matches!(parts(name)[..], [name] | [PG_CATALOG, name] if empty.contains(&name))
        }
        _ => false,
    });
    let names_columns = select.projection.iter().all(|item| {
        matches!(
            item,
            SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. }
        )
    });
    let text = select.to_string().to_lowercase();
    let aggregates = |item: &SelectItem| {
        let item = item.to_string().to_lowercase();
        !item.contains("select ") && AGGREGATES.iter().any(|it| item.contains(it))
    };
    if select.projection.iter().any(aggregates) && !text.contains(" group by ") {
        // It has a row even then.
        return false;
    }
    // Drivers know the built-in types, and look here for enums, domains and the types of
    // extensions.
    let seeks_own_types = text.contains("array_in'::")
        || (text.contains("typtype = ")
            && (text.contains("pg_enum") || text.contains("typbasetype")));
    let seeks_other_keys = select.selection.as_ref().is_some_and(rejects_keys);
    EMPTY_CATALOGS.into_iter().any(reads)
        || (seeks_other_keys && KEY_CATALOGS.into_iter().any(reads))
        || (reads("pg_type") && !reads("pg_attribute") && seeks_own_types)
        || (has_empty_subquery && names_columns)
}

/// Replaces `NAME::regclass::oid`, where the name is a literal or a parameter, with the id of that
/// table. In a comparison, a literal `NAME::regclass` stands for the id too.
fn look_up_table(expr: &mut Expr) -> Result<()> {
    if let Expr::BinaryOp {
        left,
        op: BinaryOperator::Eq,
        right,
    } = expr
    {
        for side in [left, right] {
            if let Expr::Cast {
                expr: name,
                data_type: DataType::Regclass,
                ..
            } = &**side
                && matches!(**name, Expr::Value(_))
                && name.to_string().starts_with('\'')
                && !name.to_string().starts_with("'pg_")
            {
                **side = expression(&format!("{side}::oid"))?;
            }
        }
    }
    let Expr::Cast {
        expr: class,
        data_type: DataType::Custom(target, _),
        ..
    } = &*expr
    else {
        return Ok(());
    };
    let Expr::Cast {
        expr: name,
        data_type,
        ..
    } = &**class
    else {
        return Ok(());
    };
    if *data_type != DataType::Regclass && data_type.to_string() != "pg_catalog.regclass" {
        return Ok(());
    }
    let text = name.to_string();
    let is_constant = matches!(**name, Expr::Value(_)) || text.starts_with("arrow_cast($");
    if parts(target).last() == Some(&"oid") && is_constant && !text.starts_with("'pg_") {
        let name = format!("CAST({text} AS TEXT)");
        *expr = expression(&format!(
            "(SELECT dialect_relation({name}, max(c.oid)) FROM pg_catalog.pg_class c
                JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
                WHERE parse_ident({name}) = ARRAY[n.nspname, c.relname] OR c.relisvisible
                    AND (parse_ident({name}) = ARRAY[c.relname] OR parse_ident({name}) = ARRAY['{DEFAULT_SCHEMA}', c.relname]))"
        ))?;
    }
    Ok(())
}

fn rewrite_expr(expr: &mut Expr) -> Result<()> {
    match expr {
        Expr::Collate {
            expr: inner,
            collation,
        } if matches!(parts(collation)[..], [.., "default" | "C"]) => *expr = (**inner).clone(),
        Expr::InSubquery {
            expr: schema,
            subquery,
            negated: false,
        } if lists_search_path(subquery) => {
            *expr = expression(&format!("({schema}) = '{DEFAULT_SCHEMA}'"))?;
        }
        Expr::Identifier(name)
            if name.quote_style.is_none()
                && ["current_user", "session_user"]
                    .iter()
                    .any(|it| name.value.eq_ignore_ascii_case(it)) =>
        {
            *expr = expression(&format!("'{DATABASE}'"))?;
        }
        Expr::Subquery(query) => {
            // A lookup by id has one row at most, which DataFusion believes only of an aggregate.
            if let SetExpr::Select(select) = &mut *query.body
                && is_lookup_by_id(select)
                && let [SelectItem::ExprWithAlias { expr, .. } | SelectItem::UnnamedExpr(expr)] =
                    &mut select.projection[..]
            {
                *expr = expression(&format!("max({expr})"))?;
            }
        }
        // These columns name functions, and PostgreSQL compares them with 0 for none.
        Expr::BinaryOp { left, right, .. }
            if matches!(&**left, Expr::Identifier(name) if ["typreceive", "typsend"].contains(&&*name.value))
                && right.to_string() == "0" =>
        {
            **right = expression("'-'")?;
        }
        Expr::Cast {
            data_type: DataType::Regclass,
            expr: name,
            ..
        } if ["'pg_", "$", "arrow_cast($"]
            .iter()
            .any(|it| name.to_string().starts_with(it)) =>
        {
            // System tables are not in `pg_class`, and so have no id. Drivers name them with
            // parameters too.
            *expr = expression("CAST(NULL AS BIGINT)")?;
        }
        Expr::Cast {
            data_type: DataType::Custom(name, _),
            expr: value,
            ..
        } if parts(name).last() == Some(&"regtype") => {
            *expr = expression(&format!("dialect_regtype({value})"))?;
        }
        Expr::Cast { data_type, .. } => {
            if let DataType::Custom(name, _) = data_type {
                match parts(name)[..] {
                    [.., "text" | "name"] => *data_type = DataType::Text,
                    [.., "oid"] => *data_type = DataType::BigInt(None),
                    _ => {}
                }
            }
        }
        Expr::Function(function) => {
            if let [PG_CATALOG, name] = parts(&function.name)[..] {
                function.name = ObjectName::from(vec![Ident::new(name)]);
            }
            if let Some(sql) = definition(function) {
                *expr = expression(&sql)?;
            }
        }
        _ => {}
    }
    Ok(())
}

fn is_lookup_by_id(select: &Select) -> bool {
    let (
        Some(Expr::BinaryOp {
            left,
            op: BinaryOperator::Eq,
            ..
        }),
        [from],
    ) = (&select.selection, &select.from[..])
    else {
        return false;
    };
    let is_plain = select
        .projection
        .iter()
        .all(|it| !it.to_string().contains('('));
    is_plain
        && from.joins.is_empty()
        && left.to_string().ends_with(".oid")
        && matches!(&from.relation, TableFactor::Table { name, .. }
            if matches!(parts(name)[..], [PG_CATALOG, "pg_type" | "pg_class"]))
}

/// Whether it is the idiom, known from Grafana, that splits `search_path` into rows. It needs a
/// function in FROM, which DataFusion lacks.
fn lists_search_path(query: &Query) -> bool {
    let text = query.to_string();
    ["generate_series(", "string_to_array(", "'\"$user\"'"]
        .iter()
        .all(|part| text.contains(part))
}

/// PostgreSQL's information functions, in SQL.
fn definition(function: &Function) -> Option<String> {
    Some(match function.name.to_string().to_lowercase().as_str() {
        "version" => format!("'PostgreSQL {SERVER_VERSION}'"),
        "current_database" | "current_catalog" | "pg_get_userbyid" | "current_user"
        | "session_user" => {
            format!("'{DATABASE}'")
        }
        // No session has one.
        "pg_my_temp_schema" => "0".to_owned(),
        "pg_is_other_temp_schema" => "false".to_owned(),
        // All types are in `pg_catalog`.
        "pg_type_is_visible" => format!("{} IS NOT NULL", function.args),
        "pg_encoding_to_char" => "'UTF8'".to_owned(),
        // psql joins the storage options of a table so. There are none.
        "array_to_string" if function.args.to_string().contains("unnest(tc.reloptions)") => {
            "''".to_owned()
        }
        "current_schema" => format!("'{DEFAULT_SCHEMA}'"),
        "current_schemas" => format!("ARRAY['{PG_CATALOG}', '{DEFAULT_SCHEMA}']"),
        "pg_table_is_visible" => format!(
            "{} IN (SELECT oid FROM pg_catalog.pg_class WHERE relisvisible)",
            function.args
        ),
        "obj_description"
        | "pg_advisory_unlock_all"
        | "pg_get_expr"
        | "col_description"
        | "pg_get_partkeydef"
        | "pg_tablespace_location"
        | "pg_database_size"
        | "pg_stat_get_numscans"
        | "pg_table_size"
        | "pg_total_relation_size"
        | "pg_relation_size"
        | "pg_get_indexdef"
        | "pg_get_constraintdef"
        | "shobj_description"
        | "pg_size_pretty" => NULL_TEXT.to_owned(),
        _ => return None,
    })
}
