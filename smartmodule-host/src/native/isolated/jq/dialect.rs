//! Gives the step `jq` the results of the program jq, where the library has other ones.
//!
//! The library cannot slice a missing member or change what is below it, deletes several elements
//! one after the other, divides by zero, and keeps a whole quotient apart from the integer.

use std::collections::BTreeMap;

use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Def, Term};
use jaq_core::load::{self, Parser};
use jaq_core::native::{self, Fun, bome, unary, v};
use jaq_core::ops::Math;
use jaq_core::path::{Opt, Part, Path};
use jaq_core::{Error, ValT};
use jaq_json::{Num, Val};

use super::Metered;

/// The definition that runs the user's filter.
pub(super) const MAIN: &str = "_jq_main";

/// A double holds every integer below this.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// The definitions that follow the library's. The last one is [`MAIN`].
pub(super) fn definitions(mut filter: Term<&str>) -> Vec<Def<&str>> {
    let definitions = load::parse(include_str!("dialect.jq"), |parser: &mut Parser<'_, '_>| {
        parser.defs()
    });
    let mut definitions = definitions.expect("the tests parse the file");
    replace_operators(&mut filter);
    definitions.push(Def {
        name: MAIN,
        args: Vec::new(),
        body: filter,
    });
    definitions
}

/// The functions that the definitions call.
pub(super) fn functions() -> [Fun<Metered>; 3] {
    [
        native::run::<Metered>(("_jq_reaches", v(1), |input| {
            unary(input, |value, paths| {
                let mut paths = list(&paths)?.iter().flat_map(list);
                Ok(paths.all(|path| reaches(&value, path)).into())
            })
        })),
        native::run::<Metered>(("_jq_whole", v(0), |(_, value)| {
            bome(Ok(whole(&value).unwrap_or(value)))
        })),
        native::run::<Metered>(("_jq_delete", v(1), |input| {
            unary(input, |value, paths| {
                let paths = Result::<Vec<_>, _>::from_iter(list(&paths)?.iter().map(list))?;
                delete(&value, &paths).map(Option::unwrap_or_default)
            })
        })),
    ]
}

/// The integer that a computed number equals. The numbers of a record keep their digits.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the number is whole and small"
)]
pub(super) fn whole(value: &Val) -> Option<Val> {
    match value {
        Val::Num(Num::Float(float)) if float.fract() == 0.0 && float.abs() < EXACT_MAX => {
            Some(Val::Num(Num::from_integral(*float as i64)))
        }
        _ => None,
    }
}

fn definition_of(operator: &BinaryOp<&str>) -> Option<&'static str> {
    Some(match operator {
        BinaryOp::Math(Math::Add) => "_jq_add",
        BinaryOp::Math(Math::Sub) => "_jq_subtract",
        BinaryOp::Math(Math::Mul) => "_jq_multiply",
        BinaryOp::Math(Math::Div) => "_jq_divide",
        BinaryOp::Math(Math::Rem) => "_jq_remainder",
        BinaryOp::Assign => "_jq_assign",
        BinaryOp::Update => "_jq_update",
        BinaryOp::UpdateAlt => "_jq_default_to",
        BinaryOp::UpdateMath(Math::Add) => "_jq_add_to",
        BinaryOp::UpdateMath(Math::Sub) => "_jq_subtract_from",
        BinaryOp::UpdateMath(Math::Mul) => "_jq_multiply_by",
        BinaryOp::UpdateMath(Math::Div) => "_jq_divide_by",
        BinaryOp::UpdateMath(Math::Rem) => "_jq_remainder_by",
        BinaryOp::Pipe(_)
        | BinaryOp::Comma
        | BinaryOp::Alt
        | BinaryOp::Or
        | BinaryOp::And
        | BinaryOp::Cmp(_) => return None,
    })
}

fn replace_operators(term: &mut Term<&str>) {
    children(term).into_iter().for_each(replace_operators);
    if let Term::BinOp(left, operator, right) = term
        && let Some(name) = definition_of(operator)
    {
        if !matches!(operator, BinaryOp::Math(_)) && filters_member(left) {
            **left = Term::Call("_jq_resolve", vec![std::mem::take(&mut **left)]);
        }
        let operands = [left, right].map(|operand| std::mem::take(&mut **operand));
        *term = Term::Call(name, operands.into());
    } else if let Term::Path(start, path) = term {
        replace_slices(start, path);
    }
}

/// Whether a place is like `(.a | strings)`, whose update by the library adds a missing `a` as null.
fn filters_member(place: &Term<&str>) -> bool {
    fn is_member(term: &Term<&str>) -> bool {
        match term {
            Term::Path(_, path) => matches!(path.0.last(), Some((Part::Index(_), _))),
            Term::BinOp(left, _, right) => is_member(left) || is_member(right),
            _ => false,
        }
    }
    match place {
        Term::BinOp(left, BinaryOp::Pipe(_), _) if is_member(left) => true,
        Term::BinOp(left, _, right) => filters_member(left) || filters_member(right),
        Term::Path(start, _) => filters_member(start),
        _ => false,
    }
}

