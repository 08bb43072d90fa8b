//! Parses JAAS configuration: `sasl.jaas.config`, and the files that `KAFKA_OPTS` names.

use std::cell::Cell;
use std::collections::BTreeMap;

/// A login module entry: `Module required key="value" …;`
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The class name of the login module.
    pub module: String,
    /// The module's options.
    pub options: BTreeMap<String, String>,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The options contain passwords.
        f.debug_struct("Login")
            .field("module", &self.module)
            .finish_non_exhaustive()
    }
}

impl Login {
    /// The module's name without its package.
    #[must_use]
    pub fn name(&self) -> &str {
        self.module.rsplit('.').next().unwrap_or_default()
    }
}

/// A syntax error. The messages never quote the input, which contains passwords.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JaasError {
    /// A `;`, a `}` or a value is missing at the end.
    #[error(
        "the JAAS configuration ends inside a login module: write Module required key=\"value\";"
    )]
    Unfinished,
    /// An unexpected token, by its number from 1.
    #[error(
        "syntax error at token {0} of the JAAS configuration: write Module required key=\"value\";"
    )]
    Misplaced(usize),
    /// A name or a value in this line has a NUL, which also stands for bytes that are no text.
    #[error("line {0} of the JAAS configuration is not valid text; save the file as UTF-8")]
    NotText(usize),
    /// The control flag, such as `required`, is missing.
    #[error(
        "a login module needs one of required, requisite, sufficient, optional after its name; quote values that contain a semicolon"
    )]
    NoFlag(String),
}

/// Parses the login modules of a setting.
///
/// # Errors
/// The text is malformed.
pub fn logins(text: &str) -> Result<Vec<Login>, JaasError> {
    let tokens = tokens(text)?;
    let mut parser = Parser {
        tokens: &tokens,
        position: 0,
    };
    let mut logins = Vec::new();
    while !parser.is_done() {
        logins.push(parser.login()?);
    }
    Ok(logins)
}

/// Parses the sections of a file: `KafkaServer { … };`
///
/// # Errors
/// The text is malformed.
pub fn sections(text: &str) -> Result<BTreeMap<String, Vec<Login>>, JaasError> {
    let tokens = tokens(text)?;
    let mut parser = Parser {
        tokens: &tokens,
        position: 0,
    };
    let mut sections = BTreeMap::new();
    while !parser.is_done() {
        let name = parser.word()?;
        parser.expect_symbol('{')?;
        let mut logins = Vec::new();
        while !parser.is_at('}') {
            logins.push(parser.login()?);
        }
        parser.expect_symbol('}')?;
        parser.expect_symbol(';')?;
        sections.insert(name, logins);
    }
    Ok(sections)
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    Symbol(char),
}

fn tokens(text: &str) -> Result<Vec<Token>, JaasError> {
    let mut tokens = Vec::new();
    let line = Cell::new(1);
    let count_line = |c: &char| line.set(line.get() + usize::from(*c == '\n'));
    let mut chars = text.chars().inspect(count_line).peekable();
    while let Some(c) = chars.next() {
        let start = line.get();
        match c {
            '=' | ';' | '{' | '}' => tokens.push(Token::Symbol(c)),
            '"' | '\'' => tokens.push(Token::Word(quoted(&mut chars, c)?)),
            // Comments of both kinds, as in Java.
            '/' if chars.peek() == Some(&'/') => {
                let _line = chars.by_ref().find(|c| *c == '\n');
            }
            '/' if chars.peek() == Some(&'*') => {
                let mut last = ' ';
                chars.next();
                chars
                    .by_ref()
                    .find(|&c| std::mem::replace(&mut last, c) == '*' && c == '/')
                    .ok_or(JaasError::Unfinished)?;
            }
            c if c.is_whitespace() => {}
            c => {
                let mut word = String::from(c);
                let ends = |c: &char| c.is_whitespace() || "=;{}\"'".contains(*c);
                while let Some(c) = chars.next_if(|c| !ends(c)) {
                    word.push(c);
                }
                tokens.push(Token::Word(word));
            }
        }
        if matches!(tokens.last(), Some(Token::Word(word)) if word.contains('\0')) {
            return Err(JaasError::NotText(start));
        }
    }
    Ok(tokens)
}

