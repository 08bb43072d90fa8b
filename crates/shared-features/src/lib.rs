//! Has no code. Its manifest gives the libraries that both programs use the same features in both
//! workspaces, so that cargo compiles them once when the programs share a target directory.
