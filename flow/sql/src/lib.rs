//! Flink SQL to a plan.
