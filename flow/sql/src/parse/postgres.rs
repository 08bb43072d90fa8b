//! The literals, casts and frames of statements that may have been written as queries. The text of
//! a type or a literal is kept, so that the dialect of queries can read it.

use super::Parser;
use super::cursor::Class;
use crate::Result;
use crate::ast::{Bound, Bounds, OTHER_CAST, Term, TermKind, VERBATIM};

/// A character for private use, which stands for the `#` of an operator.
pub(super) const MASK: &str = "\u{e000}";
const ZONES: &[&str] = &["WITH TIME ZONE", "WITHOUT TIME ZONE"];
const TYPES_OF_LITERALS: &[&str] = &[
    "INTERVAL",
    "DATE",
    "TIME",
    "TIMESTAMP",
    "TIMESTAMPTZ",
    "JSON",
    "JSONB",
    "TEXT",
    "VARCHAR",
    "NUMERIC",
    "DECIMAL",
    "INT",
    "INTEGER",
    "BIGINT",
    "REAL",
    "FLOAT8",
    "BOOL",
    "BOOLEAN",
    "BYTEA",
];
const UNITS: &[&str] = &["YEAR", "MONTH", "DAY", "HOUR", "MINUTE", "SECOND", "TO"];

/// Keeps `#>` and `#>>` from starting a comment, where they stand between an operand and a path.
pub(super) fn mask_path_operators(script: &str) -> Option<String> {
    if !script.contains("#>") || script.contains(MASK) {
        return None;
    }
    let mut parts = script.split("#>");
    let mut masked = parts.next()?.to_owned();
    for part in parts {
        let path = part.trim_start_matches(['>', ' ']);
        let is_operator = ["'{", "ARRAY[", "array["]
            .iter()
            .any(|it| path.starts_with(it));
        masked.extend([if is_operator { MASK } else { "#" }, ">", part]);
    }
    Some(masked)
}

impl Parser {
    /// Reads a literal that starts with the name of its type.
    pub(super) fn typed_literal(&mut self) -> Option<Term> {
        let (start, position) = (self.at, self.position());
        let is_interval = self.eat_any(TYPES_OF_LITERALS)? == "INTERVAL";
        self.eat_any(ZONES);
        if self.take(Class::String).is_none() {
            self.at = start;
            return None;
        }
        while is_interval && self.eat_any(UNITS).is_some() {}

        let end = std::mem::replace(&mut self.at, start);
        let known = self.literal().ok().flatten();
        if known.is_none() {
            self.at = end;
        }
        let args = vec![self.symbol(&self.text_since(start))];
        Some(match known {
            Some(literal) => Term { args, ..literal },
            None => Term::call(VERBATIM, args, position),
        })
    }

    /// Reads the type to which `value` is cast.
    pub(super) fn cast_of(&mut self, value: Term, or_null: bool) -> Result<Term> {
        let (start, position) = (self.at, value.position);
        let known = self
            .data_type()
            .ok()
            .filter(|_| !self.is("[ ]") && !self.is("WITH TIME"));
        if known.is_none() {
            self.at = start;
            self.table_name()?;
            self.eat_any(&["VARYING", "PRECISION"]);
            if self.is("(") {
                self.group(Self::term)?;
            }
            self.eat_any(ZONES);
            while self.eat("[ ]") {}
        }
        let args = vec![value, self.symbol(&self.text_since(start))];
        match known {
            Some(to) => Ok(Term {
                kind: TermKind::Cast(Box::new(to), or_null),
                args,
                position,
            }),
            None if or_null => crate::fail(position, "TRY_CAST to this type is not supported"),
            None => Ok(Term::call(OTHER_CAST, args, position)),
        }
    }

    /// Reads what follows the `[` after an array.
    pub(super) fn subscript(&mut self, array: Term) -> Result<Term> {
        let position = array.position;
        let mut args = vec![array, self.term()?];
        let is_slice = self.is_lenient && self.eat(":");
        args.extend(is_slice.then(|| self.term()).transpose()?);
        self.expect("]")?;
        Ok(Term::call(
            if is_slice { "[:]" } else { "ITEM" },
            args,
            position,
        ))
    }

    /// Reads the frame of a window, if one comes next.
    pub(super) fn bounds(&mut self) -> Result<Option<Box<Bounds>>> {
        let Some(unit) = self.eat_any(&["ROWS", "RANGE", "GROUPS"]) else {
            return Ok(None);
        };
        let has_end = self.eat("BETWEEN");
        let mut ends = [self.bound("UNBOUNDED PRECEDING")?, Bound::Current];
        if has_end {
            self.expect("AND")?;
            ends[1] = self.bound("UNBOUNDED FOLLOWING")?;
        }
        self.refuse(&["EXCLUDE"])?;
        Ok(Some(Box::new(Bounds { unit, ends })))
    }

    fn bound(&mut self, unbounded: &str) -> Result<Bound> {
        Ok(if self.eat(unbounded) {
            Bound::Unbounded
        } else if self.eat("CURRENT ROW") {
            Bound::Current
        } else {
            self.refuse(&["-", "NULL"])?;
            Bound::Distance(
                self.term()?,
                self.expect_any(&["PRECEDING", "FOLLOWING"])? == "FOLLOWING",
            )
        })
    }
}
