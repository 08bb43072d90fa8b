//! Users' operators are written against this crate, so its interface may only grow. `uses.in` has
//! a use of each public item, and stops compiling if a path, a signature or a field changes.

#![expect(unused, clippy::all, reason = "the uses are never run")]

include!("uses.in");
