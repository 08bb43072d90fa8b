//! Parses the parameters of a native step.

use std::time::Duration;

use thalweg_text::duration;

use crate::module::Parameters;

/// A parameter is missing, unknown or invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{step}: {problem}")]
pub struct ParameterError {
    pub(super) step: &'static str,
    pub(super) problem: String,
}

/// Tracks which parameters have not been consumed yet.
pub(super) struct ParameterReader<'p> {
    step: &'static str,
    remaining: Vec<(&'p str, &'p str)>,
    known: Vec<&'static str>,
}

impl<'p> ParameterReader<'p> {
    pub(super) fn new(step: &'static str, parameters: &'p Parameters) -> Self {
        let all = parameters.iter();
        Self {
            step,
            remaining: all
                .map(|(name, value)| (name.as_str(), value.as_str()))
                .collect(),
            known: Vec::new(),
        }
    }

    pub(super) fn error(&self, problem: impl Into<String>) -> ParameterError {
        ParameterError {
            step: self.step,
            problem: problem.into(),
        }
    }

    pub(super) fn take(&mut self, name: &'static str) -> Option<String> {
        self.known.push(name);
        let found = self
            .remaining
            .iter()
            .position(|(candidate, _)| *candidate == name)?;
        Some(self.remaining.swap_remove(found).1.to_owned())
    }

    pub(super) fn required(&mut self, name: &'static str) -> Result<String, ParameterError> {
        let value = self.take(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| self.error(format!("the parameter {name} is missing")))
    }

    pub(super) fn number(&mut self, name: &'static str) -> Result<Option<usize>, ParameterError> {
        let Some(text) = self.take(name) else {
            return Ok(None);
        };
        match text.trim().parse() {
            Ok(number) => Ok(Some(number)),
            Err(_) => Err(self.error(format!("{name}: {text} is not a number"))),
        }
    }

    pub(super) fn flag(&mut self, name: &'static str) -> Result<Option<bool>, ParameterError> {
        let Some(text) = self.take(name) else {
            return Ok(None);
        };
        let flag = text.trim().parse();
        flag.map(Some)
            .map_err(|_other| self.error(format!("{name} is true or false")))
    }

    /// A time: `500ms`, `5s`, `10m`, `2h`, `1d`; a bare number is seconds.
    pub(super) fn time(&mut self, name: &'static str) -> Result<Option<Duration>, ParameterError> {
        let Some(text) = self.take(name) else {
            return Ok(None);
        };
        let time = duration::parse_with_unit(&text, "s");
        time.map(Some).ok_or_else(|| {
            self.error(format!(
                "{name}: {text} is not a duration such as 500ms, 5s, 10m, 2h or 1d"
            ))
        })
    }

    /// Rejects any parameter that was not consumed.
    pub(super) fn finish(mut self) -> Result<(), ParameterError> {
        let Some((unknown, _)) = self.remaining.pop() else {
            return Ok(());
        };
        let known = self.known.join(", ");
        Err(self.error(format!(
            "unknown parameter {unknown}; the parameters are {known}"
        )))
    }
}
