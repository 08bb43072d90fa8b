//! Methods under the names that earlier releases gave them. The project itself calls none of them.

use crate::chain::Chain;
use crate::module::Module;
use crate::session::Session;

impl Chain {
    #[doc(hidden)]
    pub fn bad_marks(&self) -> u32 {
        self.penalty_points()
    }
}

impl Module {
    #[doc(hidden)]
    pub fn bad_marks(&self) -> u32 {
        self.penalty_points()
    }
}

impl Session {
    #[doc(hidden)]
    pub fn bad_marks(&self) -> u32 {
        self.penalty_points()
    }
}
