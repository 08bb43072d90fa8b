//! Parses queries.

use flow_plan::JoinKind;

use super::Parser;
use crate::ast::{Body, Joined, Name, Order, Query, Select, TableRef, Term, TermKind};
use crate::{Result, fail};

const RECURSIVE: &str = "a job cannot maintain WITH RECURSIVE; write a join for each level, or use it in the query that reads the view";

impl Parser {
    pub(super) fn is_subquery(&self) -> bool {
        [
            "( SELECT",
            "( WITH",
            "( VALUES",
            "( TABLE _ )",
            "( TABLE _ .",
        ]
        .iter()
        .any(|start| self.is(start))
    }

    pub(super) fn subquery(&mut self) -> Result<Box<Query>> {
        self.parenthesized(Self::query).map(Box::new)
    }

    pub(crate) fn query(&mut self) -> Result<Query> {
        let (start, is_inner) = (self.at, std::mem::replace(&mut self.is_in_query, true));
        let mut parsed = self.clauses();
        self.is_in_query = is_inner;
        if let Ok(query) = &mut parsed {
            query.tokens = (self.is_lenient && !is_inner).then(|| self.since(start).into());
        }
        parsed
    }

    fn clauses(&mut self) -> Result<Query> {
        self.nested(|parser| {
            let position = parser.position();
            let view = |parser: &mut Self| {
                let (name, columns) = (parser.name()?, parser.column_aliases()?);
                parser.aliases.push(name.text.clone());
                parser.expect("AS")?;
                if parser.is_lenient {
                    parser.eat_any(&["MATERIALIZED", "NOT MATERIALIZED"]);
                }
                let query = parser.subquery()?;
                parser.locals.push(name.text.clone());
                Ok((name, columns, *query))
            };
            if parser.is("WITH RECURSIVE _ AS")
                || parser.is("WITH RECURSIVE _ (") && !parser.is("_ _ AS")
            {
                return fail(position, RECURSIVE);
            }
            let outer_locals = parser.locals.len();
            let with = parser
                .clause("WITH", |parser| parser.list(view))?
                .unwrap_or_default();
            let (body, order) = (parser.unions()?, parser.order_by()?);
            if parser.is_lenient {
                parser.eat("LIMIT ALL");
            }
            let mut limit = parser.clause("LIMIT", Self::integer)?;
            let offset = parser.clause("OFFSET", Self::integer)?.unwrap_or(0);
            parser.eat_any(&["ROWS", "ROW"]);
            if parser.eat_any(&["FETCH FIRST", "FETCH NEXT"]).is_some() {
                limit = Some(if parser.is_lenient && parser.is("_ ONLY") {
                    1
                } else {
                    parser.integer()?
                });
                parser.expect_any(&["ROWS ONLY", "ROW ONLY"])?;
            } else if parser.is_lenient && limit.is_none() {
                limit = parser
                    .clause("LIMIT", Self::integer)?
                    .or((offset > 0).then_some(u32::MAX as usize));
            }
            if offset > 0 && limit.is_none() {
                return fail(parser.position(), "OFFSET needs a LIMIT");
            }
            parser.locals.truncate(outer_locals);
            Ok(Query {
                with,
                body,
                order,
                limit,
                offset,
                tokens: None,
                position,
            })
        })
    }

    fn unions(&mut self) -> Result<Body> {
        let mut body = self.intersections()?;
        while let Some(operator) = self.eat_any(&["UNION", "EXCEPT"]) {
            let all = self.eat_any(&["ALL", "DISTINCT"]) == Some("ALL");
            let next = self.intersections()?;
            match (&mut body, operator) {
                (Body::Union(parts, same), "UNION") if *same == all => {
                    parts.push(next);
                    continue;
                }
                (_, "UNION") => body = Body::Union(vec![body, next], all),
                _ => body = Body::Compare(operator, Box::new([body, next]), all),
            }
            self.deepen()?;
        }
        Ok(body)
    }

