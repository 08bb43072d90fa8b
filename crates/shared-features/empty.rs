//! This package has no code. Its manifest explains what it is for.
