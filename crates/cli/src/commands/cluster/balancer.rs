//! Requests to the controller's balancer, and the progress of what they start.

use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration};
use serde::Serialize;
use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::describe_balance_response::BalanceMove;
use thalweg_wire::messages::{
    AlterBalanceRequest, DescribeBalanceRequest, DescribeBalanceResponse,
};
use tokio::time::{Instant, sleep};

use crate::client::{ClientError, check_text};
use crate::failure::Failure;
use crate::limits::REASSIGNMENT_NOTICE_INTERVAL;
use crate::output::{Row, counted, list};
use crate::session::Session;

/// The pause between two checks of a reassignment or a voter change.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The time until the first notice of progress.
const FIRST_NOTICE_DELAY: Duration = Duration::from_secs(3);

#[derive(Serialize)]
pub(super) struct ReassignmentRow {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) from: Vec<i32>,
    pub(super) to: Vec<i32>,
    pub(super) reason: String,
    pub(super) bytes: Option<i64>,
    /// `None` until the move has started.
    pub(super) copied_bytes: Option<i64>,
}

impl Row for ReassignmentRow {
    const HEADERS: &'static [&'static str] =
        &["TOPIC", "PARTITION", "FROM", "TO", "COPY", "REASON"];

    fn cells(&self) -> Vec<String> {
        let total = self.bytes.map_or_else(|| "-".to_owned(), size);
        vec![
            self.topic.clone(),
            self.partition.to_string(),
            list(&self.from),
            list(&self.to),
            match self.copied_bytes {
                Some(copied) => format!("{} of {total}", size(copied)),
                None => total,
            },
            self.reason.clone(),
        ]
    }
}

impl From<&BalanceMove> for ReassignmentRow {
    fn from(described: &BalanceMove) -> Self {
        Self {
            topic: described.topic.to_string(),
            partition: described.partition_index,
            from: described.from_nodes.clone(),
            to: described.to_nodes.clone(),
            reason: described.reason.to_string(),
            bytes: Some(described.total_bytes),
            copied_bytes: described.is_running.then_some(described.copied_bytes),
        }
    }
}

/// A plan that has not started.
pub(super) struct Preview {
    pub(super) rows: Vec<ReassignmentRow>,
    /// The number of moves, of which `rows` may list only the first.
    pub(super) moves: i32,
    /// What prevents further moves.
    pub(super) stalls: Vec<String>,
    pub(super) notices: Vec<String>,
}

pub(super) fn size(bytes: i64) -> String {
    HumanBytes(bytes.unsigned_abs()).to_string()
}

/// Whether the brokers have a balancer, which those of Apache Kafka lack.
pub(super) async fn is_available(session: &Session) -> Result<bool, Failure> {
    let connection = session.client.any().await?;
    Ok(connection.version_of(ApiKey::DescribeBalance).is_ok())
}

pub(super) async fn require(session: &Session) -> Result<(), Failure> {
    if is_available(session).await? {
        return Ok(());
    }
    Err(Failure::new("this cluster has no balancer").why("only Thalweg's brokers have one"))
}

pub(super) fn request(action: &str, nodes: &[i32]) -> AlterBalanceRequest {
    AlterBalanceRequest {
        action: action.into(),
        nodes: nodes.to_vec(),
        ..AlterBalanceRequest::default()
    }
}

/// Repeats a request while the controller changes. All requests to the balancer are idempotent.
async fn across_failover<T>(
    session: &Session,
    send: impl AsyncFn() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let deadline = Instant::now() + session.timeout;
    loop {
        match send().await {
            Err(error)
                if Instant::now() < deadline
                    && matches!(
                        error.code(),
                        Some(ErrorCode::NotController | ErrorCode::RequestTimedOut)
                    ) =>
            {
                sleep(POLL_INTERVAL).await;
            }
            result => return result,
        }
    }
}

pub(super) async fn alter(
    session: &mut Session,
    request: &AlterBalanceRequest,
) -> Result<(), ClientError> {
    let subject = format!("cannot {}", request.action.replace('-', " "));
    let send = async || {
        let response = session.client.send(request).await?;
        check_text(
            response.error_code,
            response.error_message.as_ref(),
            &subject,
        )?;
        Ok(response.warnings)
    };
    for warning in across_failover(session, send).await? {
        session.out.notice(format!("warning: {warning}"));
    }
    Ok(())
}

