//! The names of the topics, transactions and groups that belong to jobs. They are those of the pool
//! that this process has joined (ADR 0076).

use std::sync::OnceLock;

use thalweg_client::Pool;

static JOINED: OnceLock<Joined> = OnceLock::new();

/// A pool, with the names of the topics that its jobs share.
struct Joined {
    pool: Pool,
    jobs: String,
    status: String,
    tables: String,
}

impl Joined {
    fn new(pool: Pool) -> Self {
        Self {
            jobs: pool.jobs_topic(),
            status: pool.status_topic(),
            tables: pool.topic("tables"),
            pool,
        }
    }
}

fn joined() -> &'static Joined {
    JOINED.get_or_init(|| Joined::new(Pool::default()))
}

/// Sets the pool of this process. Without this call, it is in the default pool.
///
/// # Panics
/// A name of another pool has been used before.
pub fn join(pool: &Pool) {
    let joined = JOINED.get_or_init(|| Joined::new(pool.clone()));
    assert_eq!(joined.pool, *pool, "a process belongs to one pool");
}

/// The pool of this process.
pub fn pool() -> &'static Pool {
    &joined().pool
}

/// The start of a command that a message advises. Without the pool, it would act on a job of the
/// same name in the default pool.
pub fn program() -> String {
    match pool().is_default() {
        true => "thalweg-flow".to_owned(),
        false => format!("thalweg-flow --pool {}", pool()),
    }
}

/// The topic with a deployment for each job.
pub fn jobs_topic() -> &'static str {
    &joined().jobs
}

/// The topic with the workers' reports on each job.
pub fn status_topic() -> &'static str {
    &joined().status
}

/// The topic with a record for each topic that SQL has created.
pub fn tables_topic() -> &'static str {
    &joined().tables
}

/// Whether a topic belongs to the workers of any pool.
pub fn belongs_to_workers(topic: &str) -> bool {
    Pool::of_topic(topic).is_some()
}

/// The changelog topic of a job.
pub fn topic_name(job: &str) -> String {
    pool().changelog_topic(job)
}

/// The topic that records a reset of a job until it is complete.
pub fn reset_topic(job: &str) -> String {
    pool().topic(&format!("{job}-reset"))
}

/// What the topics start with in which a job's rows wait for its Iceberg tables.
pub fn outbox_prefix(job: &str) -> String {
    pool().topic(&format!("{job}-outbox."))
}

/// What the topics start with that hold the savepoints of a job.
pub fn savepoint_prefix(job: &str) -> String {
    pool().topic(&format!("{job}-savepoint."))
}

/// What the topics start with from which queries read the states of a dataflow.
pub fn state_prefix(job: &str) -> String {
    pool().topic(&format!("{job}-state."))
}

/// The job whose changelog a topic is.
pub fn job_name(topic: &str) -> Option<&str> {
    let (owner, name) = Pool::of_topic(topic)?;
    name.strip_suffix("-changelog").filter(|_| owner == *pool())
}

/// A job's transactional id, and its consumer group where a table names none.
pub fn client_id(job: &str) -> String {
    pool().client_id(job)
}

/// The name by which other systems tell a job from those of other pools, as in a replication slot.
pub fn external_name(job: &str) -> String {
    match pool().is_default() {
        true => job.to_owned(),
        false => format!("{}__{job}", pool()),
    }
}

/// The number that follows `part-` in the names of a job's files, as eight hexadecimal digits.
pub fn file_tag(job: &str, cluster_id: &str) -> u32 {
    thalweg_client::murmur2(format!("{} {cluster_id}", external_name(job)).as_bytes())
}
