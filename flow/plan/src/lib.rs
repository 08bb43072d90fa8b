//! The operator graph of a job.
