//! Fits the default memory budgets to the limit of the process's container.

use std::sync::LazyLock;

/// The default of `--memory`.
pub(crate) static JOB_MEMORY: LazyLock<String> = LazyLock::new(|| share(limit(), 2, 512));

/// The default of `--query-memory`.
#[cfg(feature = "query")]
pub(crate) static QUERY_MEMORY: LazyLock<String> = LazyLock::new(|| share(limit(), 4, 256));

fn limit() -> u64 {
    thalweg_client::cgroup::memory_limit().unwrap_or(u64::MAX)
}

fn share(limit: u64, divisor: u64, megabytes_max: u64) -> String {
    format!("{}MB", ((limit >> 20) / divisor).clamp(32, megabytes_max))
}

/// Warns if these jobs, with a budget of `bytes` each, may use more than the container has.
pub(crate) fn check_budget(bytes: usize, jobs: usize) {
    if (bytes as u64).saturating_mul(jobs as u64) >= limit() {
        tracing::warn!(
            "--memory applies to each job, and with {jobs} of them it is not below the container's limit of {} MB, \
             so large state can get the process killed; set it to {}, or add workers",
            limit() >> 20,
            share(limit(), 2 * jobs as u64, 512)
        );
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_budget_is_a_share_of_a_small_limit() {
        let shares = [1 << 20, 256 << 20, u64::MAX].map(|limit| super::share(limit, 2, 512));
        assert_eq!(shares, ["32MB", "128MB", "512MB"]);
    }
}
