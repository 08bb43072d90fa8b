//! Watches: all objects of a kind, then what changes, for as long as the client is there.

use std::rc::Rc;

use thalweg_wire::fluvio::api::frame_head;
use thalweg_wire::fluvio::objects::Kind;

use super::super::directory::Restricted;
use super::Session;

pub(super) async fn serve(session: &Rc<Session>, kind: Kind, (version, id): (i16, i32)) {
    let mut known = None;
    let mut restricted = session.kafka.rights().map(Restricted::new);
    loop {
        let changed = session.directory.changed();
        let news =
            session
                .directory
                .news((kind, version), session.reached, known, restricted.as_mut());
        if let Some(news) = news {
            known = Some(news.revision);
            match frame_head(id, news.body.len()) {
                Ok(head) => {
                    // The body is the same for all who watch.
                    session.outbox.put_frame(head);
                    session.outbox.put_frame(news.body);
                }
                Err(error) => tracing::error!(%error, "cannot encode a Fluvio watch response"),
            }
        }
        changed.await;
    }
}
