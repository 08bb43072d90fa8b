//! Operators and their precedence.

use super::Parser;
use crate::Result;
use crate::ast::{ANY, Term, TermKind};

const NOT: u8 = 3;
const IS: u8 = 4;
/// Operands that bind tighter than this contain no comparison and no `IN`.
pub(super) const PREDICATE: u8 = 6;
const SIGN: u8 = 12;

const OPERATORS: &[(u8, &[&str])] = &[
    (1, &["OR"]),
    (2, &["AND"]),
    (IS, &["IS NOT", "IS"]),
    (5, &["=", "<>", "<=", ">=", "<", ">"]),
    (
        PREDICATE,
        &[
            "BETWEEN",
            "IN",
            "LIKE",
            "SIMILAR TO",
            "OVERLAPS",
            "NOT BETWEEN",
            "NOT IN",
            "NOT LIKE",
            "NOT SIMILAR TO",
        ],
    ),
    (8, &["+", "-"]),
    (9, &["*", "/", "%", "||"]),
    (13, &[".", "["]),
];

/// What queries have beside those, or at another level. `>>` is two tokens.
#[rustfmt::skip]
const LENIENT_OPERATORS: &[(u8, &[&str])] = &[
    (IS, &["ISNULL", "NOTNULL"]),
    (PREDICATE, &["ILIKE", "NOT ILIKE"]),
    (7, &["||", "->", "->>", "# > >", "# >", "@>", "<@", "?", "&&", "&", "|", "<<", "> >"]),
    (7, &["~", "~*", "!~", "!~*", "~~", "~~*", "!~~", "!~~*"]),
    (10, &["^"]),
    (11, &["AT TIME ZONE", "COLLATE"]),
    (13, &["::"]),
];

const NILADIC: &[&str] = &[
    "CURRENT_TIMESTAMP",
    "CURRENT_DATE",
    "CURRENT_TIME",
    "LOCALTIMESTAMP",
    "LOCALTIME",
    "PI",
];

impl Parser {
    pub(super) fn term(&mut self) -> Result<Term> {
        self.operand(0)
    }

    /// An expression whose operators bind tighter than `above`.
    pub(super) fn operand(&mut self, above: u8) -> Result<Term> {
        self.nested(|parser| {
            let start = parser.length();
            let mut left = parser.primary()?;
            loop {
                let further = if parser.is_lenient {
                    LENIENT_OPERATORS
                } else {
                    &[]
                };
                let mut levels = further.iter().chain(OPERATORS);
                let next = levels.find_map(|(level, words)| {
                    Some((*level, *words.iter().find(|it| parser.is(it))?))
                });
                let Some((level, operator)) = next.filter(|it| it.0 > above && parser.eat(it.1))
                else {
                    return Ok(left);
                };
                if level < NOT && left.function() == operator {
                    left.args.push(parser.operand(level)?);
                } else {
                    parser.deepen()?;
                    let copies = if parser.is("SYMMETRIC") { 3 } else { 1 };
                    left = parser.infix(left, operator, level)?;
                    if operator.ends_with("BETWEEN") {
                        parser.count_copied(copies * parser.length().saturating_sub(start))?;
                    }
                }
            }
        })
    }

    fn infix(&mut self, left: Term, operator: &str, level: u8) -> Result<Term> {
        let position = left.position;
        let call = |name: &str, args| Term::call(name, args, position);
        let positive = operator.trim_start_matches("NOT ").trim_end_matches(" NOT");
        let term = match positive {
            "." => Term {
                kind: if self.eat("*") {
                    TermKind::Star
                } else {
                    TermKind::Member(self.name()?.text)
                },
                args: vec![left],
                position,
            },
            "::" => self.cast_of(left, false)?,
            "COLLATE" => match self.table_name()? {
                name if ["C", "default"].contains(&&*name.text) => left,
                name => return crate::fail(name.position, "only the collation \"C\" is supported"),
            },
            "AT TIME ZONE" => call("TIMEZONE", vec![self.operand(level)?, left]),
            "ILIKE" => {
                let operands = [left, self.operand(level)?];
                match self.clause("ESCAPE", |parser| parser.operand(level))? {
                    Some(escape) => call("ILIKE", operands.into_iter().chain([escape]).collect()),
                    None => call("LIKE", operands.map(|it| call("LOWER", vec![it])).into()),
                }
            }
            "ISNULL" => call("IS NULL", vec![left]),
            "NOTNULL" => call("NOT", vec![call("IS NULL", vec![left])]),
            "[" => self.subscript(left)?,
            "IS" => match self.expect_any(&[
                "NULL",
                "UNKNOWN",
                "TRUE",
                "FALSE",
                "DISTINCT FROM",
                "JSON",
            ])? {
                "DISTINCT FROM" => call("IS DISTINCT FROM", vec![left, self.operand(PREDICATE)?]),
                "JSON" => call(
                    "IS JSON",
                    vec![left, self.mode(&["VALUE", "OBJECT", "ARRAY", "SCALAR"])],
                ),
                "UNKNOWN" => call("IS NULL", vec![left]),
                word => call(&format!("IS {word}"), vec![left]),
            },
            "BETWEEN" => {
                let symmetric = self.eat_any(&["SYMMETRIC", "ASYMMETRIC"]) == Some("SYMMETRIC");
                let (low, (), high) = (
                    self.operand(level)?,
                    self.expect("AND")?,
                    self.operand(level)?,
                );
                let within = |low: &Term, high: &Term| {
                    call(
                        "AND",
                        vec![
                            call(">=", vec![left.clone(), low.clone()]),
                            call("<=", vec![left.clone(), high.clone()]),
                        ],
                    )
                };
                if symmetric {
                    call("OR", vec![within(&low, &high), within(&high, &low)])
                } else {
                    within(&low, &high)
                }
            }
            "IN" if self.is_subquery() => Term {
                kind: TermKind::Query(self.subquery()?),
                args: vec![left],
                position,
            },
            "=" | "<>" | "<=" | ">=" | "<" | ">" if self.is_quantifier() => {
                self.quantified(left, operator)?
            }
            "IN" => call("IN", [vec![left], self.group(Self::term)?].concat()),
            "LIKE" | "SIMILAR TO" => {
                let mut args = vec![left, self.operand(level)?];
                args.extend(self.clause("ESCAPE", |parser| parser.operand(level))?);
                call(positive.trim_end_matches(" TO"), args)
            }
            _ => call(&operator.replace(' ', ""), vec![left, self.operand(level)?]),
        };
        Ok(if positive == operator {
            term
        } else {
            call("NOT", vec![term])
        })
    }