fn quoted(chars: &mut impl Iterator<Item = char>, end: char) -> Result<String, JaasError> {
    let mut word = String::new();
    loop {
        match chars.next().ok_or(JaasError::Unfinished)? {
            c if c == end => return Ok(word),
            '\\' => word.push(match chars.next().ok_or(JaasError::Unfinished)? {
                'n' => '\n',
                't' => '\t',
                'r' => '\r',
                other => other,
            }),
            c => word.push(c),
        }
    }
}

struct Parser<'a> {
    tokens: &'a [Token],
    position: usize,
}

impl Parser<'_> {
    fn is_done(&self) -> bool {
        self.position == self.tokens.len()
    }

    fn is_at(&self, symbol: char) -> bool {
        self.tokens.get(self.position) == Some(&Token::Symbol(symbol))
    }

    fn word(&mut self) -> Result<String, JaasError> {
        match self.tokens.get(self.position) {
            Some(Token::Word(word)) => {
                self.position += 1;
                Ok(word.clone())
            }
            Some(Token::Symbol(_)) => Err(JaasError::Misplaced(self.position + 1)),
            None => Err(JaasError::Unfinished),
        }
    }

    fn expect_symbol(&mut self, symbol: char) -> Result<(), JaasError> {
        if self.is_at(symbol) {
            self.position += 1;
            Ok(())
        } else if self.is_done() {
            Err(JaasError::Unfinished)
        } else {
            Err(JaasError::Misplaced(self.position + 1))
        }
    }

    fn login(&mut self) -> Result<Login, JaasError> {
        const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
        let module = self.word()?;
        let flag = self.word()?.to_ascii_lowercase();
        if !FLAGS.contains(&flag.as_str()) {
            return Err(JaasError::NoFlag(module));
        }
        let mut options = BTreeMap::new();
        while !self.is_at(';') {
            let key = self.word()?;
            self.expect_symbol('=')?;
            options.insert(key, self.word()?);
        }
        self.expect_symbol(';')?;
        Ok(Login { module, options })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_names_users() {
        let text = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"admin\" \
                    password='a;b=\\'c' // not this\n user_alice=secret /* nor ; this */ user_bob=\"\\\\o\";";
        let logins = logins(text).unwrap();
        assert_eq!(logins.len(), 1);
        assert_eq!(logins[0].name(), "PlainLoginModule");
        let options: Vec<_> = logins[0].options.iter().collect();
        let pairs = [
            ("password", "a;b='c"),
            ("user_alice", "secret"),
            ("user_bob", "\\o"),
            ("username", "admin"),
        ];
        assert!(
            options
                .iter()
                .map(|(key, value)| (key.as_str(), value.as_str()))
                .eq(pairs)
        );
        assert!(!format!("{logins:?}").contains("secret"));
    }

    #[test]
    fn a_file_has_sections() {
        let text =
            "KafkaServer {\n  a.B required x=y;\n  c.D optional;\n};\nClient { e.F required; };\n";
        let sections = sections(text).unwrap();
        assert_eq!(sections["KafkaServer"].len(), 2);
        assert_eq!(sections["Client"][0].module, "e.F");
    }

    #[test]
    fn errors_do_not_reveal_passwords() {
        for (text, error) in [
            ("A required x=\"secret", JaasError::Unfinished),
            ("A required x=secret", JaasError::Unfinished),
            ("A required =secret;", JaasError::Misplaced(3)),
            ("A required x secret;", JaasError::Misplaced(4)),
            ("A x=secret;", JaasError::NoFlag("A".to_owned())),
            ("A required /* secret", JaasError::Unfinished),
            (
                "// \0\nA /* \0 */ required\nx=\"secret\0\";",
                JaasError::NotText(3),
            ),
        ] {
            let found = logins(text).expect_err(text);
            assert_eq!(found, error);
            assert!(!found.to_string().contains("secret"));
        }
    }
}