async fn describe(
    session: &Session,
    request: &DescribeBalanceRequest,
) -> Result<DescribeBalanceResponse, ClientError> {
    let send = async || {
        let response = session.client.send(request).await?;
        check_text(
            response.error_code,
            response.error_message.as_ref(),
            "cannot describe the balance",
        )?;
        Ok(response)
    };
    across_failover(session, send).await
}

/// The progress, and what each broker holds.
pub(super) async fn describe_nodes(
    session: &Session,
) -> Result<DescribeBalanceResponse, ClientError> {
    let request = DescribeBalanceRequest {
        include_nodes: true,
        ..DescribeBalanceRequest::default()
    };
    describe(session, &request).await
}

/// The moves that a rebalance or a drain would cause.
pub(super) async fn preview(
    session: &Session,
    request: &AlterBalanceRequest,
) -> Result<Preview, Failure> {
    let request = DescribeBalanceRequest {
        include_nodes: true,
        preview_rebalance: request.nodes.is_empty(),
        preview_drain: request.nodes.clone(),
        replicas_min: request.replicas_min,
        fewer_replicas: request.fewer_replicas,
    };
    let plan = describe(session, &request).await?;

    let mut notices = Vec::new();
    let excluded = plan.nodes.iter().filter(|node| {
        node.state.as_str() != "up" && !request.preview_drain.contains(&node.node_id)
    });
    notices.extend(excluded.map(|node| {
        format!(
            "node {} ({}) gets no replicas in this plan",
            node.node_id, node.state
        )
    }));
    if usize::try_from(plan.moves_left) != Ok(plan.moves.len()) {
        notices.push(format!(
            "only the first {} moves are listed",
            plan.moves.len()
        ));
    }
    if plan.moves_left > 0 {
        notices.push(format!(
            "{}, with {} to copy",
            counted(plan.moves_left, "move"),
            size(plan.bytes_left)
        ));
    }

    Ok(Preview {
        rows: plan.moves.iter().map(ReassignmentRow::from).collect(),
        moves: plan.moves_left,
        stalls: plan.stalls.iter().map(ToString::to_string).collect(),
        notices,
    })
}

/// Shows the progress until the drains of these nodes have ended, or the rebalance if there are
/// none. Returns the number of moves.
pub(super) async fn follow(session: &mut Session, drained: &[i32]) -> Result<i32, Failure> {
    let mut next_notice = Instant::now() + FIRST_NOTICE_DELAY;
    let mut hint = Some("the controller continues if you end this command");
    let (mut done_earlier, mut done) = (0, None);
    loop {
        sleep(POLL_INTERVAL).await;
        let status = describe(session, &DescribeBalanceRequest::default()).await?;

        // A new controller counts from zero.
        done_earlier += done
            .take()
            .filter(|&done| status.moves_done < done)
            .unwrap_or(0);
        done = (status.moves_left > 0).then_some(status.moves_done);
        let is_pending = match drained {
            [] => status.is_rebalancing,
            nodes => nodes
                .iter()
                .any(|node| status.draining_nodes.contains(node)),
        };
        if !is_pending {
            return Ok(done_earlier + status.moves_done);
        }

        if Instant::now() >= next_notice {
            next_notice = Instant::now() + REASSIGNMENT_NOTICE_INTERVAL;
            session.out.notice(progress(&status));
            for line in status
                .stalls
                .iter()
                .map(|stall| stall.as_str())
                .chain(hint.take())
            {
                session.out.notice(line);
            }
        }
    }
}

/// The progress in one line.
pub(super) fn progress(status: &DescribeBalanceResponse) -> String {
    if status.moves_left == 0 {
        return "nothing is moving".to_owned();
    }

    let time_left = u64::try_from(status.time_left_ms).map(|millis| {
        format!(
            ", about {} left",
            HumanDuration(Duration::from_millis(millis))
        )
    });
    format!(
        "{} of {} done, {} to copy{}",
        status.moves_done,
        counted(status.moves_done.saturating_add(status.moves_left), "move"),
        size(status.bytes_left),
        time_left.unwrap_or_default()
    )
}