/// Turns `.a[1:].b` into `_jq_slice(.a; 1; null).b`.
fn replace_slices<'s>(start: &mut Term<&'s str>, path: &mut Path<Term<&'s str>>) {
    for (part, optional) in std::mem::take(&mut path.0) {
        match part {
            Part::Range(from, to) if from.is_some() || to.is_some() => {
                let before = Path(std::mem::take(&mut path.0));
                let value = Term::Path(Box::new(std::mem::take(start)), before);
                let [from, to] = [from, to].map(|it| it.unwrap_or(Term::Call("null", Vec::new())));
                let name = match optional {
                    Opt::Essential => "_jq_slice",
                    Opt::Optional => "_jq_try_slice",
                };
                *start = Term::Call(name, vec![value, from, to]);
            }
            _ => path.0.push((part, optional)),
        }
    }
}

pub(super) fn children<'t, 's>(term: &'t mut Term<&'s str>) -> Vec<&'t mut Term<&'s str>> {
    let mut all = Vec::new();
    match term {
        Term::Id | Term::Recurse | Term::Num(_) | Term::Break(_) | Term::Var(_) => {}
        Term::Str(_, parts) => all.extend(parts.iter_mut().filter_map(|part| match part {
            StrPart::Term(term) => Some(term),
            StrPart::Str(_) | StrPart::Char(_) => None,
        })),
        Term::Arr(elements) => all.extend(elements.as_deref_mut()),
        Term::Obj(members) => {
            for (key, value) in members {
                all.extend([key].into_iter().chain(value));
            }
        }
        Term::Neg(inner) | Term::Label(_, inner) => all.push(&mut **inner),
        Term::BinOp(left, _, right) => all.extend([&mut **left, &mut **right]),
        Term::Fold(_, source, _, steps) => all.extend([&mut **source].into_iter().chain(steps)),
        Term::TryCatch(body, handler) => {
            all.extend([&mut **body].into_iter().chain(handler.as_deref_mut()));
        }
        Term::IfThenElse(branches, otherwise) => {
            all.extend(branches.iter_mut().flat_map(|(when, then)| [when, then]));
            all.extend(otherwise.as_deref_mut());
        }
        Term::Def(definitions, body) => {
            all.extend(definitions.iter_mut().map(|it| &mut it.body));
            all.push(&mut **body);
        }
        Term::Call(_, arguments) => all.extend(arguments),
        Term::Path(start, path) => {
            all.push(&mut **start);
            for (part, _) in &mut path.0 {
                match part {
                    Part::Index(index) => all.push(index),
                    Part::Range(from, to) => all.extend(from.iter_mut().chain(to)),
                }
            }
        }
    }
    all
}

fn list(value: &Val) -> Result<&[Val], Error<Val>> {
    match value {
        Val::Arr(elements) => Ok(elements),
        _ => Err(Error::typ(value.clone(), "array")),
    }
}

/// Whether nothing on a path is missing, except a member at its end.
fn reaches(value: &Val, path: &[Val]) -> bool {
    match (value, path) {
        (_, []) | (Val::Obj(_), [_]) => true,
        (Val::Obj(members), [name, rest @ ..]) => {
            members.get(name).is_some_and(|it| reaches(it, rest))
        }
        (Val::Arr(elements), [Val::Num(index), rest @ ..]) => {
            let at = index.as_isize().and_then(|it| usize::try_from(it).ok());
            (at.and_then(|at| elements.get(at))).is_some_and(|it| reaches(it, rest))
        }
        _ => false,
    }
}

/// Removes all paths at once, and keeps the order of the rest. Returns `None` if nothing remains.
fn delete(value: &Val, paths: &[&[Val]]) -> Result<Option<Val>, Error<Val>> {
    if paths.iter().any(|path| path.is_empty()) {
        return Ok(None);
    } else if paths.is_empty() {
        return Ok(Some(value.clone()));
    }
    let mut below = BTreeMap::<usize, Vec<&[Val]>>::new();
    for path in paths {
        for position in positions(value, path)? {
            below.entry(position).or_default().push(&path[1..]);
        }
    }
    let rest = |at: usize, member| delete(member, below.get(&at).map_or(&[], Vec::as_slice));
    Ok(Some(match value {
        Val::Arr(elements) => {
            let kept = elements.iter().enumerate();
            let kept = kept.filter_map(|(at, element)| rest(at, element).transpose());
            kept.collect::<Result<_, _>>()?
        }
        Val::Obj(members) => {
            let mut kept = jaq_json::Map::default();
            for (at, (name, member)) in members.iter().enumerate() {
                kept.extend(rest(at, member)?.map(|member| (name.clone(), member)));
            }
            Val::obj(kept)
        }
        _ => Val::Null,
    }))
}

/// The members or elements that the first part of a path selects.
fn positions(value: &Val, path: &[Val]) -> Result<Vec<usize>, Error<Val>> {
    let position = |index: &Val| match index {
        Val::Num(number) => number.as_isize(),
        _ => None,
    };
    Ok(match (value, path) {
        (Val::Null, _) => Vec::new(),
        (Val::Obj(members), [name, ..]) => Vec::from_iter(members.get_index_of(name)),
        (Val::Arr(elements), [index @ Val::Num(_), ..]) => {
            let index = position(index).ok_or_else(|| Error::typ(index.clone(), "integer"))?;
            let start = if index < 0 { elements.len() } else { 0 };
            Vec::from_iter(start.checked_add_signed(index))
        }
        (Val::Arr(elements), [slice @ Val::Obj(_)]) => {
            let selected = Val::from_iter((0..elements.len()).map(Val::from)).index(slice)?;
            let selected = list(&selected)?.iter().filter_map(position);
            selected.map(isize::unsigned_abs).collect()
        }
        _ => return Err(Error::index(value.clone(), path[0].clone())),
    })
}
