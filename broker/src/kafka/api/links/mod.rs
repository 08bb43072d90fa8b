//! Links to other clusters. Kafka has no such requests; `thalweg link` sends them.

pub(super) mod alter_link;
pub(super) mod describe_links;
