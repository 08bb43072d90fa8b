//! Gives the required fields that a value lacks a value that says nothing, such as `""` or `0`.

use super::{Node, Outline};
use crate::budget::Budget;
use crate::error::Checked;
use crate::json::{Json, Object};

impl Outline {
    pub(crate) fn complete(&self, node: usize, value: &mut Json, budget: &mut Budget) -> Checked {
        if !matches!(value, Json::Object(_) | Json::Array(_)) {
            return Ok(());
        }
        budget.descend()?;
        let (mut alternatives, _) = self.alternatives(node);
        if alternatives.iter().any(|it| it.wrapper.is_some()) {
            let wrapped = if let Json::Object(wrapper) = value {
                wrapper.first_mut()
            } else {
                None
            };
            let branch = wrapped.and_then(|(name, inner)| {
                let branch = alternatives
                    .iter()
                    .find(|it| it.wrapper == Some(name.as_str()))?;
                Some((branch.node, inner))
            });
            match branch {
                Some((node, inner)) => self.complete(node, inner, budget)?,
                None => *value = self.blank(node, budget)?,
            }
        } else {
            // Of JSON Schema's `oneOf` one record applies, and of its `allOf` all do.
            let declares_all = |node| {
                let (members, object) = (self.members(node)?, value.object()?);
                Some(
                    object
                        .keys()
                        .all(|key| members.iter().any(|it| it.name == *key)),
                )
            };
            if let Some(at) =
                (alternatives.iter()).position(|it| declares_all(it.node) == Some(true))
                && alternatives[at]
                    .labels
                    .iter()
                    .any(|it| it.starts_with("oneOf") || it.starts_with("anyOf"))
            {
                alternatives = vec![alternatives.swap_remove(at)];
            }
            for alternative in alternatives {
                self.complete_shape(alternative.node, value, budget)?;
            }
        }
        budget.ascend();
        Ok(())
    }

    fn complete_shape(&self, node: usize, value: &mut Json, budget: &mut Budget) -> Checked {
        match (&self.nodes[node], value) {
            (Node::List(inner), Json::Array(items)) => {
                (items.iter_mut()).try_for_each(|it| self.complete(*inner, it, budget))
            }
            (Node::Map(inner), Json::Object(entries)) => {
                (entries.values_mut()).try_for_each(|it| self.complete(*inner, it, budget))
            }
            (Node::Record(members), Json::Object(object)) => {
                for member in members {
                    if let Some(present) = object.get_mut(&member.name) {
                        self.complete(member.node, present, budget)?;
                    } else if member.is_required {
                        object.insert(member.name.clone(), self.blank(member.node, budget)?);
                    }
                }
                Ok(())
            }
            (_, _) => Ok(()),
        }
    }

    fn blank(&self, node: usize, budget: &mut Budget) -> Checked<Json> {
        let (alternatives, is_nullable) = self.alternatives(node);
        if is_nullable {
            return Ok(Json::Null);
        }
        budget.descend()?;
        let first = &alternatives[0];
        let mut blank = match &self.nodes[first.node] {
            Node::Leaf(_, blank) => blank.clone(),
            Node::List(_) => Json::Array(Vec::new()),
            Node::Null | Node::Object | Node::Map(_) | Node::Record(_) | Node::Choice(_) => {
                Json::Object(Object::new())
            }
        };
        budget.spend(blank.str().map_or(0, str::len));
        self.complete_shape(first.node, &mut blank, budget)?;
        budget.ascend();
        Ok(match first.wrapper {
            Some(name) => Json::Object(Object::from_iter([(name.to_owned(), blank)])),
            None => blank,
        })
    }
}
