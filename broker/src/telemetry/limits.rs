//! The limits of telemetry, as `docs/reference/limits.md` states them.

use std::time::Duration;

/// Bytes that are kept of a name or value that a client chose.
pub(super) const TEXT_BYTES_MAX: usize = 512;

/// Details of one audit event.
pub(super) const DETAILS_MAX: usize = 100;

/// How long repeats of an audit event are only counted.
pub(super) const AUDIT_WINDOW: Duration = Duration::from_secs(60);

/// Distinct events of one class in a window: about 10,000 of 400 bytes.
pub(super) const AUDIT_WINDOW_BYTES: usize = 4 << 20;

/// Audit events that wait for the topic. Half of it is reserved for admin changes.
pub(super) const AUDIT_QUEUE_BYTES: usize = 32 << 20;

/// How long a stopping node waits for its last audit events to be committed.
pub(super) const AUDIT_FLUSH_MAX: Duration = Duration::from_secs(15);

/// How long it waits for each batch of them.
pub(super) const AUDIT_APPEND_MAX: Duration = Duration::from_secs(3);

/// A batch for either topic is closed at this size.
pub(super) const BATCH_BYTES: usize = 128 << 10;

/// The pause after a failed append to the audit topic.
pub(super) const APPEND_BACKOFF: Duration = Duration::from_millis(250);

/// Pieces of a page, client pushes and sets of spans that wait for the telemetry thread.
pub(super) const JOBS_MAX: usize = 32;

/// Compressed bytes that wait for the OTLP receiver, and as many for the metrics topic.
pub(super) const QUEUE_BYTES: usize = 8 << 20;

/// Resources in a client's push. The Java client sends one for each sample.
pub(super) const PUSH_RESOURCES_MAX: usize = 20_000;

/// JSON that one push may become. Every record repeats the client's labels.
pub(super) const PUSH_JSON_BYTES_MAX: usize = 8 << 20;

/// How often spans are exported.
pub(super) const SPANS_INTERVAL: Duration = Duration::from_secs(1);

/// Spans in that time.
pub(super) const SPANS_MAX: usize = 2_048;

/// The time for one OTLP request.
pub(super) const OTLP_TIMEOUT: Duration = Duration::from_secs(10);

/// The pauses before the retries of an OTLP request, in seconds.
pub(super) const OTLP_BACKOFF_SECONDS: [u64; 3] = [1, 2, 4];

/// The longest `Retry-After` of an OTLP receiver that is honoured.
pub(super) const OTLP_RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

/// A failing destination is logged at most this often.
pub(super) const WARNING_INTERVAL: Duration = Duration::from_secs(60);
