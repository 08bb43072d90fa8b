//! Checks that relative links in Markdown files lead to tracked files and existing headings.

use regex::Regex;

use super::Finding;
use super::tracked::Tracked;

pub(super) fn check(files: &Tracked) -> Vec<Finding> {
    let link = Regex::new(r"\]\(([^):#\s]*)(?:#([^)]+))?\)").expect("a valid pattern");
    let mut findings = Vec::new();
    for page in files.texts.iter().filter(|file| file.path.ends_with(".md")) {
        for (line, text) in page.text.lines().enumerate() {
            for found in link.captures_iter(text) {
                let heading = found.get(2).map(|heading| heading.as_str());
                if !exists(files, &resolve(&page.path, &found[1]), heading) {
                    findings.push(Finding::at(
                        &page.path,
                        line,
                        format!("broken link {}", &found[0][1..]),
                    ));
                }
            }
        }
    }
    findings
}

fn resolve(page: &str, target: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    if !target.is_empty() {
        parts.pop();
    }
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            name => parts.push(name),
        }
    }
    parts.join("/")
}

pub(super) fn exists(files: &Tracked, path: &str, heading: Option<&str>) -> bool {
    match files.texts.iter().find(|file| file.path == path) {
        Some(file) => heading.is_none_or(|heading| {
            file.text
                .lines()
                .any(|line| line.starts_with('#') && anchor(line) == heading)
        }),
        None => files
            .sizes
            .iter()
            .any(|(file, _)| std::path::Path::new(file).starts_with(path)),
    }
}

fn anchor(heading: &str) -> String {
    let text = heading
        .trim_start_matches('#')
        .trim()
        .to_lowercase()
        .replace(' ', "-");
    text.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_files_and_headings_are_found() {
        let links =
            "[a](../b.md#tls-and-acls) [c](https://example.org)\n[d](b.md)\n[e](../b.md#tls)";
        let findings = check(&Tracked::of(&[
            ("docs/a.md", links),
            ("b.md", "## TLS, and ACLs"),
        ]));
        let locations: Vec<_> = findings.iter().map(|finding| &finding.location).collect();
        assert_eq!(locations, ["docs/a.md:2", "docs/a.md:3"]);
    }
}
