//! A view's records have the schemas of its source, so its readers get those.

use thalweg_registry::{Registry, Selector};

use super::access::{can_describe, topic_of};
use crate::caller::Caller;

/// The same subject for another topic, unless it is not named after a topic's keys or values.
fn renamed(subject: &str, topic: &str) -> Option<String> {
    let (stem, part) = subject
        .rsplit_once('-')
        .filter(|(_, part)| matches!(*part, "key" | "value"))?;
    let context = stem.strip_suffix(topic_of(subject))?;
    Some(format!("{context}{topic}-{part}"))
}

/// The source's subject that a view's subject stands for, as long as that has no version of its own.
/// A view with a module has none, because a module can change the format.
pub(super) fn source_subject(
    caller: &Caller,
    registry: &Registry,
    subject: &str,
) -> Option<String> {
    if registry.version(subject, Selector::Latest, true).is_ok() {
        return None;
    }
    let image = caller.guard.node.image()?;
    let view = image
        .topic(topic_of(subject))
        .filter(|it| it.modules.is_empty())?;
    let source = renamed(subject, &image.source_of(view.id)?.name)?;
    registry
        .version(&source, Selector::Latest, false)
        .is_ok()
        .then_some(source)
}

/// The subjects of those views of a subject's topic that the caller may describe.
pub(super) fn view_subjects(caller: &Caller, subject: &str) -> Vec<String> {
    let Some(image) = caller.guard.node.image() else {
        return Vec::new();
    };
    let source = image.topic(topic_of(subject));
    let views = source.into_iter().flat_map(|it| image.views_of(it.id));
    let subjects = views.filter_map(|view| renamed(subject, &view.name));
    subjects.filter(|it| can_describe(caller, it)).collect()
}
