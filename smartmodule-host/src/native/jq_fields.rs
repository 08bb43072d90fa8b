//! Follows a record through the syntax tree of a `jq` filter, and so finds the fields that the filter
//! reads and hides.
//!
//! Each term maps the shapes that its input may have to those of its output. In
//! `.items |= map(del(.card))`, `map` gets the place `.items` and `del` gets `.items[]`, so the filter
//! hides `.items[].card`. A function that is not known here gives a place that is *untraced*.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "each function takes a few kinds of terms and shapes"
)]

use std::rc::Rc;

use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Def, Pattern};
use jaq_core::ops::{Cmp, Math};
use jaq_core::path::{Opt, Part};

use super::path::Field;
use super::program::{Access, Naming, Program, Use, words};
use crate::schemas::{Path, Segment};

type Term<'t> = jaq_core::load::parse::Term<&'t str>;

/// The words and signs of a filter, and the depth of its calls. The parser may recurse for each.
const TOKENS_MAX: usize = 2_000;
const STACK_BYTES: usize = TOKENS_MAX * (32 << 10);

/// The terms and shapes of one analysis. Definitions can multiply them.
const STEPS_MAX: usize = 100_000;

/// How far below `..` or `walk` a field is looked for.
const DEPTH_MAX: usize = 4;

/// The functions whose result is their input, a part of its elements, or those in another order.
const KEEPING: &str = "values nulls objects arrays iterables scalars strings numbers booleans debug \
                       stderr sort reverse unique";

/// Analyses a filter. One with a syntax error has no fields, and is refused when it is compiled.
pub(super) fn of_jq(filter: &str) -> Program {
    let is_word = |it: char| it.is_alphanumeric() || it == '_';
    let words = filter.split(|it| !is_word(it)).filter(|it| !it.is_empty());
    let signs = filter.matches(|it: char| !is_word(it) && !it.is_whitespace());
    let analyse = || {
        let Some(term) = jaq_core::load::parse(filter, |parser| parser.term()) else {
            return Some(Program::default());
        };
        let mut tracer = Tracer::default();
        tracer.run(&term, &[Shape::Place(Place::default())], &None);
        let is_complete = keeps_record(&term) && !tracer.hides_unknown;
        (tracer.steps <= STEPS_MAX).then(|| Program::new(tracer.accesses, is_complete))?
    };
    let analysed = (words.count() + signs.count() <= TOKENS_MAX).then(|| {
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
            thread.spawn_scoped(scope, analyse).ok()?.join().ok()?
        })
    });
    analysed.flatten().unwrap_or_else(|| Program {
        is_too_long: true,
        ..Program::default()
    })
}

/// Whether the result is the record, with changes only at the targets of `del` and of assignments.
fn keeps_record(term: &Term<'_>) -> bool {
    use BinaryOp::{Assign, Pipe, Update, UpdateAlt, UpdateMath};
    match term {
        Term::BinOp(left, Pipe(None), right) => keeps_record(left) && keeps_record(right),
        Term::Id
        | Term::Call("select" | "del", _)
        | Term::BinOp(_, Assign | Update | UpdateAlt | UpdateMath(_), _) => true,
        _ => false,
    }
}

/// A part of the record.
#[derive(Clone, Debug, Default, PartialEq)]
struct Place {
    path: Path,
    /// The position in the path at which any number of levels may come between.
    gap: Option<usize>,
    /// The path starts at a value whose origin is not known.
    is_untraced: bool,
    /// A `?` follows its last name.
    is_optional: bool,
    /// The names of its members are compared in another case, or as a part of a longer text.
    has_altered_keys: bool,
}

impl Place {
    fn untraced() -> Self {
        Self {
            is_untraced: true,
            ..Self::default().or_below()
        }
    }

    fn or_below(&self) -> Self {
        Self {
            gap: self.gap.or(Some(self.path.len())),
            ..self.clone()
        }
    }

    fn child(&self, segment: Segment) -> Self {
        let mut child = self.clone();
        child.is_optional &= segment.name().is_none();
        child.has_altered_keys = false;
        child.path.push(segment);
        child
    }

