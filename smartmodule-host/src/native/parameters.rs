//! Parameters of a native step, each taken once.

use std::time::Duration;

use thalweg_model::parse_short_time;

use crate::module::Parameters;

/// A parameter that is missing, unknown or means nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{step}: {problem}")]
pub struct ParameterError {
    step: &'static str,
    problem: String,
}

/// What was given, less what was taken.
pub(super) struct Given<'p> {
    step: &'static str,
    left: Vec<(&'p str, &'p str)>,
    known: Vec<&'static str>,
}

impl<'p> Given<'p> {
    pub(super) fn new(step: &'static str, parameters: &'p Parameters) -> Self {
        let all = parameters.iter();
        Self {
            step,
            left: all
                .map(|(name, value)| (name.as_str(), value.as_str()))
                .collect(),
            known: Vec::new(),
        }
    }

    pub(super) fn wrong(&self, problem: impl Into<String>) -> ParameterError {
        ParameterError {
            step: self.step,
            problem: problem.into(),
        }
    }

    pub(super) fn take(&mut self, name: &'static str) -> Option<String> {
        self.known.push(name);
        let found = self.left.iter().position(|(given, _)| *given == name)?;
        Some(self.left.swap_remove(found).1.to_owned())
    }

    pub(super) fn required(&mut self, name: &'static str) -> Result<String, ParameterError> {
        let value = self.take(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| self.wrong(format!("the parameter {name} is missing")))
    }

    pub(super) fn number(&mut self, name: &'static str) -> Result<Option<usize>, ParameterError> {
        let Some(text) = self.take(name) else {
            return Ok(None);
        };
        match text.trim().parse() {
            Ok(number) => Ok(Some(number)),
            Err(_) => Err(self.wrong(format!("{name}: {text} is not a number"))),
        }
    }

    /// A time: `500ms`, `5s`, `10m`, `2h`, `1d`; a bare number is seconds.
    pub(super) fn time(&mut self, name: &'static str) -> Result<Option<Duration>, ParameterError> {
        let Some(text) = self.take(name) else {
            return Ok(None);
        };
        let time = parse_short_time(&text);
        time.map(Some).ok_or_else(|| {
            self.wrong(format!(
                "{name}: {text} is not a duration such as 500ms, 5s, 10m, 2h or 1d"
            ))
        })
    }

    /// Refuses what nobody took.
    pub(super) fn finish(mut self) -> Result<(), ParameterError> {
        let Some((unknown, _)) = self.left.pop() else {
            return Ok(());
        };
        let known = self.known.join(", ");
        Err(self.wrong(format!(
            "unknown parameter {unknown}; the parameters are {known}"
        )))
    }
}
