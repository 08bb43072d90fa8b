//! Function calls. Keywords among the arguments become string literals.

use flow_model::{DataType, Value};
use flow_plan::Frame;

use super::Parser;
use super::cursor::Class;
use super::expression::PREDICATE;
use crate::ast::{Call, Term, TermKind, Window};
use crate::{At, Result, fail};

impl Parser {
    /// Whether a name, with or without its database and catalog, and a parenthesis come next.
    pub(super) fn is_call(&self) -> bool {
        ["_ (", "_ . _ (", "_ . _ . _ ("]
            .iter()
            .any(|start| self.is(start))
    }

    pub(super) fn function(&mut self) -> Result<Term> {
        let (position, mut written) = (self.position(), self.table_name()?);
        if self.is_lenient && written.qualifiers == ["pg_catalog"] {
            written.qualifiers.clear();
        }
        let parts = written.qualifiers.iter().chain([&written.text]);
        let name = Vec::from_iter(parts.map(|part| part.to_uppercase())).join(".");
        if matches!(name.as_str(), "CAST" | "TRY_CAST") {
            return self.parenthesized(|parser| {
                let (value, ()) = (parser.term()?, parser.expect("AS")?);
                if parser.is_lenient && (parser.is("INTERVAL )") || !parser.is("INTERVAL")) {
                    return Ok(Term {
                        position,
                        ..parser.cast_of(value, name != "CAST")?
                    });
                }
                let (value, declared) = match parser.eat("INTERVAL") {
                    true => parser.cast_to_interval(value)?,
                    false => (value, parser.data_type()?),
                };
                Ok(Term {
                    kind: TermKind::Cast(Box::new(declared), name != "CAST"),
                    args: vec![value],
                    position,
                })
            });
        }
        let before = self.length();
        let (distinct, args, mut order, nulls) = self.parenthesized(|parser| {
            Ok((
                parser.eat_any(&["DISTINCT", "ALL"]) == Some("DISTINCT"),
                parser.arguments(&name)?,
                if parser.is_lenient {
                    parser.order_by()?
                } else {
                    Vec::new()
                },
                (name == "ARRAY_AGG")
                    .then(|| parser.eat_any(&["IGNORE NULLS", "RESPECT NULLS"]))
                    .flatten(),
            ))
        })?;
        let is_within_group = self.is_lenient && self.eat("WITHIN GROUP");
        if is_within_group {
            order = self.parenthesized(Self::order_by)?;
        }
        let mut filter = self.clause("FILTER ( WHERE", |parser| {
            parser
                .term()
                .and_then(|term| parser.expect(")").map(|()| term))
        })?;
        if nulls == Some("IGNORE NULLS") {
            self.count_copied(self.length().saturating_sub(before))?;
            let call = |name, args| Term::call(name, args, position);
            let present = call("NOT", vec![call("IS NULL", args.clone())]);
            filter = Some(call("AND", filter.into_iter().chain([present]).collect()));
        }
        let over = self.clause("OVER", Self::window)?;
        Ok(Term {
            kind: TermKind::Call(Box::new(Call {
                name,
                written: Some(written),
                distinct,
                filter,
                over,
                order,
                is_within_group,
            })),
            args,
            position,
        })
    }

