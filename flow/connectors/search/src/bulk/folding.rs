//! Makes one change of a document's consecutive actions.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};

use serde_json::value::RawValue;

use super::actions::{Action, Verb};

/// The effect of the first actions of a document.
pub(super) struct Change<'a> {
    pub(super) target: &'a [u8],
    pub(super) verb: Verb,
    pub(super) document: Cow<'a, [u8]>,
    /// The indexes of those actions.
    pub(super) actions: Vec<usize>,
    is_complete: bool,
}

/// One change for each document. Those of the targets in `unfolded` have only their first action.
pub(super) fn fold<'a>(actions: &[Action<'a>], unfolded: &HashSet<&[u8]>) -> Vec<Change<'a>> {
    let (mut changes, mut places) = (Vec::<Change<'a>>::new(), HashMap::new());
    for (index, action) in actions.iter().enumerate() {
        let place = *places.entry(action.target).or_insert(changes.len());
        match changes.get_mut(place) {
            Some(change) if change.is_complete => {}
            Some(change) => change.add(index, action),
            None => changes.push(Change {
                target: action.target,
                verb: action.verb,
                document: action.document.into(),
                actions: vec![index],
                is_complete: unfolded.contains(action.target),
            }),
        }
    }
    changes
}

impl<'a> Change<'a> {
    fn add(&mut self, index: usize, action: &Action<'a>) {
        (self.verb, self.document) = match (self.verb, action.verb) {
            (_, Verb::Index | Verb::Delete) => (action.verb, action.document.into()),
            (Verb::Delete, Verb::Merge) => (Verb::Index, action.document.into()),
            (verb, Verb::Merge) => {
                let Some(merged) = merge(&self.document, action.document) else {
                    self.is_complete = true;
                    return;
                };
                (verb, merged)
            }
        };
        self.actions.push(index);
    }
}

/// Merges objects as the servers do, and keeps the digits of numbers. None if an object follows
/// another kind of value, since one update cannot both empty and fill a stored object.
fn merge<'a>(earlier: &[u8], later: &'a [u8]) -> Option<Cow<'a, [u8]>> {
    fn members(object: &[u8]) -> Option<BTreeMap<String, &RawValue>> {
        serde_json::from_slice(object).ok()
    }
    let (new, mut merged) = (members(later)?, BTreeMap::new());
    for (name, old) in members(earlier)? {
        match new.get(&name).map(|value| value.get().as_bytes()) {
            None => drop(merged.insert(name, old.to_owned())),
            Some(object @ [b'{', ..]) => {
                if let Cow::Owned(both) = merge(old.get().as_bytes(), object)? {
                    merged.insert(name, serde_json::from_slice(&both).ok()?);
                }
            }
            Some(_) => {}
        }
    }
    if merged.is_empty() {
        return Some(later.into());
    }

    for (name, value) in new {
        merged.entry(name).or_insert_with(|| value.to_owned());
    }
    serde_json::to_vec(&merged).ok().map(Cow::Owned)
}
