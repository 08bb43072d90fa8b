//! Who may log in, as texts of Java's login service say it: `sasl.jaas.config`, and the files that `KAFKA_OPTS` names.

use std::collections::BTreeMap;

/// `Module required key="value" …;`
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The class that logs somebody in.
    pub module: String,
    /// What it is told.
    pub options: BTreeMap<String, String>,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Options are passwords.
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

/// What is wrong with a text; none of its words are repeated, for they are passwords.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JaasError {
    /// `;` or `}` is missing, or a value.
    #[error(
        "the JAAS configuration ends inside a login module: write Module required key=\"value\";"
    )]
    Unfinished,
    /// Something else stands where one word is due.
    #[error(
        "syntax error at token {0} of the JAAS configuration: write Module required key=\"value\";"
    )]
    Misplaced(usize),
    /// `required` or one of its kind is missing.
    #[error(
        "a login module needs one of required, requisite, sufficient, optional after its name; quote values that contain a semicolon"
    )]
    NoFlag(String),
}

/// Reads the login modules of a setting.
///
/// # Errors
/// It is no such text.
pub fn logins(text: &str) -> Result<Vec<Login>, JaasError> {
    let tokens = tokens(text)?;
    let mut reader = Reader {
        tokens: &tokens,
        at: 0,
    };
    let mut logins = Vec::new();
    while !reader.is_done() {
        logins.push(reader.login()?);
    }
    Ok(logins)
}

/// Reads the sections of a file: `KafkaServer { … };`
///
/// # Errors
/// It is no such text.
pub fn sections(text: &str) -> Result<BTreeMap<String, Vec<Login>>, JaasError> {
    let tokens = tokens(text)?;
    let mut reader = Reader {
        tokens: &tokens,
        at: 0,
    };
    let mut sections = BTreeMap::new();
    while !reader.is_done() {
        let name = reader.word()?;
        reader.mark('{')?;
        let mut logins = Vec::new();
        while !reader.is_at('}') {
            logins.push(reader.login()?);
        }
        reader.mark('}')?;
        reader.mark(';')?;
        sections.insert(name, logins);
    }
    Ok(sections)
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    Mark(char),
}

fn tokens(text: &str) -> Result<Vec<Token>, JaasError> {
    let mut tokens = Vec::new();
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '=' | ';' | '{' | '}' => tokens.push(Token::Mark(letter)),
            '"' | '\'' => tokens.push(Token::Word(quoted(&mut letters, letter)?)),
            // Comments of both kinds, as in Java.
            '/' if letters.peek() == Some(&'/') => {
                let _line = letters.by_ref().find(|letter| *letter == '\n');
            }
            '/' if letters.peek() == Some(&'*') => {
                let mut last = ' ';
                letters.next();
                letters
                    .by_ref()
                    .find(|&letter| std::mem::replace(&mut last, letter) == '*' && letter == '/')
                    .ok_or(JaasError::Unfinished)?;
            }
            letter if letter.is_whitespace() => {}
            letter => {
                let mut word = String::from(letter);
                let ends = |letter: &char| letter.is_whitespace() || "=;{}\"'".contains(*letter);
                while let Some(letter) = letters.next_if(|letter| !ends(letter)) {
                    word.push(letter);
                }
                tokens.push(Token::Word(word));
            }
        }
    }
    Ok(tokens)
}

fn quoted(letters: &mut impl Iterator<Item = char>, end: char) -> Result<String, JaasError> {
    let mut word = String::new();
    loop {
        match letters.next().ok_or(JaasError::Unfinished)? {
            letter if letter == end => return Ok(word),
            '\\' => word.push(match letters.next().ok_or(JaasError::Unfinished)? {
                'n' => '\n',
                't' => '\t',
                'r' => '\r',
                other => other,
            }),
            letter => word.push(letter),
        }
    }
}

struct Reader<'a> {
    tokens: &'a [Token],
    at: usize,
}

impl Reader<'_> {
    fn is_done(&self) -> bool {
        self.at == self.tokens.len()
    }

    fn is_at(&self, mark: char) -> bool {
        self.tokens.get(self.at) == Some(&Token::Mark(mark))
    }

    fn word(&mut self) -> Result<String, JaasError> {
        match self.tokens.get(self.at) {
            Some(Token::Word(word)) => {
                self.at += 1;
                Ok(word.clone())
            }
            Some(Token::Mark(_)) => Err(JaasError::Misplaced(self.at + 1)),
            None => Err(JaasError::Unfinished),
        }
    }

    fn mark(&mut self, mark: char) -> Result<(), JaasError> {
        if self.is_at(mark) {
            self.at += 1;
            Ok(())
        } else if self.is_done() {
            Err(JaasError::Unfinished)
        } else {
            Err(JaasError::Misplaced(self.at + 1))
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
            self.mark('=')?;
            options.insert(key, self.word()?);
        }
        self.mark(';')?;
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
    fn what_is_wrong_is_said_without_the_passwords() {
        for (text, error) in [
            ("A required x=\"secret", JaasError::Unfinished),
            ("A required x=secret", JaasError::Unfinished),
            ("A required =secret;", JaasError::Misplaced(3)),
            ("A required x secret;", JaasError::Misplaced(4)),
            ("A x=secret;", JaasError::NoFlag("A".to_owned())),
            ("A required /* secret", JaasError::Unfinished),
        ] {
            let found = logins(text).expect_err(text);
            assert_eq!(found, error);
            assert!(!found.to_string().contains("secret"));
        }
    }
}
