//! The data directories: their identity, ownership, marker files and free space.

pub(crate) mod data_dir;
pub(crate) mod directories;
pub(crate) mod extra_dirs;
pub(crate) mod file_identity;
mod foreign;
pub(crate) mod history;
pub(crate) mod marker;
pub(crate) mod privileges;
pub(crate) mod set_aside;
pub(crate) mod small_file;
pub(crate) mod staging;
pub(crate) mod volume;
