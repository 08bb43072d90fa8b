//! `table.exec.emit.late-fire.*`, with which a group window takes rows after its end.

use flow_model::parse_duration_ms;

use crate::Settings;

/// How a group window treats the rows that come after its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LateFiring {
    /// How far the watermark may pass the window's end before such rows are dropped.
    pub lateness_ms: i64,
    /// The time between such a row and the updated result.
    pub delay_ms: i64,
}

impl Settings {
    /// Returns how group windows fire late, if they do. As in Flink, the lateness has no effect
    /// otherwise, and its default is the time to live.
    pub fn late_firing(&self) -> Option<LateFiring> {
        let get = |name: &str| self.all.get(&format!("table.exec.emit.{name}"));
        let duration = |name| parse_duration_ms(get(name)?).ok();
        let is_enabled = get("late-fire.enabled").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        (is_enabled && !self.batch).then(|| LateFiring {
            lateness_ms: (duration("allow-lateness").or(self.state_ttl_ms)).unwrap_or(0),
            delay_ms: duration("late-fire.delay").unwrap_or(0),
        })
    }
}