    fn is_quantifier(&self) -> bool {
        ["ALL (", "ANY (", "SOME ("]
            .iter()
            .any(|start| self.is(start))
    }

    /// `ANY` is `IN` with another operator, and `ALL` says that no row satisfies the opposite one.
    fn quantified(&mut self, left: Term, operator: &str) -> Result<Term> {
        const OPPOSITES: [[&str; 2]; 3] = [["=", "<>"], ["<", ">="], [">", "<="]];
        let (position, is_all) = (
            left.position,
            self.expect_any(&["ALL", "ANY", "SOME"])? == "ALL",
        );
        if self.is_lenient && !self.is_subquery() {
            let name = format!("{operator} {}", if is_all { "ALL" } else { "ANY" });
            return Ok(Term::call(
                &name,
                vec![left, self.parenthesized(Self::term)?],
                position,
            ));
        }
        let pair = OPPOSITES.iter().find(|pair| pair.contains(&operator));
        let pair = pair.expect("the operator is a comparison");
        let operator = pair[usize::from((pair[1] == operator) != is_all)];

        let any = Term {
            kind: TermKind::Query(self.subquery()?),
            args: vec![Term::call(
                &format!("{ANY}{operator}"),
                vec![left],
                position,
            )],
            position,
        };
        Ok(if is_all {
            Term::call("NOT", vec![any], position)
        } else {
            any
        })
    }

    fn primary(&mut self) -> Result<Term> {
        let position = self.position();
        let (call, leaf) = (
            |name, args| Term::call(name, args, position),
            |kind| Term {
                kind,
                args: Vec::new(),
                position,
            },
        );
        if self.is("EXISTS (") && self.eat("EXISTS") {
            return Ok(leaf(TermKind::Exists(self.subquery()?)));
        }
        if self.is_lenient
            && let Some(literal) = self.typed_literal()
        {
            return Ok(literal);
        } else if let Some(literal) = self.literal()? {
            return Ok(literal);
        }
        Ok(
            match self.eat_any(&["NOT", "-", "+", "*", "CASE", "ARRAY [", "MAP ["]) {
                Some("NOT") => call("NOT", vec![self.operand(NOT)?]),
                Some("-") => call("NEGATE", vec![self.operand(SIGN)?]),
                Some("+") => self.operand(SIGN)?,
                Some("*") => leaf(TermKind::Star),
                Some("CASE") => call("CASE", self.branches()?),
                Some("ARRAY [") if self.is_lenient && self.eat("]") => call("ARRAY", Vec::new()),
                Some(constructor) => call(
                    constructor.trim_end_matches(" ["),
                    self.list(Self::term)
                        .and_then(|items| self.expect("]").map(|()| items))?,
                ),
                None if self.eat("GROUPING SETS") => call("GROUPING SETS", self.group(Self::term)?),
                None if self.eat("( )") => call("ROW", Vec::new()),
                None if self.is_subquery() => leaf(TermKind::Query(self.subquery()?)),
                None if self.is("(") => <[Term; 1]>::try_from(self.group(Self::term)?)
                    .map_or_else(|items| call("ROW", items), |[only]| only),
                None if self.is_call() => self.function()?,
                None if !self.is_name() => return self.expected("an expression"),
                None if self.is_lenient && self.is("PI .") => {
                    leaf(TermKind::Name(self.name()?.text))
                }
                None => match self.eat_any(NILADIC) {
                    Some(name) => call(name, Vec::new()),
                    None => leaf(TermKind::Name(self.name()?.text)),
                },
            },
        )
    }

    fn branches(&mut self) -> Result<Vec<Term>> {
        let start = self.length();
        let subject = (!self.is("WHEN")).then(|| self.term()).transpose()?;
        let (length, mut args) = (self.length().saturating_sub(start), Vec::new());
        while self.eat("WHEN") {
            if !args.is_empty() {
                self.count_copied(length)?;
            }
            let candidate = self.position();
            args.push(match &subject {
                None => self.term()?,
                Some(subject) => Term::call(
                    "IN",
                    [vec![subject.clone()], self.list(Self::term)?].concat(),
                    // The planner tells this from a written `IN` of rows by its position.
                    if subject.function() == "ROW" {
                        candidate
                    } else {
                        subject.position
                    },
                ),
            });
            self.expect("THEN")?;
            args.push(self.term()?);
        }
        args.push(
            self.clause("ELSE", Self::term)?
                .unwrap_or_else(|| self.null()),
        );
        self.expect("END").map(|()| args)
    }
}
