//! Escapes the value of a secret for the place of its reference.

const JAAS_KEY: &str = "sasl.jaas.config";

/// The text around a reference, with a letter in place of each other reference.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    pub(super) before: &'a str,
    pub(super) after: &'a str,
}

/// The syntax in which a reference stands.
#[derive(Clone, Copy)]
pub enum Place {
    /// The value needs no escapes, or has the syntax itself, as a whole URL does.
    Verbatim,
    /// Between the quotes of an option in a JAAS line.
    JaasQuoted,
    /// The whole value of such an option, without quotes.
    JaasBare,
    /// The user or the password before the host of a URL.
    UserInfo,
    /// A password among the parameters of a URL.
    UrlPassword,
}

impl Surroundings<'_> {
    /// Returns the place of the reference in the value of this option.
    pub fn in_option(self, key: &str) -> Place {
        if key.ends_with(JAAS_KEY) {
            self.in_jaas()
        } else {
            self.in_url()
        }
    }

    /// Returns the place of the reference in the `'key' = 'value'` of a SQL statement.
    pub(super) fn in_statement(self) -> Place {
        let [before, after] = [self.before, self.after].map(|it| it.replace("''", "\0"));
        let (head, before) = before.rsplit_once('\'').unwrap_or_default();
        let key = head.trim_end_matches(|c: char| c.is_whitespace() || "='".contains(c));
        let literal = Surroundings {
            before: &before.replace('\0', "'"),
            after: after.split('\'').next().unwrap_or_default(),
        };
        literal.in_option(key)
    }

    fn in_jaas(self) -> Place {
        let (mut quote, mut chars) = (None, self.before.chars());
        while let Some(c) = chars.next() {
            match (quote, c) {
                (None, '"' | '\'') => quote = Some(c),
                (Some(_), '\\') => _ = chars.next(),
                (Some(open), _) if open == c => quote = None,
                _ => {}
            }
        }
        let ends_word = self
            .after
            .starts_with(|c: char| c.is_whitespace() || c == ';');
        match quote {
            Some(_) => Place::JaasQuoted,
            None if ends_word && self.before.trim_end().ends_with('=') => Place::JaasBare,
            None => Place::Verbatim,
        }
    }

    fn in_url(self) -> Place {
        const DELIMITERS: [char; 5] = ['/', '?', '#', '@', ' '];
        let Some((_, rest)) = self.before.rsplit_once("://") else {
            return Place::Verbatim;
        };
        if !rest.contains(DELIMITERS) && self.after.matches(DELIMITERS).next() == Some("@") {
            Place::UserInfo
        } else if rest.contains('?') && rest.to_lowercase().ends_with("password=") {
            Place::UrlPassword
        } else {
            Place::Verbatim
        }
    }
}

impl Place {
    /// Returns the text that stands for `value` here.
    pub fn escape(self, value: &str) -> String {
        // A `%` stays, because the secret may be percent-encoded already.
        let encoded = |special: &str| {
            String::from_iter(value.chars().map(|c| match special.contains(c) {
                true => format!("%{:02X}", u32::from(c)),
                false => c.to_string(),
            }))
        };
        match self {
            Self::Verbatim => value.to_owned(),
            Self::JaasQuoted => String::from_iter(value.chars().map(|c| match c {
                '\\' | '"' | '\'' | '\n' | '\r' => c.escape_default().to_string(),
                _ => c.to_string(),
            })),
            Self::JaasBare => format!("\"{}\"", Self::JaasQuoted.escape(value)),
            Self::UserInfo => encoded("/?#@\\,; "),
            Self::UrlPassword => encoded("&#@ "),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::replace;
    use super::*;

    #[test]
    fn any_text_around_references_is_kept() {
        let parts = [
            "${{secrets.A}}",
            "${{",
            "'",
            "\"",
            "\\",
            "://",
            "@",
            "=",
            "é",
            " ",
            JAAS_KEY,
        ];
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..5000 {
            let text = String::from_iter((0..12).filter_map(|_| random.choice(parts)));
            let replaced = replace::<()>(&text, |name, around| {
                for place in [around.in_statement(), around.in_option(JAAS_KEY)] {
                    assert!(place.escape(&text).len() >= text.len());
                }
                Ok(name.to_owned())
            });
            assert_eq!(replaced.unwrap(), text.replace(parts[0], "A"));
        }
    }

    #[test]
    fn a_value_is_escaped_alike_in_an_option_and_in_a_statement() {
        for (key, template, value, expected) in [
            ("password", "$", r#"a\"/@"#, r#"a\"/@"#),
            (
                JAAS_KEY,
                r#"M u="\"" p="$";"#,
                r#"a\""#,
                r#"M u="\"" p="a\\\"";"#,
            ),
            (JAAS_KEY, "M u='$' p='x$';", "'", r"M u='\'' p='x\'';"),
            (JAAS_KEY, "M p=$;", "a; b", r#"M p="a; b";"#),
            (JAAS_KEY, "$", r#"M p="a";"#, r#"M p="a";"#),
            ("url", "x://$:$@h/d", "a/@", "x://a%2F%40:a%2F%40@h/d"),
            ("url", "x://$@h", "u:a%2F", "x://u:a%2F@h"),
            ("url", "x://h?password=$&a", "&#", "x://h?password=%26%23&a"),
            ("url", "x://$", "u:p@h/d", "x://u:p@h/d"),
        ] {
            let text = template.replace('$', "${{ secrets.A }}");
            let option = replace::<()>(&text, |_, it| Ok(it.in_option(key).escape(value)));
            assert_eq!(option.unwrap(), expected);

            let doubled = |text: &str| text.replace('\'', "''");
            let sql =
                |text: &str| format!("-- it's\n('a'='','{key}' = '{}','b'='@')", doubled(text));
            let statement = replace::<()>(&sql(&text), |_, it| {
                Ok(doubled(&it.in_statement().escape(value)))
            });
            assert_eq!(statement.unwrap(), sql(expected));
        }
    }
}