    fn intersections(&mut self) -> Result<Body> {
        let mut body = self.body()?;
        while self.eat("INTERSECT") {
            self.deepen()?;
            let all = self.eat_any(&["ALL", "DISTINCT"]) == Some("ALL");
            body = Body::Compare("INTERSECT", Box::new([body, self.body()?]), all);
        }
        Ok(body)
    }

    pub(super) fn order_by(&mut self) -> Result<Vec<Order>> {
        let item = |parser: &mut Self| {
            let (term, descending) = (
                parser.term()?,
                parser.eat_any(&["ASC", "DESC"]) == Some("DESC"),
            );
            // NULL is the least value in Flink, and the greatest in PostgreSQL.
            let is_null_first = descending == parser.is_lenient;
            Ok(Order {
                term,
                descending,
                nulls_first: parser
                    .eat_any(&["NULLS FIRST", "NULLS LAST"])
                    .map_or(is_null_first, |nulls| nulls == "NULLS FIRST"),
            })
        };
        Ok(self
            .clause("ORDER BY", |parser| parser.list(item))?
            .unwrap_or_default())
    }

    fn body(&mut self) -> Result<Body> {
        if self.is("(") {
            return self.subquery().map(Body::Nested);
        }
        if self.eat("TABLE") {
            let position = self.position();
            let all = Term {
                kind: TermKind::Star,
                args: Vec::new(),
                position,
            };
            return Ok(Body::Select(Box::new(Select {
                items: vec![(all, None)],
                from: self.joins()?,
                ..Select::default()
            })));
        }
        if self.expect_any(&["SELECT", "VALUES"])? == "VALUES" {
            let row = |parser: &mut Self| {
                if parser.eat("ROW") || parser.is("(") {
                    parser.group(Self::term)
                } else {
                    Ok(vec![parser.term()?])
                }
            };
            return self.list(row).map(Body::Values);
        }
        let hints = self.select_hints()?;
        let window = |parser: &mut Self| {
            Ok((
                parser.name()?,
                parser.expect("AS").and_then(|()| parser.window())?,
            ))
        };
        let has_keys = self.is_lenient && self.eat("DISTINCT ON");
        let mut select = Select {
            distinct_on: match has_keys {
                true => self.group(Self::term)?,
                false => Vec::new(),
            },
            distinct: !has_keys && self.eat_any(&["DISTINCT", "ALL"]) == Some("DISTINCT"),
            items: self.list(|parser| Ok((parser.term()?, parser.alias()?)))?,
            from: self.clause("FROM", Self::joins)?.unwrap_or_default(),
            filter: self.clause("WHERE", Self::term)?,
            group: self.clause("GROUP BY", |parser| parser.list(Self::term))?,
            having: self.clause("HAVING", Self::term)?,
            windows: self
                .clause("WINDOW", |parser| parser.list(window))?
                .unwrap_or_default(),
            qualify: self.clause("QUALIFY", Self::term)?,
        };
        hints.apply(&mut select.from)?;
        Ok(Body::Select(Box::new(select)))
    }

    fn alias(&mut self) -> Result<Option<Name>> {
        let alias = (self.eat("AS") || self.is_name())
            .then(|| self.name())
            .transpose()?;
        self.aliases.extend(alias.iter().map(|it| it.text.clone()));
        Ok(alias)
    }

    fn column_aliases(&mut self) -> Result<Vec<Name>> {
        let names = self.names()?;
        self.aliases.extend(names.iter().map(|it| it.text.clone()));
        Ok(names)
    }

