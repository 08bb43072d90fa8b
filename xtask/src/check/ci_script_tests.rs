//! Tests `.ci/run` in a small repository, whose `scripts/test.sh` the test writes.

use std::process::Command;

use crate::paths;

/// Runs shell commands in that repository, and returns their output. `$tree` is CI's lasting copy.
fn in_checkout(commands: &str) -> String {
    let home = tempfile::tempdir().unwrap();
    let setup = r#"
        mkdir -p 'a checkout/scripts' && cd 'a checkout' && cp -a "$1/.ci" . && git init -q
        tree=$HOME/.cache/thalweg/ci/tree
        commit() { git add -A && git -c user.name=test -c user.email=test@localhost commit -qm test; }
        echo '#!/bin/sh' | tee scripts/setup.sh >scripts/test.sh && chmod +x scripts/*
        echo ignored >.gitignore
    "#;
    let output = Command::new("bash")
        .args(["-ec", &format!("{setup}{commands}"), "-"])
        .arg(paths::workspace_root())
        .current_dir(&home)
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap())
        .env("HOME", home.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_copy_equals_the_checkout_and_only_changed_files_look_new() {
    let rewritten = in_checkout(
        r#"
        for file in kept edited deleted uncommitted removed damaged lost folder; do echo 1 >$file; done
        commit && .ci/run
        echo 2 | tee "$tree"/{damaged,stray,ignored} >edited
        rm "$tree/lost" deleted folder && mkdir folder && touch folder/inner && commit
        find "$tree" -name .git -prune -o -exec touch -d 2001-01-01 {} +

        git clone -q --depth 1 "file://$PWD" ../clone && cd ../clone
        echo 2 | tee uncommitted untracked >ignored && rm removed
        touch -d 2000-01-01 edited && .ci/run
        rm ignored && diff -r -x .git . "$tree"
        find "$tree" -name .git -prune -o -type f -newermt 2002-01-01 -printf '%P\n' | sort | xargs
        "#,
    );
    assert_eq!(
        rewritten,
        "damaged edited folder/inner lost uncommitted untracked\n"
    );
}

#[test]
fn any_failure_fails_the_run_and_only_the_first_checks_and_the_setup_stop_it() {
    let runs = in_checkout(
        r#"
        echo 'printf "[%s] " "$*"; [ "$*" != "$FAILS" ]' >>scripts/test.sh && commit
        for step in nothing 'format tidy' '' --changed; do FAILS=$step .ci/run && echo passed || echo failed; done
        FAILS=clippy .ci/run clippy && echo passed || echo failed
        echo '[ "$1" != ci ]' >>scripts/setup.sh
        FAILS=nothing .ci/run && echo passed || echo failed
        "#,
    );
    let all = "[format tidy] [] [--changed]";
    assert_eq!(
        runs,
        format!(
            "{all} passed\n[format tidy] failed\n{all} failed\n{all} failed\n[clippy] failed\n\
             [format tidy] [] failed\n"
        )
    );
}
