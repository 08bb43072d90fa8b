//! Which parts of a value a job reads.

/// How much of a column is used. What is not used may be left NULL.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Need {
    /// No part of the value is needed.
    #[default]
    Nothing,
    /// Some fields of a ROW, by position. Fields beyond the list are not used.
    Fields(Vec<Need>),
    /// All of it.
    All,
}

impl Need {
    /// Whether any of it is used.
    #[inline]
    pub fn any(&self) -> bool {
        !matches!(self, Self::Nothing)
    }

    /// How much of a ROW's field is used.
    pub fn field(&self, index: usize) -> &Self {
        match self {
            Self::Fields(fields) => fields.get(index).unwrap_or(&Self::Nothing),
            Self::Nothing | Self::All => self,
        }
    }

    /// Adds what another consumer uses.
    pub fn add(&mut self, other: &Self) {
        match (&mut *self, other) {
            (Self::All, _) | (_, Self::Nothing) => {}
            (Self::Nothing, _) | (_, Self::All) => *self = other.clone(),
            (Self::Fields(own), Self::Fields(other)) => {
                own.resize(own.len().max(other.len()), Self::Nothing);
                own.iter_mut()
                    .zip(other)
                    .for_each(|(own, other)| own.add(other));
            }
        }
    }
}
