//! Checks that the guide stays short, that its commands are tested, and that the pages which
//! programs name exist.

use regex::Regex;

use super::Finding;
use super::links::exists;
use super::tracked::{TextFile, Tracked};

/// The limit for the README and the guide, which take an hour to read. A word is what `wc -w`
/// counts, so code and the bars of tables count too.
const WORDS_MAX: usize = 12_500;

const INDEX: &str = "docs/README.md";

/// The kinds of code block that hold no shell commands.
const NOT_COMMANDS: [&str; 9] = [
    "go",
    "java",
    "js",
    "properties",
    "python",
    "rust",
    "sql",
    "text",
    "yaml",
];

/// The kinds of block that a script runs, each on one page. The scripts are `test-migration.sh`,
/// `test-chart.sh` and `test-first-module.sh`.
const SCRIPTED: [(&str, &str); 3] = [
    ("sh migration", "docs/from-kafka.md"),
    ("sh kubernetes", "docs/kubernetes.md"),
    ("sh module", "docs/own-code.md"),
];

pub(super) fn check(files: &Tracked) -> Vec<Finding> {
    let pages = Vec::from_iter(files.texts.iter().filter(|file| is_user_page(&file.path)));
    let mut findings = named_pages(files);

    let guide = pages.iter().filter(|page| !is_reference(&page.path));
    let words = guide.flat_map(|page| page.text.split_whitespace()).count();
    if words > WORDS_MAX {
        let message = format!("the guide has {words} words, and may have {WORDS_MAX}");
        findings.push(Finding::new("docs", message));
    }

    let index = pages.iter().find(|page| page.path == INDEX);
    let index = index.map_or("", |index| &index.text);
    for page in pages {
        let path = page.path.strip_prefix("docs/");
        if path.is_some_and(|path| page.path != INDEX && !index.contains(&format!("]({path})"))) {
            findings.push(Finding::new(&page.path, format!("{INDEX} lacks this page")));
        }
        if !is_reference(&page.path) {
            findings.extend(untested_commands(page));
        }
    }
    findings
}

fn is_reference(path: &str) -> bool {
    path.starts_with("docs/reference/")
}

fn is_user_page(path: &str) -> bool {
    let is_in_manual = path.starts_with("docs/") && !path.starts_with("docs/internals/");
    path == "README.md" || (is_in_manual && path.ends_with(".md"))
}

/// Finds code blocks that no test runs, and that are not marked `sh no-run`.
///
/// The process tests `manual` of the broker and `guide` of the worker run all unindented `sh`
/// blocks.
fn untested_commands(page: &TextFile) -> Vec<Finding> {
    let lines = page.text.lines().enumerate();
    let fences = lines.filter(|(_, text)| text.trim_start().starts_with("```"));
    let untested = fences.step_by(2).filter(|(_, fence)| {
        let kind = fence.trim_start().trim_start_matches('`');
        let is_run = *fence == "```sh" || SCRIPTED.contains(&(kind, &page.path));
        !(is_run || kind == "sh no-run" || NOT_COMMANDS.contains(&kind))
    });
    let message = "no test runs this block: make it an unindented `sh` block, or `sh no-run`";
    untested
        .map(|(line, _)| Finding::at(&page.path, line, message))
        .collect()
}

/// Finds pages and headings that a message, a comment or a script names, and that do not exist.
fn named_pages(files: &Tracked) -> Vec<Finding> {
    let name = Regex::new(r"\b((?:docs|docker|deploy)/[\w/.-]+\.md)(?:#([\w-]+))?");
    let name = name.expect("a valid pattern");
    // Pages have links instead, and the tests of these rules invent names.
    let sources = files
        .texts
        .iter()
        .filter(|file| !file.path.ends_with(".md") && !file.path.starts_with("xtask/src/tidy/"));

    let mut findings = Vec::new();
    for file in sources.filter(|file| file.text.contains(".md")) {
        for (line, text) in file.text.lines().enumerate() {
            for found in name.captures_iter(text) {
                let heading = found.get(2).map(|heading| heading.as_str());
                if !exists(files, &found[1], heading) {
                    let message = format!("{} does not exist", &found[0]);
                    findings.push(Finding::at(&file.path, line, message));
                }
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locations(files: &[(&str, &str)]) -> Vec<String> {
        let findings = check(&Tracked::of(files));
        Vec::from_iter(findings.into_iter().map(|finding| finding.location))
    }

    #[test]
    fn only_the_words_of_the_guide_count() {
        let half = "word ".repeat(WORDS_MAX / 2);
        let with = |page| {
            let index = (INDEX, "[a](a.md) [a](reference/a.md)");
            locations(&[index, ("README.md", &half), (page, &half)])
        };
        assert_eq!(with("docs/a.md"), ["docs"]);
        assert!(with("docs/reference/a.md").is_empty());
        assert!(with("docs/internals/a.md").is_empty());
    }

    #[test]
    fn unmarked_commands_and_unlisted_pages_are_found() {
        let page = "```sh\n```\n```sh no-run\n```\n```bash\n```\n  ```sh\n  ```\n```\n```";
        assert_eq!(
            locations(&[("docs/a.md", page)]),
            ["docs/a.md", "docs/a.md:5", "docs/a.md:7", "docs/a.md:9"]
        );
    }

    #[test]
    fn a_message_must_name_an_existing_page_and_heading() {
        let script = "see docs/README.md#start\nsee docs/README.md#end\nsee docs/gone.md";
        assert_eq!(
            locations(&[(INDEX, "# Start"), ("run.sh", script)]),
            ["run.sh:2", "run.sh:3"]
        );
    }
}
