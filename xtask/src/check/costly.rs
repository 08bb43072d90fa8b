//! The tests above ten CPU seconds, which CI selects by the program that a change touches.

use std::fs;

use anyhow::Result;

use super::inventory::{Group, Test};
use super::source::Change;
use super::suites::has;
use crate::paths;

const LIST: &str = ".config/costly-tests.txt";

/// No costly test depends on these paths.
const OF_NEITHER: &str = "README.md CHANGELOG.md CONTRIBUTING.md docs/ .github/ .ci/ console/
    python/ .config/build-limits.txt .config/costly-tests.txt xtask/src/tidy/";

/// The worker is not built from these paths. Its other tests cover its use of the broker.
const OF_THE_BROKER: &str = "broker/ consensus/ log/ compat-tests/ deploy/ docker/ xtask/
    crates/api/ crates/cli/ crates/cluster/ crates/compat/ crates/coordinator/ crates/fuzz/
    crates/link/ crates/metadata/ crates/planner/ crates/replica/ crates/sim/ crates/tiering/";

/// The only part of `flow/` that the broker is built from.
const TRANSFORMS: &str = "flow/transforms/";

/// The prefixes of the costly tests' ids, such as `flow-worker::process changes::`.
#[derive(Debug)]
pub(super) struct CostlyTests(Vec<String>);

impl CostlyTests {
    pub(super) fn read() -> Result<Self> {
        let text = fs::read_to_string(paths::workspace_root().join(LIST))?;
        Ok(Self::parse(&text))
    }

    pub(super) fn parse(text: &str) -> Self {
        let lines = text.lines().map(str::trim);
        let entries = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        Self(entries.map(str::to_owned).collect())
    }

    /// The README's tests always run, and the suites have their own rules.
    pub(super) fn contains(&self, test: &Test) -> bool {
        let id = test.id();
        matches!(test.group, Group::Broker | Group::Worker)
            && self.0.iter().any(|prefix| id.starts_with(prefix))
    }

    /// The entries that match no test, as after a rename.
    pub(super) fn stale_entries(&self, tests: &[Test]) -> Vec<String> {
        let ids = Vec::from_iter(tests.iter().filter(|it| self.contains(it)).map(Test::id));
        let entries = self.0.iter();
        entries
            .filter(|prefix| !ids.iter().any(|id| id.starts_with(*prefix)))
            .map(|prefix| format!("{LIST}: nothing matches {prefix}"))
            .collect()
    }
}

/// Whether a change selects the costly tests of [`Group::Broker`] or [`Group::Worker`]. An unlisted
/// path, such as `Cargo.lock` or `wire/`, selects both.
pub(super) fn is_selected(group: Group, change: &Change) -> bool {
    change.iter().flatten().any(|path| {
        let is_of_the_other = if group == Group::Worker {
            has(OF_THE_BROKER, path)
        } else {
            has("flow/", path) && !has(TRANSFORMS, path)
        };
        !is_of_the_other && !has(OF_NEITHER, path)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_selects_the_programs_that_are_built_from_it() {
        for (path, broker, worker) in [
            ("docs/sql.md", false, false),
            ("crates/replica/src/read.rs", true, false),
            ("flow/sql/src/lib.rs", false, true),
            ("flow/transforms/src/lib.rs", true, true),
            ("crates/client/src/lib.rs", true, true),
            ("a/new/folder.rs", true, true),
        ] {
            let change = Some([path.to_owned()].into());
            let selected = [Group::Broker, Group::Worker].map(|it| is_selected(it, &change));
            assert_eq!(selected, [broker, worker], "{path}");
        }
    }

    #[test]
    fn an_entry_without_effect_is_stale() {
        let tests = [("slow::a", Group::Broker), ("b", Group::Quick)].map(|(name, group)| Test {
            program: "p".to_owned(),
            name: name.to_owned(),
            group,
        });
        let list = CostlyTests::parse("# A comment.\r\n\r\np slow::\r\np b\np renamed\n");
        let stale = ["p b", "p renamed"].map(|it| format!("{LIST}: nothing matches {it}"));
        assert_eq!(list.stale_entries(&tests), stale);
    }
}