    fn field(&self) -> Field {
        let (before, after) = self.path.split_at(self.gap.unwrap_or(0));
        let depths = 0..=self.gap.map_or(0, |_| DEPTH_MAX);
        let reading = |depth| [before, &vec![Segment::Any; depth], after].concat();
        let text = self.path.iter().map(|segment| match segment {
            Segment::Name(name) => format!(".{name}"),
            Segment::Index(index) => format!("[{index}]"),
            Segment::Any | Segment::Retired(_) => "[]".to_owned(),
        });
        Field {
            text: text.collect(),
            readings: depths.map(reading).collect(),
            is_optional: self.is_optional,
        }
    }
}

/// What a value may be. One that the filter has made of nothing that matters here has no shape.
#[derive(Clone, Debug)]
enum Shape {
    Place(Place),
    /// The name of any member of this object.
    Key(Place),
    /// What `to_entries` makes of any member of this object.
    Entry(Place),
    /// A string or an index that is written in the filter.
    Literal(Segment),
    /// The shapes of its elements, in the order in which they are written.
    Array(Rc<[Shape]>),
    Object(Rc<[(String, Shapes)]>),
}

type Shapes = Vec<Shape>;

impl Shape {
    fn weight(&self) -> usize {
        let of_segment = |it: &Segment| 1 + it.name().map_or(0, str::len) / 32;
        1 + match self {
            Self::Place(place) | Self::Key(place) | Self::Entry(place) => {
                place.path.iter().map(of_segment).sum()
            }
            Self::Literal(segment) => of_segment(segment),
            Self::Array(_) | Self::Object(_) => 0,
        }
    }

    fn child(&self, segment: &Segment) -> Shapes {
        match (self, segment.name()) {
            (Self::Place(place), _) => vec![Self::Place(place.child(segment.clone()))],
            (Self::Entry(place), Some("key")) => vec![Self::Key(place.clone())],
            (Self::Entry(place), Some("value")) => vec![Self::Place(place.child(Segment::Any))],
            (Self::Array(elements), None) => elements.to_vec(),
            (Self::Object(members), None) => {
                members.iter().flat_map(|(_, it)| it.clone()).collect()
            }
            (Self::Object(members), Some(name)) => {
                let member = members.iter().rfind(|(known, _)| known == name);
                let other = || vec![Self::Place(Place::untraced().child(segment.clone()))];
                member.map_or_else(other, |(_, shapes)| shapes.clone())
            }
            _ => Vec::new(),
        }
    }
}

fn places(shapes: &[Shape]) -> impl Iterator<Item = &Place> {
    shapes.iter().filter_map(|shape| match shape {
        Shape::Place(place) => Some(place),
        _ => None,
    })
}

fn keyed(shapes: &[Shape]) -> impl Iterator<Item = &Place> {
    shapes.iter().filter_map(|shape| match shape {
        Shape::Key(place) => Some(place),
        _ => None,
    })
}

/// The names of the members of the objects that are written in the filter.
fn member_names(shapes: &[Shape]) -> Shapes {
    let members = shapes.iter().flat_map(|shape| match shape {
        Shape::Object(members) => &members[..],
        _ => &[],
    });
    let names = members.map(|(name, _)| Shape::Literal(Segment::Name(name.clone())));
    names.take(STEPS_MAX + 1).collect()
}

/// Blanks the escapes, classes and optional characters of a pattern: `\bemails?` needs only `email`.
fn required_text(pattern: &str) -> String {
    let (mut text, mut characters) = (String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        let _left_out = match character {
            '\\' => characters.next(),
            '[' => characters.find(|it| *it == ']'),
            '?' | '*' | '{' => text.pop(),
            _ => {
                text.push(character);
                continue;
            }
        };
        text.push(' ');
    }
    text
}

fn array(elements: Shapes) -> Shapes {
    vec![Shape::Array(elements.into())]
}

/// The variables, arguments and definitions that a term sees, the innermost first.
type Scope<'t> = Option<Rc<Binding<'t>>>;