    fn joins(&mut self) -> Result<Vec<Joined>> {
        let (mut items, mut kind, mut is_natural) = (Vec::new(), JoinKind::Inner, false);
        let mut follows_comma = false;
        loop {
            let (position, table) = (self.position(), self.table_ref()?);
            let table = self.recognized(table)?;
            let (as_of, alias, columns) = (
                self.clause("FOR SYSTEM_TIME AS OF", Self::term)?,
                self.alias()?,
                self.column_aliases()?,
            );
            let (on, using) = if items.is_empty() {
                (None, None)
            } else {
                (
                    self.clause("ON", Self::term)?,
                    self.clause("USING", Self::names)?,
                )
            };
            items.push(Joined {
                kind,
                table,
                as_of,
                alias,
                columns,
                on,
                using: using.unwrap_or_default(),
                is_natural,
                follows_comma,
                ttl_ms: None,
                retry: None,
                position,
            });
            (follows_comma, is_natural) = (self.is(","), self.eat("NATURAL"));
            kind = match self.eat_any(&[
                ",",
                "JOIN",
                "INNER JOIN",
                "CROSS JOIN",
                "LEFT",
                "RIGHT",
                "FULL",
            ]) {
                None if is_natural => return self.expected("JOIN"),
                None => return Ok(items),
                Some("LEFT") => JoinKind::Left,
                Some("RIGHT") => JoinKind::Right,
                Some("FULL") => JoinKind::Full,
                Some(_) => JoinKind::Inner,
            };
            if kind != JoinKind::Inner {
                self.expect_any(&["JOIN", "OUTER JOIN"])?;
            }
            self.deepen()?;
        }
    }

    fn table_ref(&mut self) -> Result<TableRef> {
        if self.eat_any(&["UNNEST", "LATERAL UNNEST"]).is_some() {
            return Ok(TableRef::Unnest(
                self.parenthesized(Self::term)?,
                self.eat("WITH ORDINALITY"),
            ));
        }
        if self.is("LATERAL (") && self.eat("LATERAL") {
            return self.subquery().map(TableRef::Lateral);
        }
        if self.is("(") && !self.opens_query() {
            self.nested(|parser| parser.parenthesized(Self::joins))
                .map(TableRef::Joins)
        } else if self.eat_any(&["TABLE", "LATERAL TABLE"]).is_some() {
            self.parenthesized(Self::table_function)
        } else if (self.is("LATERAL _ (") && self.eat("LATERAL"))
            || (self.is_name() && self.is("_ ("))
        {
            self.table_function()
        } else {
            self.table_or_query()
        }
    }

    /// Whether a query follows the opening parentheses.
    fn opens_query(&mut self) -> bool {
        let start = self.at;
        while self.is("( (") {
            self.at += 1;
        }
        let found = self.is_subquery();
        self.at = start;
        found
    }

    fn table_or_query(&mut self) -> Result<TableRef> {
        Ok(if self.is("(") {
            TableRef::Query(self.subquery()?)
        } else {
            let (name, hints) = (self.table_name()?, self.hints("OPTIONS")?);
            if !name.qualifiers.is_empty() || !self.locals.contains(&name.text) {
                self.tables.push((name.clone(), hints.clone()));
            }
            TableRef::Named(name, hints)
        })
    }

    fn table_function(&mut self) -> Result<TableRef> {
        let Some(function) = self.eat_any(&["TUMBLE", "HOP", "CUMULATE", "SESSION"]) else {
            return self.function().map(TableRef::Function);
        };
        self.expect("(")?;
        self.eat("DATA =>");
        self.eat("TABLE");
        let input = Box::new(self.table_or_query()?);
        let partition = self
            .clause("PARTITION BY", |parser| {
                if parser.is("(") {
                    parser.names()
                } else {
                    Ok(vec![parser.name()?])
                }
            })?
            .unwrap_or_default();
        self.expect_any(&[", DESCRIPTOR", ", TIMECOL => DESCRIPTOR"])?;
        let (time, ()) = (self.parenthesized(Self::name)?, self.expect(",")?);
        let mut intervals = self.list(|parser| {
            let name = parser.is("_ =>").then(|| parser.name()).transpose()?;
            parser.eat("=>");
            // Named arguments may come in any order: SIZE follows the others, and OFFSET is last.
            Ok((
                name.and_then(|name| {
                    ["SIZE", "OFFSET"]
                        .iter()
                        .position(|known| name.text.eq_ignore_ascii_case(known))
                }),
                parser.term()?,
            ))
        })?;
        intervals.sort_by_key(|(place, _)| *place);
        self.expect(")")?;
        Ok(TableRef::Windows {
            function,
            input,
            partition,
            time,
            intervals: intervals.into_iter().map(|(_, term)| term).collect(),
        })
    }
}
