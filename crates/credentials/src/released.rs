//! Methods under the names that earlier releases gave them. The project itself calls none of them.

use std::num::NonZeroU32;

use crate::sasl::{Mechanism, ScramKeys};

impl ScramKeys {
    #[doc(hidden)]
    pub fn of_nobody(
        mechanism: Mechanism,
        secret: &str,
        name: &str,
        iterations: NonZeroU32,
    ) -> Self {
        Self::for_unknown_user(mechanism, secret, name, iterations)
    }
}
