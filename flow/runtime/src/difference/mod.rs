//! Tables of any size on disk, and the changes that turn one into another.
//!
//! An upgrade, a reset, a savepoint and the verification of a takeover all compare tables this way.
//!
//! For example, a table without a key has the rows `a, a, b`, and should have `a, c`. Each version
//! is a [`RowSet`], which counts equal rows. Their [`Difference`] first removes one `a` and the `b`,
//! and then adds `c`. The other `a` is not written again.

mod changes;
mod excerpt;
mod identity;
mod row_set;
mod variants;
mod views;

pub(crate) use changes::Difference;
pub(crate) use excerpt::Excerpt;
pub(crate) use identity::Identity;
pub(crate) use row_set::{Entry, RowSet};
pub(crate) use views::{ViewIdentities, Views};
