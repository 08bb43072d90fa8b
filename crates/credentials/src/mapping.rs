//! `ssl.principal.mapping.rules`: what a certificate's owner is called.
//!
//! Rules are `RULE:PATTERN/REPLACEMENT/` with `L` or `U` behind for small or capital letters, and `DEFAULT`; commas stand between them. The
//! first whose pattern is the whole name counts.

use regex::{Captures, Regex};

/// Why rules cannot be followed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MappingError {
    /// It is no rule.
    #[error("invalid principal mapping rule {0}: write RULE:PATTERN/REPLACEMENT/ or DEFAULT")]
    Rule(String),
    /// Its pattern is none.
    #[error("invalid or unsupported regular expression {0}")]
    Pattern(String),
}

#[derive(Clone, Debug)]
struct Rule {
    whole: Regex,
    pattern: Regex,
    replacement: String,
    case: Option<char>,
}

/// The rules in their order; none in a place stands for the name as it is.
#[derive(Clone, Debug)]
pub struct Mapping(Vec<Option<Rule>>);

impl Mapping {
    /// Reads the setting; nothing means `DEFAULT`.
    ///
    /// # Errors
    /// There is something else than rules.
    pub fn read(text: &str) -> Result<Self, MappingError> {
        let mut rules = Vec::new();
        let mut left = text.trim();
        while !left.is_empty() {
            let no_rule = || MappingError::Rule(left.to_owned());
            let rest;
            if let Some(behind) = left.strip_prefix("DEFAULT") {
                rules.push(None);
                rest = behind;
            } else {
                let behind = left.strip_prefix("RULE:").ok_or_else(no_rule)?;
                let (pattern, behind) = until_slash(behind).ok_or_else(no_rule)?;
                let (replacement, behind) = until_slash(behind).ok_or_else(no_rule)?;
                let case = behind.chars().next().filter(|of| matches!(of, 'L' | 'U'));
                rest = case.map_or(behind, |_| &behind[1..]);
                let regex = |text: &str| {
                    let made = Regex::new(text);
                    made.map_err(|_error| MappingError::Pattern(pattern.to_owned()))
                };
                rules.push(Some(Rule {
                    whole: regex(&format!("^(?:{pattern})$"))?,
                    pattern: regex(pattern)?,
                    replacement: replacement.to_owned(),
                    case,
                }));
            }
            let rest = rest.trim_start();
            if !rest.is_empty() && !rest.starts_with(',') {
                return Err(no_rule());
            }
            left = rest.trim_start_matches(',').trim_start();
        }
        if rules.is_empty() {
            rules.push(None);
        }
        Ok(Self(rules))
    }

    /// What the owner of a certificate is called; nothing if no rule is for it.
    #[must_use]
    pub fn name(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            None => Some(subject.to_owned()),
            Some(rule) => rule.whole.is_match(subject).then(|| rule.apply(subject)),
        })
    }
}

/// What is before the next slash that stands for itself, and what is behind it.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let found = text.char_indices().find(|&(_, letter)| {
        let is_end = letter == '/' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_end
    });
    found.map(|(at, _)| (&text[..at], &text[at + 1..]))
}

impl Rule {
    /// Replaces every match, as Java finds them: an empty one right behind another counts.
    fn apply(&self, subject: &str) -> String {
        let (mut name, mut copied, mut from) = (String::new(), 0, 0);
        while from <= subject.len()
            && let Some(found) = self.pattern.captures_at(subject, from)
        {
            let whole = found.get_match();
            name.push_str(&subject[copied..whole.start()]);
            self.replace(&found, &mut name);
            copied = whole.end();
            from = whole.end();
            if whole.is_empty() {
                from += subject[from..].chars().next().map_or(1, char::len_utf8);
            }
        }
        name.push_str(&subject[copied..]);
        match self.case {
            Some('L') => name.to_lowercase(),
            Some(_) => name.to_uppercase(),
            None => name,
        }
    }

    /// `$1` is the first group; a number that no group has is text.
    fn replace(&self, found: &Captures<'_>, name: &mut String) {
        let mut letters = self.replacement.chars().peekable();
        while let Some(letter) = letters.next() {
            let digit = letters.peek().and_then(|next| next.to_digit(10));
            match (letter, digit) {
                ('\\', _) => name.extend(letters.next()),
                ('$', Some(digit)) if (digit as usize) < found.len() => {
                    letters.next();
                    let mut group = digit as usize;
                    while let Some(digit) = letters.peek().and_then(|next| next.to_digit(10)) {
                        let longer = group * 10 + digit as usize;
                        if longer >= found.len() {
                            break;
                        }
                        letters.next();
                        group = longer;
                    }
                    name.push_str(found.get(group).map_or("", |found| found.as_str()));
                }
                _ => name.push(letter),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_for_a_name_counts() {
        let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/,
            RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L,
            RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U, DEFAULT";
        let rules = Mapping::read(rules).unwrap();
        for (subject, name) in [
            (
                "CN=serviceuser,OU=ServiceUsers,O=Unknown,L=Unknown",
                "serviceuser",
            ),
            (
                "CN=adminUser,OU=Admin,O=Unknown,L=Unknown,ST=Unknown,C=Unknown",
                "adminuser@admin",
            ),
            ("O=x,CN=kafka.a", "KAFKA.A"),
            ("O=x", "O=x"),
        ] {
            assert_eq!(rules.name(subject).as_deref(), Some(name), "{subject}");
        }
    }

    #[test]
    fn rules_are_followed_as_by_java() {
        for (rules, subject, name) in [
            ("", "CN=a", Some("CN=a")),
            ("RULE:CN=b/b/", "CN=a", None),
            ("RULE:(.*)/$1x/", "CN=a", Some("CN=axx")),
            ("RULE:CN=(.*)/$1@$4/", "CN=a", Some("a@$4")),
            ("RULE:CN=(.*)/$10/", "CN=a", Some("a0")),
            (r"RULE:CN=(.*)\/(.*)/$2\$1/", "CN=a/b", Some("b$1")),
        ] {
            let found = Mapping::read(rules).unwrap().name(subject);
            assert_eq!(found.as_deref(), name, "{rules}");
        }
    }

    #[test]
    fn what_is_no_rule_is_said() {
        for text in [
            "RULE:a",
            "RULE:a/b",
            "default",
            "DEFAULT/L",
            "RULE:a/b/x",
            "CN=a",
        ] {
            assert!(
                matches!(Mapping::read(text), Err(MappingError::Rule(_))),
                "{text}"
            );
        }
        let error = Mapping::read("RULE:(?!x)a/b/").unwrap_err();
        assert_eq!(error, MappingError::Pattern("(?!x)a".to_owned()));
    }
}
