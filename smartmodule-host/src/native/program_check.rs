//! Checks the fields of a `jq` filter or a `jolt` spec against a schema, in the very JSON that the
//! program gets. A program cannot follow a field, so it is refused if the field has another name.

use std::collections::BTreeSet;

use super::isolated::Isolated;
use super::program::{Access, Naming, Use};
use crate::schemas::{Form, Located, MissingField, Path, Schema, Segment, ValueKind};

const OPTIONAL_REMEDY: &str = "Correct the step. If records without the field may pass it, write the \
    field in jq as a path with ? at its end, as in del(.card?)";
const PATH_REMEDY: &str = "Correct the step: a path has a level for the elements of an array, and \
    for the branch of a union if the step is jolt or names that branch anywhere. Or use mask-json \
    or keep-json, which need neither, and take optional: true";

/// A message of a schema, as a program sees it.
#[derive(Clone, Copy)]
struct View<'s> {
    schema: &'s dyn Schema,
    message: usize,
    form: Form<'s>,
}

/// The places of the unions whose branch a `jq` filter names.
pub(super) fn named_unions(step: &Isolated, schema: &dyn Schema, message: usize) -> Vec<String> {
    if !step.is_jq() || schema.wrappers().is_empty() {
        return Vec::new();
    }
    let mut unions = BTreeSet::new();
    for access in &step.program.accesses {
        let readings = &access.field.readings;
        let found = |form| {
            let paths = readings.iter();
            Vec::from_iter(paths.filter_map(|it| schema.find(message, it, false, form).ok()))
        };
        // At an unknown depth, `long` is a field if there is one, and a branch otherwise.
        let is_field = readings.len() > 1 && !found(Form::Bare(&[])).is_empty();
        if access.naming == Naming::Whole && !is_field {
            let all = [Form::Any, Form::Wrapped].into_iter().flat_map(found);
            unions.extend(all.flat_map(|it| it.unions));
        }
    }
    unions.into_iter().collect()
}

/// Returns the retired fields that the program would hide, or why it cannot run on this message.
pub(super) fn check(
    step: &Isolated,
    schema: &dyn Schema,
    message: usize,
) -> Result<Vec<Path>, String> {
    if step.program.is_too_long {
        let reason = "the filter is too long to be compared with the schema; split it into steps";
        return Err(reason.to_owned());
    } else if step.program.removes_after_shift {
        let reason = "it is not known which fields a remove after a shift means; put the remove \
            first, with the paths that they have in the record";
        return Err(reason.to_owned());
    }
    let unions = named_unions(step, schema, message);
    let form = if step.is_jq() {
        Form::Bare(&unions)
    } else {
        Form::Wrapped
    };
    let view = View {
        schema,
        message,
        form,
    };

    let (mut retired, mut missing) = (Vec::new(), Vec::new());
    // The dotted paths of the fields that it uses, and of those that it hides.
    let (mut used, mut hidden) = (BTreeSet::new(), BTreeSet::new());
    for access in &step.program.accesses {
        let (field, hides) = (&access.field, access.how != Use::Reads);
        if last_name(&field.readings[0]).is_none() || (access.is_untraced && !hides) {
            continue;
        }
        if access.is_untraced && access.how == Use::Hides && !field.is_optional {
            return Err(format!(
                "it is not known which field {} is, because it belongs to a computed value. \
                 Hide it by its path in the record, or with mask-json or keep-json",
                field.text
            ));
        }
        let mut found = view.siblings(access, |name, word| access.naming.matches(name, word));
        match view.find(&field.readings, hides) {
            Ok(located) => {
                check_name(access, &located)?;
                retired.extend(located.retired.into_iter().filter(|_| hides));
                found.push(dotted(&field.readings[0]));
            }
            Err(it) if found.is_empty() => missing.push((access, it)),
            Err(_) => {}
        }
        hidden.extend(found.iter().filter(|_| hides).cloned());
        used.extend(found);
    }

    for (access, missing) in missing {
        let covered = if access.how == Use::Reads {
            &used
        } else {
            &hidden
        };
        view.check_missing(access, &missing, covered)?;
    }
    Ok(retired)
}

