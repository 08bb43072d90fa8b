//! Long polls and WebSockets.

use std::time::Duration;

use axum::extract::ws::{Message, WebSocket};
use axum::extract::{Path, WebSocketUpgrade};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures_util::{SinkExt, StreamExt};
use tokio::time::Instant;

use super::reader::{Page, Reader, Selection};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Query;
use crate::limits::{CREDENTIALS_TTL, WAIT_MAX};

/// Clients send nothing but control frames.
const INCOMING_BYTES_MAX: usize = 1 << 10;

/// Reads committed records. A search returns after two seconds, with a cursor to continue it.
#[utoipa::path(get, path = "/topics/{topic}/records", tag = "records", params(("topic" = String, Path), Selection),
    responses((status = OK, body = Page), (status = GONE, body = ApiError, description = "The cursor's records are deleted")))]
pub(super) async fn poll(
    caller: Caller,
    Path(topic): Path<String>,
    Query(selection): Query<Selection>,
) -> ApiResult<impl IntoResponse> {
    let wait = Duration::from_millis(selection.wait.unwrap_or(0)).min(WAIT_MAX);
    let mut reader = Reader::open(caller.client(), &topic, &selection).await?;
    Ok((
        [(header::CONTENT_TYPE, "application/json")],
        reader.page(wait).await?,
    ))
}

/// Streams committed records over a WebSocket, as fast as the client takes them.
///
/// Each message is a page. The first comes at once, and an empty one every ten seconds. An error is the last message.
#[utoipa::path(get, path = "/topics/{topic}/stream", tag = "records", params(("topic" = String, Path), Selection),
    responses((status = SWITCHING_PROTOCOLS, body = Page)))]
pub(super) async fn stream(
    caller: Caller,
    Path(topic): Path<String>,
    Query(selection): Query<Selection>,
    upgrade: WebSocketUpgrade,
) -> ApiResult<Response> {
    let mut reader = Reader::open(caller.client(), &topic, &selection).await?;
    // A missing right is an HTTP error, and not a closed socket.
    let first = reader.page(Duration::ZERO).await?;
    let upgrade = upgrade
        .read_buffer_size(INCOMING_BYTES_MAX)
        .max_message_size(INCOMING_BYTES_MAX)
        .max_frame_size(INCOMING_BYTES_MAX);
    Ok(upgrade.on_upgrade(|socket| serve(socket, caller, reader, first)))
}

async fn serve(socket: WebSocket, caller: Caller, mut reader: Reader, first: String) {
    let (mut outgoing, mut incoming) = socket.split();
    let send = async {
        let (mut page, mut checked) = (first, Instant::now());
        loop {
            outgoing.send(Message::text(page)).await?;
            let next = async {
                if checked.elapsed() >= CREDENTIALS_TTL {
                    checked = Instant::now();
                    caller.revalidate().await?;
                    reader.follow_topic().await?;
                }
                reader.page(CREDENTIALS_TTL).await
            };
            match next.await {
                Ok(next) => page = next,
                Err(error) => {
                    outgoing
                        .send(Message::text(serde_json::json!(error).to_string()))
                        .await?;
                    return outgoing.close().await;
                }
            }
        }
    };
    let closed = async { while let Some(Ok(_)) = incoming.next().await {} };
    tokio::select! {
        () = closed => {}
        sent = send => {
            if let Err(error) = sent {
                tracing::debug!(%error, "WebSocket closed");
            }
        }
    }
}