struct Binding<'t> {
    name: &'t str,
    meaning: Meaning<'t>,
    outer: Scope<'t>,
}

enum Meaning<'t> {
    Variable(Shapes),
    Argument(&'t Term<'t>, Scope<'t>),
    /// Its body does not see it, so a recursive call is that of an unknown function.
    Definition(&'t Def<&'t str, Term<'t>>),
}

fn with<'t>(outer: Scope<'t>, name: &'t str, meaning: Meaning<'t>) -> Rc<Binding<'t>> {
    Rc::new(Binding {
        name,
        meaning,
        outer,
    })
}

#[derive(Default)]
struct Tracer {
    accesses: Vec<Access>,
    /// The paths that the filter has set so far, each with whether the value has no part of the record.
    written: Vec<(Path, bool)>,
    /// Whether it changes something for which no exact path can be given.
    hides_unknown: bool,
    steps: usize,
    depth: usize,
}

impl Tracer {
    /// Counts work, and drops the shapes once there has been too much.
    fn spend(&mut self, shapes: Shapes) -> Shapes {
        self.steps += 1 + shapes.iter().map(Shape::weight).sum::<usize>();
        if self.steps > STEPS_MAX {
            return Vec::new();
        }
        shapes
    }

    fn note(&mut self, place: &Place, how: Use) {
        self.note_as(place, how, Naming::Whole);
    }

    /// Notes the words of a pattern with which the names of an object's members are tested.
    fn note_words(&mut self, object: &Place, pattern: &str, ignores_case: bool) {
        let naming = if ignores_case || object.has_altered_keys {
            Naming::PartInAnyCase
        } else {
            Naming::Part
        };
        for word in words(pattern) {
            let mut place = object.child(Segment::Name(word.to_owned()));
            place.is_optional = true;
            self.note_as(&place, Use::Hides, naming);
        }
    }

    fn note_as(&mut self, place: &Place, how: Use, naming: Naming) {
        let is_change = how != Use::Reads;
        self.hides_unknown |= is_change && (place.gap.is_some() || place.path.is_empty());
        self.steps += 1 + self.written.len() / 16 + place.path.len();
        if place.path.is_empty() || self.steps > STEPS_MAX {
            return;
        }
        let own = self.written.iter().find(|(path, is_made)| {
            place.path.starts_with(path) && (*is_made || !is_change || *path == place.path)
        });
        self.accesses.push(Access {
            field: place.field(),
            how,
            naming,
            is_untraced: place.is_untraced,
            within_own: own.map(|(path, _)| path.clone()),
        });
    }

    fn write(&mut self, place: &Place, value: &[Shape]) {
        if place.gap.is_none() && !place.path.is_empty() {
            let is_made = value.iter().all(|it| matches!(it, Shape::Literal(_)));
            self.written.push((place.path.clone(), is_made));
        }
    }

    fn children(&mut self, shapes: &[Shape], segment: &Segment) -> Shapes {
        let children = shapes.iter().flat_map(|it| match self.steps {
            ..=STEPS_MAX => self.spend(it.child(segment)),
            _ => Vec::new(),
        });
        children.collect()
    }

    /// The members with these keys. A computed key stands for any member.
    fn members(&mut self, shapes: &[Shape], keys: &[Shape]) -> Shapes {
        let mut found = Vec::new();
        for key in keys {
            found.extend(match key {
                Shape::Literal(segment) => self.children(shapes, segment),
                _ => self.children(shapes, &Segment::Any),
            });
        }
        if keys.is_empty() {
            return self.children(shapes, &Segment::Any);
        }
        found
    }

    fn read(&mut self, shapes: Shapes) -> Shapes {
        places(&shapes).for_each(|place| self.note(place, Use::Reads));
        shapes
    }