impl View<'_> {
    /// A path that lacks a level leads nowhere, but its field may have been renamed or removed too.
    fn find_path(self, path: &[Segment], hides: bool) -> Result<Located, MissingField> {
        let find = |form| self.schema.find(self.message, path, hides, form);
        match find(self.form) {
            Err(error) if error.is_unknown => match find(Form::Any) {
                Ok(it) if it.kinds.is_empty() || !it.renamed.is_empty() => Ok(it),
                Err(lost) if lost.is_lost => Err(lost),
                Ok(_) | Err(_) => Err(error),
            },
            found => found,
        }
    }

    /// What the message says about all readings of a field that it has.
    fn find(self, readings: &[Path], hides: bool) -> Result<Located, MissingField> {
        let (mut all, mut missing) = (None::<Located>, None);
        for reading in readings {
            match self.find_path(reading, hides) {
                Ok(located) => {
                    let all = all.get_or_insert_default();
                    all.kinds.extend(located.kinds);
                    all.renamed.extend(located.renamed);
                    all.retired.extend(located.retired);
                    all.members.extend(located.members);
                }
                // Another reading that fits does not show where this field has gone.
                Err(error) if error.is_lost => return Err(error),
                Err(error) => missing = missing.or(Some(error)),
            }
        }
        match (all, missing) {
            (None, Some(error)) => Err(error),
            (all, _) => Ok(all.unwrap_or_default()),
        }
    }

    /// What the message says about the value that should have the field.
    fn parent(self, access: &Access) -> Located {
        let readings = access.field.readings.iter();
        let parents = Vec::from_iter(readings.map(|it| it[..it.len() - 1].to_vec()));
        self.find(&parents, false).unwrap_or_default()
    }

    /// The dotted paths of the fields beside the word of a pattern whose names pass a test against it.
    fn siblings(self, access: &Access, test: impl Fn(&str, &str) -> bool) -> Vec<String> {
        let path = &access.field.readings[0];
        let Some((Segment::Name(word), parent)) = path.split_last() else {
            return Vec::new();
        };
        if access.naming == Naming::Whole {
            return Vec::new();
        }
        let names = self.parent(access).members.into_iter();
        let passing = names.filter(|name| test(name, word));
        passing
            .map(|name| dotted(&[parent, &[Segment::Name(name)]].concat()))
            .collect()
    }

    /// Decides whether the message may lack a field. A `?` excuses only a field that is simply absent.
    /// Fields that are `covered` by another path of the program are not what this one has missed.
    fn check_missing(
        self,
        access: &Access,
        missing: &MissingField,
        covered: &BTreeSet<String>,
    ) -> Result<(), String> {
        let (field, hides) = (&access.field, access.how != Use::Reads);
        let refuse = |remedy| {
            Err(format!(
                "the field {} {}. {remedy}",
                field.text, missing.text
            ))
        };
        if !missing.is_unknown {
            let is_excused = field.is_optional && !(hides && missing.is_lost);
            return if is_excused {
                Ok(())
            } else {
                refuse(PATH_REMEDY)
            };
        }
        let (path, is_deep) = (dotted(&field.readings[0]), field.readings.len() > 1);
        let name = last_name(&field.readings[0]);
        let is_namesake = |it: &&String| it.rsplit('.').next() == name;
        // `..` also reaches the levels below those that were searched, and of a path in a computed
        // value only the last name is certain.
        let is_anywhere = Some(&*path) == name || (access.is_untraced && field.is_optional);
        let is_deeper = is_deep && is_anywhere && missing.near.iter().any(|it| is_namesake(&it));
        if covered.contains(&path) || is_deeper || self.is_made_by_program(access) {
            return Ok(());
        }

        // A similar field in the same record explains the name better than one elsewhere.
        let is_beside = |it: &str| parent_of(it) == parent_of(&path);
        let has_neighbor = !is_deep && missing.near.iter().any(|it| is_beside(it));
        let meant = missing
            .near
            .iter()
            .filter(|it| !has_neighbor || is_beside(it));
        let mut near = meant.filter(|it| !covered.contains(*it));
        let is_slip = if access.naming == Naming::Whole {
            near.any(|it| hides || !is_namesake(&it))
        } else {
            let mut resembling = self.siblings(access, resembles).into_iter();
            if let Some(other) = resembling.find(|it| !covered.contains(it)) {
                return Err(format!(
                    "the field {} is not in the schema (the nearest is {other}). Correct the pattern, \
                     or use mask-json or keep-json",
                    field.text
                ));
            }
            near.any(|it| is_namesake(&it))
        };
        if is_slip || (hides && !is_deep && self.is_in_scalar(access)) {
            return refuse(PATH_REMEDY);
        }
        // An open JSON Schema allows a new field.
        if field.is_optional || (access.how == Use::Assigns && missing.near.is_empty()) {
            return Ok(());
        }
        refuse(OPTIONAL_REMEDY)
    }

    /// Whether the path leads into a value without fields, such as a string of JSON.
    fn is_in_scalar(self, access: &Access) -> bool {
        let kinds = self.parent(access).kinds;
        access.how == Use::Hides && !kinds.is_empty() && !kinds.contains(&ValueKind::Nested)
    }

    /// Whether the field is in a value that the program has set where the schema has no fields, as
    /// in `.after |= fromjson | del(.after.card)`.
    fn is_made_by_program(self, access: &Access) -> bool {
        access.within_own.as_ref().is_some_and(|own| {
            let found = self.schema.find(self.message, own, false, Form::Any);
            !found.is_ok_and(|it| it.kinds.contains(&ValueKind::Nested))
        })
    }
}

/// A `?` does not excuse a rename: the field is still there, and would pass.
fn check_name(access: &Access, located: &Located) -> Result<(), String> {
    let Some(path) = located.renamed.first() else {
        return Ok(());
    };
    Err(format!(
        "the field {} has the name {} in this version of the schema. Correct the step, or use mask-json, which follows a rename",
        access.field.text,
        dotted(path)
    ))
}

/// Whether a word looks like a typo of a name or of one of its parts, as `crad` for `cardNumber`.
fn resembles(name: &str, word: &str) -> bool {
    let (word, mut parts) = (word.to_lowercase(), String::new());
    for it in name.chars() {
        parts.extend(it.is_uppercase().then_some('_'));
        parts.extend(it.to_lowercase());
    }
    let whole = name.to_lowercase();
    let mut candidates = parts.split(['_', '-']).chain([whole.as_str()]);
    candidates.any(|it| strsim::osa_distance(it, &word) <= word.chars().count() / 4)
}

fn parent_of(dotted: &str) -> &str {
    dotted.rsplit_once('.').map_or("", |(parent, _)| parent)
}

fn last_name(path: &[Segment]) -> Option<&str> {
    path.iter().rev().find_map(Segment::name)
}

fn dotted(path: &[Segment]) -> String {
    Vec::from_iter(path.iter().filter_map(Segment::name)).join(".")
}
