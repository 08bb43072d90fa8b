//! Text with directives such as `#{number.numberBetween '1','10'}`.

use super::Draw;
use super::providers::{self, Provider};

/// A parsed expression, as the providers of its parts.
pub(super) struct Template {
    parts: Vec<Provider>,
    /// The directives that give numbered words in place of Datafaker's.
    pub(super) missing_word_lists: Vec<String>,
}

impl Template {
    pub(super) fn parse(mut text: &str) -> Result<Self, String> {
        let (mut parts, mut missing_word_lists) = (Vec::new(), Vec::new());
        while let Some((before, directive)) = text.split_once("#{") {
            parts.push(providers::constant(before));

            let directive = directive.trim_start();
            let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '_';
            text = directive.trim_start_matches(is_in_name);
            let name = &directive[..directive.len() - text.len()];
            let arguments =
                take_arguments(&mut text).ok_or("a directive lacks its closing ' or }")?;
            if arguments.iter().any(|argument| argument.contains("#{")) {
                return Err("a directive inside another is not supported".to_owned());
            }

            let found =
                providers::find(name, &Vec::from_iter(arguments.iter().map(String::as_str)));
            parts.push(
                match (
                    found.map_err(|cause| format!("{name}: {cause}"))?,
                    name.split_once('.'),
                ) {
                    (Some(provider), _) => provider,
                    (None, Some((_, list))) if arguments.is_empty() => {
                        missing_word_lists.push(name.to_owned());
                        providers::numbered(list)
                    }
                    (None, _) => {
                        return Err(format!(
                            "'{name}' with {} arguments is not supported",
                            arguments.len()
                        ));
                    }
                },
            );
        }

        parts.push(providers::constant(text));
        Ok(Self {
            parts,
            missing_word_lists,
        })
    }

    pub(super) fn generate(&self, draw: &mut Draw) -> String {
        self.parts.iter().map(|part| part(draw)).collect()
    }
}

/// Takes the rest of a directive. As in Datafaker, only what is in quotes counts.
fn take_arguments(text: &mut &str) -> Option<Vec<String>> {
    let mut arguments: Vec<String> = Vec::new();
    loop {
        let at = text.find(['\'', '}'])?;
        if let Some(rest) = text[at..].strip_prefix('}') {
            *text = rest;
            return Some(arguments);
        }

        let (quoted, rest) = text[at + 1..].split_once('\'')?;
        match arguments.last_mut() {
            // Two quotes in a row stand for one.
            Some(last) if at == 0 => last.extend(["'", quoted]),
            _ => arguments.push(quoted.to_owned()),
        }
        *text = rest;
    }
}

#[cfg(test)]
mod tests {
    use fake::rand::SeedableRng;

    use super::*;

    #[test]
    fn a_mutated_expression_is_refused_or_generates_text() {
        let valid = [
            "é #{Name.first_name} #{Options.option 'it''s','}'}",
            "#{number.numberBetween '-9223372036854775808','99'}",
            "#{Number.randomDouble '2','1','9'}#{number.randomNumber '9','true'}",
            "#{date.past '99999','9','DAYS'} #{date.birthday '18','99'}",
            "#{regexify '(\\w{9}|[^a]+){9}'} #{bothify '?#'} #{Lorem.characters '9'}",
        ];
        let (mut rng, mut accepted) = (fastrand::Rng::with_seed(1), 0);
        let mut draw = Draw {
            rng: SeedableRng::seed_from_u64(1),
            now_ms: 0,
        };
        for text in valid.iter().cycle().take(5000) {
            let mut chars = Vec::from_iter(text.chars());
            for _ in 0..rng.u8(1..4) {
                let at = rng.usize(..chars.len());
                match rng.u8(..3) {
                    0 => drop(chars.remove(at)),
                    1 => chars.insert(at, chars[at]),
                    _ => chars[at] = chars[rng.usize(..chars.len())],
                }
            }
            if let Ok(template) = Template::parse(&String::from_iter(chars)) {
                assert!(template.generate(&mut draw).len() < 1 << 16);
                accepted += 1;
            }
        }
        assert!((500..4500).contains(&accepted), "{accepted}");
    }
}
