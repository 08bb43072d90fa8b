//! `MATCH_RECOGNIZE`.

use flow_plan::Quantifier;

use super::Parser;
use crate::ast::{AfterMatch, Name, Recognize, TableRef, Term};
use crate::{Result, fail};

const ONCE: Quantifier = Quantifier {
    min: 1,
    max: Some(1),
    is_greedy: false,
};

impl Parser {
    /// Wraps `input` if the clause comes next.
    pub(super) fn recognized(&mut self, input: TableRef) -> Result<TableRef> {
        // Nothing can refer to an alias of the input.
        let starts = ["MATCH_RECOGNIZE", "AS _ MATCH_RECOGNIZE"];
        if self.eat_any(&starts).is_none() && !(self.is_name() && self.eat("_ MATCH_RECOGNIZE")) {
            return Ok(input);
        }
        if !matches!(input, TableRef::Named(..) | TableRef::Query(_)) {
            return fail(
                self.position(),
                "MATCH_RECOGNIZE takes a table or a subquery",
            );
        }
        let clause = self.parenthesized(|parser| parser.recognize(input))?;
        Ok(TableRef::Recognize(Box::new(clause)))
    }

    fn recognize(&mut self, input: TableRef) -> Result<Recognize> {
        let position = self.position();
        let partition = self.clause("PARTITION BY", |parser| parser.list(Self::term))?;
        let order = self.order_by()?;
        let measures = self.clause("MEASURES", |parser| parser.list(Self::measure))?;
        self.refuse(&["ALL ROWS PER MATCH"])?;
        self.eat("ONE ROW PER MATCH");
        let after = self.clause("AFTER MATCH SKIP", Self::after_match)?;

        self.expect("PATTERN")?;
        let variables = self.parenthesized(Self::sequence)?;
        let within = self.clause("WITHIN", Self::term)?;
        self.refuse(&["SUBSET"])?;

        self.expect("DEFINE")?;
        let definitions = self.list(|parser| {
            Ok((
                parser.name()?,
                parser.expect("AS").and_then(|()| parser.term())?,
            ))
        })?;
        Ok(Recognize {
            input,
            partition: partition.unwrap_or_default(),
            order,
            measures: measures.unwrap_or_default(),
            // The standard's default is another one than Flink's.
            after: after.unwrap_or(AfterMatch::ToNextRow),
            variables,
            within,
            definitions,
            position,
        })
    }

    fn measure(&mut self) -> Result<(Name, Term)> {
        // With one row for each match, both mean the same.
        if self.class(1) == Some(super::cursor::Class::Word) && self.is("_ _ (") {
            self.eat_any(&["FINAL", "RUNNING"]);
        }
        let term = self.term()?;
        self.expect("AS")?;
        Ok((self.name()?, term))
    }

    fn after_match(&mut self) -> Result<AfterMatch> {
        let choices = ["PAST LAST ROW", "TO NEXT ROW", "TO FIRST", "TO LAST", "TO"];
        Ok(match self.expect_any(&choices)? {
            "PAST LAST ROW" => AfterMatch::PastLastRow,
            "TO NEXT ROW" => AfterMatch::ToNextRow,
            "TO FIRST" => AfterMatch::ToFirst(self.name()?),
            _ => AfterMatch::ToLast(self.name()?),
        })
    }

    fn sequence(&mut self) -> Result<Vec<(Name, Quantifier)>> {
        let mut variables = Vec::new();
        while variables.is_empty() || !self.is(")") {
            let position = self.position();
            if ["|", "PERMUTE (", "{ -", "^", "$"]
                .iter()
                .any(|start| self.is(start))
            {
                return fail(
                    position,
                    "a pattern cannot have alternatives, PERMUTE, exclusions or anchors",
                );
            }

            let mut group = match self.is("(") {
                true => self.nested(|parser| parser.parenthesized(Self::sequence))?,
                false => vec![(self.name()?, ONCE)],
            };
            match (self.quantifier()?, &mut group[..]) {
                (ONCE, _) => {}
                (quantifier, [(_, own)]) if *own == ONCE => *own = quantifier,
                _ => {
                    return fail(
                        position,
                        "a quantifier applies to one variable, not to a group",
                    );
                }
            }
            variables.extend(group);
        }
        Ok(variables)
    }

    fn quantifier(&mut self) -> Result<Quantifier> {
        let position = self.position();
        if self.is("{ -") {
            return Ok(ONCE);
        }
        let (min, max) = match self.eat_any(&["*", "+", "?", "{"]) {
            None => return Ok(ONCE),
            Some("*") => (0, None),
            Some("+") => (1, None),
            Some("?") => (0, Some(1)),
            Some(_) => {
                let min = if self.is(",") { 0 } else { self.integer()? };
                let max = match self.eat(",") {
                    true => (!self.is("}")).then(|| self.integer()).transpose()?,
                    false => Some(min),
                };
                self.expect("}").map(|()| (min, max))?
            }
        };

        let is_reluctant = self.eat("?");
        if max.is_some_and(|max| max < min.max(1)) {
            return fail(
                position,
                "the upper bound must be positive and not below the lower one",
            );
        } else if is_reluctant && (min, max) == (0, Some(1)) {
            return fail(position, "the reluctant quantifier ?? is not supported");
        }
        Ok(Quantifier {
            min,
            max,
            is_greedy: !is_reluctant && max != Some(min.max(1)),
        })
    }
}
