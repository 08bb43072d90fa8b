//! The names of the topics, transactions and groups that belong to jobs.

/// The changelog topic of a job.
pub fn topic_name(job: &str) -> String {
    format!("_flow-{job}-changelog")
}

/// What the topics start with in which a job's rows wait for its Iceberg tables.
pub fn outbox_prefix(job: &str) -> String {
    format!("_flow-{job}-outbox.")
}

/// The job whose changelog a topic is.
pub fn job_name(topic: &str) -> Option<&str> {
    topic.strip_prefix("_flow-")?.strip_suffix("-changelog")
}

/// A job's transactional id, and its consumer group where a table names none.
pub fn client_id(job: &str) -> String {
    format!("thalweg-flow-{job}")
}

/// Holds a deployment for each job.
pub const JOBS_TOPIC: &str = "_flow-jobs";
