//! What the commands say when there is nothing to do, or the source does not let them in.

use super::{create, refusal};
use crate::commands::{run, single_node};
use crate::secure;

#[test]
fn a_link_without_topics_is_not_verified() {
    let ((source, _source_data), (mirror, _data)) = (single_node(), single_node());
    create(&mirror, &source, "");
    let error = refusal(&mirror, "link verify l");
    assert!(error.contains("link 'l' has no topics"), "{error}");
    let ended = run(&mirror, &["link", "rollback", "l"], b"");
    assert_eq!(ended.code, Some(0));
    assert!(ended.err.contains("nothing to copy back"), "{}", ended.err);
}

#[test]
fn a_source_with_sasl_brings_a_hint_at_source_config() {
    let ((mirror, _data), source_data) = (single_node(), tempfile::tempdir().unwrap());
    let settings = [
        "sasl.enabled.mechanisms=PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_link=\"hunter2\";",
    ];
    let (_source, address) = secure::start(source_data.path(), "SASL_PLAINTEXT", &settings);
    // The command connects for a plan, and the broker for a new link. Both retry until their timeouts.
    for command in ["plan --timeout 1s", "create l"] {
        let error = refusal(&mirror, &format!("link {command} --source {address}"));
        assert!(error.contains("with --source-config"), "{command}: {error}");
    }
}