    /// One of these keywords, by default the first.
    pub(super) fn mode(&mut self, modes: &[&'static str]) -> Term {
        let mode = self.eat_any(modes).unwrap_or(modes[0]);
        self.symbol(
            mode.trim_end_matches(" ON NULL")
                .trim_end_matches(" ON ERROR"),
        )
    }

    fn unit(&mut self) -> Result<Term> {
        self.name()
            .map(|unit| self.symbol(unit.text.to_uppercase().trim_start_matches("SQL_TSI_")))
    }

    fn arguments(&mut self, name: &str) -> Result<Vec<Term>> {
        let mut args = match name {
            "JSON_OBJECT" | "JSON_OBJECTAGG" => return self.json_members(true),
            "JSON_ARRAY" | "JSON_ARRAYAGG" => return self.json_members(false),
            "JSON_VALUE" | "JSON_QUERY" | "JSON_EXISTS" => return self.json_lookup(name),
            _ if self.is(")") => return Ok(Vec::new()),
            "EXTRACT"
                if self.is_lenient
                    && let Some(unit) = self.take(Class::String) =>
            {
                vec![self.symbol(&unit.to_uppercase())]
            }
            "EXTRACT" | "TIMESTAMPADD" | "TIMESTAMPDIFF" => vec![self.unit()?],
            "POSITION" => vec![self.operand(PREDICATE)?],
            "TRIM" => vec![
                self.mode(&["BOTH", "LEADING", "TRAILING"]),
                if self.is("FROM") {
                    self.symbol(" ")
                } else {
                    self.term()?
                },
            ],
            _ => vec![self.term()?],
        };
        if self.is_lenient && name == "SUBSTRING" && self.is("FOR") {
            args.push(self.constant(Value::Int(1), DataType::Int));
        }
        let has_keywords = matches!(
            name,
            "EXTRACT" | "POSITION" | "TRIM" | "SUBSTRING" | "OVERLAY"
        );
        // In `trim(text, characters)`, the text comes first.
        let is_reversed = self.is_lenient && name == "TRIM" && self.is(",");
        while self.eat(",")
            || (has_keywords && self.eat_any(&["FROM", "FOR", "IN", "PLACING"]).is_some())
        {
            args.push(self.term()?);
        }
        if self.is("=>") {
            return fail(
                self.position(),
                "named arguments are not supported; pass them by position",
            );
        }
        args.extend(self.clause("TO", Self::unit)?);
        if is_reversed {
            args.swap(1, 2);
        } else if name == "TRIM" && args.len() == 2 {
            args.insert(1, self.symbol(" "));
        }
        Ok(args)
    }

    fn json_members(&mut self, is_object: bool) -> Result<Vec<Term>> {
        let member = |parser: &mut Self| {
            if !is_object {
                return Ok(vec![parser.term()?]);
            }
            parser.eat("KEY");
            let key = parser.term()?;
            parser.expect_any(&["VALUE", ":"])?;
            Ok(vec![key, parser.term()?])
        };
        let mut args = if self.is(")") {
            Vec::new()
        } else {
            self.list(member)?.concat()
        };
        args.insert(
            0,
            self.mode(if is_object {
                &["NULL ON NULL", "ABSENT ON NULL"]
            } else {
                &["ABSENT ON NULL", "NULL ON NULL"]
            }),
        );
        Ok(args)
    }

    fn json_lookup(&mut self, name: &str) -> Result<Vec<Term>> {
        let mut args = self.list(Self::term)?;
        if name == "JSON_EXISTS" {
            args.push(self.mode(&[
                "FALSE ON ERROR",
                "TRUE ON ERROR",
                "UNKNOWN ON ERROR",
                "ERROR ON ERROR",
            ]));
            return Ok(args);
        }
        let is_value = name == "JSON_VALUE";
        let returning = self.clause("RETURNING", Self::data_type)?;
        args.push(self.constant(
            Value::Null,
            returning.map_or(DataType::String, |declared| declared.data_type),
        ));
        if !is_value {
            args.push(if self.eat("WITH") {
                self.mode(&["UNCONDITIONAL", "CONDITIONAL"])
            } else {
                self.mode(&["WITHOUT"])
            });
            self.eat_any(&["ARRAY WRAPPER", "WRAPPER"]);
        }
        let mut behaviours = [("NULL", self.null()), ("NULL", self.null())];
        while let Some(mode) =
            self.eat_any(&["NULL", "ERROR", "DEFAULT", "EMPTY ARRAY", "EMPTY OBJECT"])
        {
            let default = if mode == "DEFAULT" {
                self.term()?
            } else {
                self.null()
            };
            behaviours[usize::from(self.expect_any(&["ON EMPTY", "ON ERROR"])? == "ON ERROR")] =
                (mode, default);
        }
        for (mode, default) in behaviours {
            args.push(self.symbol(mode));
            args.extend(is_value.then_some(default));
        }
        Ok(args)
    }

    pub(super) fn window(&mut self) -> Result<Window> {
        if !self.is("(") {
            return self.name().map(Window::Named);
        }
        self.parenthesized(|parser| {
            let is_keyword = ["PARTITION", "ROWS", "RANGE", "GROUPS"]
                .iter()
                .any(|it| parser.is(it));
            let base = (parser.is_lenient && parser.is_name() && !is_keyword)
                .then(|| parser.name())
                .transpose()?;
            let partition = parser
                .clause("PARTITION BY", |parser| parser.list(Self::term))?
                .unwrap_or_default();
            let (order, start) = (parser.order_by()?, parser.at);
            let frame = parser
                .eat_any(&["ROWS", "RANGE"])
                .map(|unit| parser.frame(unit == "ROWS"));
            let (frame, bounds) = if parser.is_lenient {
                parser.count_copied(parser.at - start)?;
                parser.at = start;
                (frame.and_then(Result::ok), parser.bounds()?)
            } else {
                (frame.transpose()?, None)
            };
            Ok(Window::Inline {
                partition,
                order,
                frame,
                bounds,
                base,
            })
        })
    }

    fn frame(&mut self, rows: bool) -> Result<Frame> {
        let has_end = self.eat("BETWEEN");
        let start = match self.eat_any(&["UNBOUNDED PRECEDING", "CURRENT ROW"]) {
            Some(bound) => (bound == "CURRENT ROW").then_some(0),
            None => {
                let (bound, ()) = (self.term()?, self.expect("PRECEDING")?);
                let length = bound
                    .constant(if rows {
                        &DataType::Int
                    } else {
                        &DataType::IntervalMillis
                    })
                    .filter(|length| *length >= 0);
                Some(
                    length
                        .ok_or("ROWS takes a number and RANGE an interval")
                        .at(bound.position)?,
                )
            }
        };
        if has_end && start.is_none() && self.eat("AND UNBOUNDED FOLLOWING") {
            return Ok(Frame::Whole);
        }
        if has_end && !self.eat("AND CURRENT ROW") {
            return fail(
                self.position(),
                "a frame must end at CURRENT ROW, or be unbounded on both sides",
            );
        }
        Ok(if rows {
            Frame::Rows(start)
        } else {
            Frame::Range(start)
        })
    }
}