    /// The values that a term selects for a change. The way to them does not count as a read.
    fn targets<'t>(&mut self, term: &'t Term<'t>, input: &[Shape], scope: &Scope<'t>) -> Shapes {
        let before = self.accesses.len();
        let targets = self.run(term, input, scope);
        let mut reads = self.accesses.split_off(before);
        self.steps += reads.len() * targets.len() / 16;
        reads.retain(|it| {
            let leads_to = |place: &Place| place.path.starts_with(&it.field.readings[0]);
            it.how != Use::Reads || !places(&targets).any(leads_to)
        });
        self.accesses.extend(reads);
        targets
    }

    /// A key that is compared with a string names a field, as in `select(.key != "card")`.
    fn compare(&mut self, left: &[Shape], right: &[Shape]) {
        let flat = |shapes: &[Shape]| -> Shapes {
            let elements = shapes.iter().flat_map(|shape| match shape {
                Shape::Array(elements) => &elements[..],
                other => std::slice::from_ref(other),
            });
            elements.take(STEPS_MAX + 1).cloned().collect()
        };
        let (left, right) = (self.spend(flat(left)), self.spend(flat(right)));
        self.steps += left.len() * right.len();
        if self.steps > STEPS_MAX {
            return;
        }
        for pair in left.iter().flat_map(|a| right.iter().map(move |b| (a, b))) {
            if let (Shape::Key(place), Shape::Literal(name))
            | (Shape::Literal(name), Shape::Key(place)) = pair
            {
                match name.name().filter(|_| place.has_altered_keys) {
                    Some(text) => self.note_words(place, text, true),
                    None => self.note(&place.child(name.clone()), Use::Hides),
                }
            }
        }
    }

    /// An object that is added to a place replaces its members, as in `. + {card: ""}`.
    fn merge(&mut self, place: &Place, added: &[Shape], is_deep: bool) {
        for shape in added {
            let Shape::Object(members) = shape else {
                continue;
            };
            for (name, value) in members.iter() {
                let member = place.child(Segment::Name(name.clone()));
                self.steps += 1 + member.path.len();
                if self.steps > STEPS_MAX || member.path.len() > TOKENS_MAX {
                    self.steps += STEPS_MAX;
                    return;
                }
                if is_deep && matches!(value[..], [Shape::Object(_)]) {
                    self.merge(&member, value, is_deep);
                } else {
                    self.note(&member, Use::Assigns);
                    self.write(&member, value);
                }
            }
        }
    }

    fn bind<'t>(
        &mut self,
        pattern: &'t Pattern<&'t str>,
        value: &[Shape],
        mut scope: Scope<'t>,
    ) -> Scope<'t> {
        match pattern {
            Pattern::Var(name) => {
                let value = self.spend(value.to_vec());
                return Some(with(scope, name, Meaning::Variable(value)));
            }
            Pattern::Arr(patterns) => {
                let elements = self.children(value, &Segment::Any);
                for pattern in patterns {
                    scope = self.bind(pattern, &elements, scope);
                }
            }
            Pattern::Obj(patterns) => {
                for (key, pattern) in patterns {
                    let keys = self.run(key, value, &scope);
                    let members = self.members(value, &keys);
                    let members = self.read(members);
                    scope = self.bind(pattern, &members, scope);
                }
            }
        }
        scope
    }

    fn run<'t>(&mut self, term: &'t Term<'t>, input: &[Shape], scope: &Scope<'t>) -> Shapes {
        if self.depth > TOKENS_MAX || self.steps > STEPS_MAX {
            self.steps = STEPS_MAX + 1;
            return Vec::new();
        }
        self.depth += 1;
        let output = self.evaluate(term, input, scope);
        self.depth -= 1;
        self.spend(output)
    }

    fn evaluate<'t>(&mut self, term: &'t Term<'t>, input: &[Shape], scope: &Scope<'t>) -> Shapes {
        match term {
            Term::Id => input.to_vec(),
            Term::Recurse => self.builtin("recurse", &[], input, scope),
            Term::Num(text) => {
                Vec::from_iter(text.parse().map(|it| Shape::Literal(Segment::Index(it))))
            }
            Term::Str(_, parts) => {
                let mut text = Some(String::new());
                for part in parts {
                    match part {
                        StrPart::Str(part) => text = text.map(|it| it + *part),
                        StrPart::Char(part) => text = text.map(|it| format!("{it}{part}")),
                        StrPart::Term(inner) => {
                            self.run(inner, input, scope);
                            text = None;
                        }
                    }
                }
                Vec::from_iter(text.map(|it| Shape::Literal(Segment::Name(it))))
            }
            Term::Arr(None) | Term::Break(_) => Vec::new(),
            Term::Arr(Some(inner)) => array(self.run(inner, input, scope)),
            Term::Obj(entries) => {
                let mut members = Vec::new();
                for (key, value) in entries {
                    let keys = self.run(key, input, scope);
                    let value = match (key, value) {
                        (_, Some(value)) => self.run(value, input, scope),
                        (Term::Var(_), None) => continue,
                        (_, None) => {
                            let members = self.members(input, &keys);
                            self.read(members)
                        }
                    };
                    if let [Shape::Literal(Segment::Name(name))] = &keys[..] {
                        members.push((name.clone(), value));
                    }
                }
                vec![Shape::Object(members.into())]
            }
            Term::Neg(inner) => {
                self.run(inner, input, scope);
                Vec::new()
            }
            Term::BinOp(left, operator, right) => self.binary(left, operator, right, input, scope),
            Term::Label(_, inner) => self.run(inner, input, scope),
            Term::Fold(_, source, pattern, arguments) => {
                let elements = self.run(source, input, scope);
                let inner = self.bind(pattern, &elements, scope.clone());
                let mut state = input.to_vec();
                for argument in arguments {
                    state = self.run(argument, &state, &inner);
                }
                state
            }
            Term::TryCatch(tried, handler) => {
                let mut output = self.run(tried, input, scope);
                if let Some(handler) = handler {
                    output.extend(self.run(handler, &[], scope));
                }
                output
            }
            Term::IfThenElse(branches, otherwise) => {
                let mut output = Vec::new();
                for (condition, branch) in branches {
                    self.run(condition, input, scope);
                    output.extend(self.run(branch, input, scope));
                }
                output.extend(match otherwise {
                    Some(branch) => self.run(branch, input, scope),
                    None => input.to_vec(),
                });
                // A pipeline of such stages would double the places at each.
                output.dedup_by(
                    |a, b| matches!((a, b), (Shape::Place(a), Shape::Place(b)) if a == b),
                );
                output
            }
            Term::Def(definitions, body) => {
                let scope = definitions.iter().fold(scope.clone(), |scope, it| {
                    Some(with(scope, it.name, Meaning::Definition(it)))
                });
                self.run(body, input, &scope)
            }
            Term::Call(name, arguments) => self.call(name, arguments, input, scope),
            Term::Var(name) => self.call(name, &[], &[], scope),
            Term::Path(start, path) => {
                let mut shapes = self.run(start, input, scope);
                for (part, opt) in &path.0 {
                    match part {
                        Part::Index(key) => {
                            let keys = self.run(key, input, scope);
                            shapes = self.members(&shapes, &keys);
                        }
                        Part::Range(None, None) => shapes = self.children(&shapes, &Segment::Any),
                        Part::Range(from, to) => {
                            for bound in from.iter().chain(to) {
                                self.run(bound, input, scope);
                            }
                        }
                    }
                    for shape in &mut shapes {
                        if let Shape::Place(place) = shape {
                            place.is_optional |= matches!(opt, Opt::Optional);
                        }
                    }
                }
                self.read(shapes)
            }
        }
    }

    fn binary<'t>(
        &mut self,
        left: &'t Term<'t>,
        operator: &'t BinaryOp<&'t str>,
        right: &'t Term<'t>,
        input: &[Shape],
        scope: &Scope<'t>,
    ) -> Shapes {
        let how = match operator {
            BinaryOp::Assign => Some(Use::Assigns),
            BinaryOp::UpdateMath(Math::Add) => Some(Use::Reads),
            BinaryOp::Update | BinaryOp::UpdateMath(_) => Some(Use::Hides),
            // It only fills a gap.
            BinaryOp::UpdateAlt => None,
            _ => return self.combine(left, operator, right, input, scope),
        };
        let targets = self.targets(left, input, scope);
        if let Some(how) = how {
            places(&targets).for_each(|place| self.note(place, how));
        }
        let is_update = matches!(operator, BinaryOp::Update);
        let value = self.run(right, if is_update { &targets[..] } else { input }, scope);
        for place in places(&targets) {
            match operator {
                BinaryOp::UpdateMath(math) => self.merge(place, &value, matches!(math, Math::Mul)),
                _ => self.write(place, &value),
            }
        }
        input.to_vec()
    }

    /// Applies an operator that assigns nothing.
    fn combine<'t>(
        &mut self,
        left: &'t Term<'t>,
        operator: &'t BinaryOp<&'t str>,
        right: &'t Term<'t>,
        input: &[Shape],
        scope: &Scope<'t>,
    ) -> Shapes {
        let left = self.run(left, input, scope);
        let right = match operator {
            BinaryOp::Pipe(None) => return self.run(right, &left, scope),
            BinaryOp::Pipe(Some(pattern)) => {
                let scope = self.bind(pattern, &left, scope.clone());
                return self.run(right, input, &scope);
            }
            _ => self.run(right, input, scope),
        };
        match operator {
            BinaryOp::Comma | BinaryOp::Alt => [left, right].concat(),
            BinaryOp::Cmp(Cmp::Eq | Cmp::Ne) => {
                self.compare(&left, &right);
                Vec::new()
            }
            BinaryOp::Math(Math::Sub) => {
                self.compare(&left, &right);
                left
            }
            BinaryOp::Math(math @ (Math::Add | Math::Mul)) => {
                places(&left).for_each(|it| self.merge(it, &right, matches!(math, Math::Mul)));
                if let ([Shape::Object(a)], [Shape::Object(b)]) = (&left[..], &right[..]) {
                    let members = [&a[..], &b[..]].concat();
                    self.steps += members.iter().map(|(_, it)| 1 + it.len()).sum::<usize>();
                    return vec![Shape::Object(members.into())];
                }
                let mut both = [left, right].concat();
                both.retain(|it| matches!(it, Shape::Place(_) | Shape::Array(_)));
                both
            }
            _ => Vec::new(),
        }
    }

    fn call<'t>(
        &mut self,
        name: &str,
        arguments: &'t [Term<'t>],
        input: &[Shape],
        scope: &Scope<'t>,
    ) -> Shapes {
        let bindings = std::iter::successors(scope.as_ref(), |it| it.outer.as_ref());
        for binding in bindings.filter(|it| it.name == name) {
            match &binding.meaning {
                Meaning::Variable(shapes) => return shapes.clone(),
                Meaning::Argument(term, scope) if arguments.is_empty() => {
                    return self.run(term, input, scope);
                }
                Meaning::Definition(definition) if definition.args.len() == arguments.len() => {
                    let mut inner = binding.outer.clone();
                    for (name, term) in definition.args.iter().zip(arguments) {
                        let meaning = if name.starts_with('$') {
                            Meaning::Variable(self.run(term, input, scope))
                        } else {
                            Meaning::Argument(term, scope.clone())
                        };
                        inner = Some(with(inner, name, meaning));
                    }
                    return self.run(&definition.body, input, &inner);
                }
                _ => {}
            }
        }
        self.on_keys(name, arguments, input, scope)
            .unwrap_or_else(|| self.builtin(name, arguments, input, scope))
    }

    /// The places that these arrays of keys, or results of `path(…)`, lead to.
    fn at_paths(&mut self, input: &[Shape], paths: &[Shape]) -> Shapes {
        let mut found = Vec::new();
        for path in paths {
            let Shape::Array(keys) = path else {
                found.push(path.clone());
                continue;
            };
            // A result of `paths` leads to any depth.
            if let [Shape::Key(place @ Place { gap: Some(_), .. })] = &keys[..] {
                found.push(Shape::Place(place.clone()));
                continue;
            }
            found.extend(keys.iter().fold(input.to_vec(), |shapes, key| {
                self.members(&shapes, std::slice::from_ref(key))
            }));
        }
        found
    }

    /// Applies a function that tests or alters the name of a member, if this is one.
    fn on_keys<'t>(
        &mut self,
        name: &str,
        arguments: &'t [Term<'t>],
        input: &[Shape],
        scope: &Scope<'t>,
    ) -> Option<Shapes> {
        let elements;
        let input = if name == "join" {
            elements = self.children(input, &Segment::Any);
            &elements
        } else {
            input
        };
        keyed(input).next()?;
        match (name, arguments) {
            ("tostring", []) => return Some(input.to_vec()),
            ("ascii_downcase" | "ascii_upcase" | "join" | "ltrimstr" | "rtrimstr", _) => {
                let altered = keyed(input).map(|it| Place {
                    has_altered_keys: true,
                    ..it.clone()
                });
                return Some(altered.map(Shape::Key).collect());
            }
            ("in", [object]) => {
                let object = self.run(object, input, scope);
                self.compare(input, &member_names(&object));
            }
            (
                "test" | "match" | "contains" | "startswith" | "endswith" | "inside" | "index",
                [pattern, flags @ ..],
            ) => {
                for pattern in self.run(pattern, input, scope) {
                    let Shape::Literal(Segment::Name(mut text)) = pattern else {
                        continue;
                    };
                    let ignores_case = !flags.is_empty() || text.contains("(?i");
                    if matches!(name, "test" | "match") {
                        text = required_text(&text);
                    }
                    for object in keyed(input) {
                        self.steps += 1 + text.len() / 32;
                        if self.steps > STEPS_MAX {
                            return Some(Vec::new());
                        }
                        self.note_words(object, &text, ignores_case);
                    }
                }
            }
            _ => return None,
        }
        Some(Vec::new())
    }

    fn builtin<'t>(
        &mut self,
        name: &str,
        arguments: &'t [Term<'t>],
        input: &[Shape],
        scope: &Scope<'t>,
    ) -> Shapes {
        let each = |make: fn(Place) -> Shape| -> Shapes {
            let made = input.iter().filter_map(|shape| match shape {
                Shape::Place(place) => Some(make(place.clone())),
                Shape::Object(_) => Some(make(Place::untraced())),
                _ => None,
            });
            made.collect()
        };
        let below = |place: Place| Shape::Place(place.or_below());
        match (name, arguments) {
            (_, []) if KEEPING.split_whitespace().any(|it| it == name) => {}
            ("select" | "pick", [inner]) => drop(self.run(inner, input, scope)),
            ("del", [targets]) => {
                let targets = self.targets(targets, input, scope);
                places(&targets).for_each(|place| self.note(place, Use::Hides));
            }
            ("delpaths", [paths]) => {
                let list = self.run(paths, input, scope);
                let paths = self.children(&list, &Segment::Any);
                let targets = self.at_paths(input, &paths);
                places(&targets).for_each(|place| self.note(place, Use::Hides));
            }
            ("setpath", [path, value]) => {
                let (path, value) = (self.run(path, input, scope), self.run(value, input, scope));
                for place in places(&self.at_paths(input, &path)) {
                    self.note(place, Use::Assigns);
                    self.write(place, &value);
                }
            }
            ("getpath", [path]) => {
                let path = self.run(path, input, scope);
                let found = self.at_paths(input, &path);
                return self.read(found);
            }
            ("has", [key]) => {
                let keys = self.run(key, input, scope);
                self.compare(&member_names(input), &keys);
                let members = self.members(input, &keys);
                self.read(members);
                return Vec::new();
            }
            // On a string, these look for a part, which names no field.
            ("index" | "inside" | "contains", [other]) if matches!(input, [Shape::Array(_)]) => {
                let other = self.run(other, input, scope);
                self.compare(input, &other);
                return Vec::new();
            }
            ("map" | "map_values" | "sort_by" | "unique_by" | "any" | "all", [inner]) => {
                let elements = self.children(input, &Segment::Any);
                let mapped = self.run(inner, &elements, scope);
                if name == "map" {
                    return array(mapped);
                }
            }
            ("any" | "all", [source, condition]) => {
                let elements = self.run(source, input, scope);
                self.run(condition, &elements, scope);
                return Vec::new();
            }
            ("with_entries", [inner]) => drop(self.run(inner, &each(Shape::Entry), scope)),
            ("walk", [inner]) => drop(self.run(inner, &each(below), scope)),
            ("recurse", []) => return each(below),
            ("paths" | "leaf_paths", _) => {
                for inner in arguments {
                    self.run(inner, &each(below), scope);
                }
                return array(each(|place| Shape::Key(place.or_below())));
            }
            ("to_entries", []) => return array(each(Shape::Entry)),
            ("keys" | "keys_unsorted", []) => return array(each(Shape::Key)),
            ("from_entries", []) => {
                let entries = self.children(input, &Segment::Any).into_iter();
                let objects = entries.map(|entry| match entry {
                    Shape::Entry(place) => Shape::Place(place),
                    _ => Shape::Place(Place::untraced()),
                });
                return objects.collect();
            }
            ("first" | "last", []) => return self.children(input, &Segment::Any),
            ("first" | "last" | "path", [inner]) | ("limit", [_, inner]) => {
                return self.run(inner, input, scope);
            }
            // No schema describes what is inside a string.
            ("fromjson" | "capture" | "match" | "empty" | "null" | "true" | "false", _) => {
                return Vec::new();
            }
            _ => {
                let unknown =
                    Vec::from_iter(input.first().map(|_| Shape::Place(Place::untraced())));
                let mut output = unknown.clone();
                for argument in arguments {
                    let shapes = self.run(argument, &unknown, scope);
                    output.extend(
                        shapes
                            .into_iter()
                            .filter(|it| matches!(it, Shape::Place(_))),
                    );
                }
                return output;
            }
        }
        input.to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_is_complete_if_only_its_known_targets_change() {
        for (filter, hidden, is_complete) in [
            (".", "", true),
            ("del(.card, .a.b[0])", ".card .a.b[0]", true),
            ("select(.n > 3 and .m) | .pin = 0", ".pin", true),
            (r#"(.note | strings) |= gsub("\\d|="; "*")"#, ".note", true),
            (
                r#"del(.items[] | select(.n) | ."a b")"#,
                ".items[].a b",
                true,
            ),
            (".n += 1 | .m //= 2", "", true),
            (r#".user += {card: ""}"#, ".user.card", true),
            (r#".card //= "" | del(.card)"#, ".card", true),
            (r#".a = "\("|")" | del(.b)"#, ".a .b", true),
            ("del(.a) # | del(.b)", ".a", true),
            ("del(.a) | .b | del(.c)", ".a .b.c", false),
            ("del(.a), del(.b)", ".a .b", false),
            ("del(.. | .a?)", ".a", false),
            ("del(nth(0; .a))", ".a", false),
            ("def select(f): {id}; select(.)", "", false),
            (".a == 1", "", false),
            (". |= 1", "", false),
            ("{id}", "", false),
        ] {
            let program = of_jq(filter);
            let changed = program.accesses.iter().filter(|it| it.how != Use::Reads);
            let found = Vec::from_iter(changed.map(|it| it.field.text.as_str())).join(" ");
            assert_eq!(
                (&*found, program.is_complete),
                (hidden, is_complete),
                "{filter}"
            );
        }
    }

    #[test]
    fn the_analysis_of_any_filter_ends() {
        let doubling = (1..40).map(|n| format!("def f{n}: f{0} | f{0};", n - 1));
        let doubling = format!("def f0: .a; {} f39", Vec::from_iter(doubling).concat());
        for filter in ["[".repeat(30_000), doubling, ["(., .)"; 60].join("|")] {
            assert!(of_jq(&filter).is_too_long, "{filter:.40}");
        }
        let nested = "[".repeat(999) + "." + &"]".repeat(999);
        for filter in [nested, "[".repeat(TOKENS_MAX), "-".repeat(1_999) + "1"] {
            assert!(!of_jq(&filter).is_too_long, "{filter:.40}");
        }
    }
}
