//! Periodically sends the node's metrics to the metrics topic and the OTLP receiver.

use std::rc::Rc;

use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::{Body, Exporter, Names, write};

/// Pushes the metrics periodically. Returns at once if no destination is configured.
pub(crate) async fn push_metrics(exporter: Exporter) {
    let Some(pipeline) = exporter.telemetry.pipeline.clone() else {
        return;
    };
    let exporter = Rc::new(exporter);
    let period = exporter.config.telemetry().interval;
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let (sender, mut pieces) = mpsc::channel(1);
        let time = exporter.clock.now().wall;
        let written = async { write(&exporter, Names::Shown, &mut Body(sender)).await };
        let (_cannot_fail, ()) = tokio::join!(written, async {
            while let Some(piece) = pieces.recv().await {
                pipeline.export_page(piece, time).await;
            }
        });
    }
}
