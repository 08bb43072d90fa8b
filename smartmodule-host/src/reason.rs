//! Why a step rejects a record, with and without what may quote that record.

/// The reason for a refusal.
#[derive(Clone, Debug)]
pub(crate) struct Reason {
    pub(crate) text: String,
    /// What can be said without the record's content, if `text` may quote it.
    summary: Option<String>,
    /// Whether the step cannot work with the record's schema at all.
    pub(crate) is_unbound: bool,
}

impl Reason {
    /// A reason that does not depend on what the record's fields hold.
    pub(crate) fn plain(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            summary: None,
            is_unbound: false,
        }
    }

    /// The step cannot work with the record's schema.
    pub(crate) fn unbound(text: String) -> Self {
        Self {
            is_unbound: true,
            ..Self::plain(text)
        }
    }

    /// A reason whose details may quote the record.
    pub(crate) fn quoting(summary: String, details: &str) -> Self {
        Self {
            text: format!("{summary}: {details}"),
            summary: Some(summary),
            is_unbound: false,
        }
    }

    /// The error of a module or of a program such as a `jq` filter.
    pub(crate) fn of_program(text: String) -> Self {
        Self {
            text,
            summary: Some("it rejected the record".to_owned()),
            is_unbound: false,
        }
    }

    /// The text for a chain that hides parts of its records.
    pub(crate) fn discreet(&self) -> String {
        self.summary.as_ref().map_or_else(
            || self.text.clone(),
            |summary| format!("{summary} (the details may quote what the transforms hide)"),
        )
    }
}
