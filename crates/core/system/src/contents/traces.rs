//! Rows of `system_traces`: the sessions and events of traced requests.

use crate::Snapshot;
use crate::rows::{TableBuilder, bigint, inet, int, port, text, text_map, uuid};
use std::time::Duration;

pub(super) fn sessions(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for trace in &snapshot.traces {
        let mut values = vec![
            ("session_id", uuid(trace.id)),
            ("command", text("QUERY")),
            ("coordinator", inet(trace.coordinator.ip())),
            ("coordinator_port", port(trace.coordinator.port())),
            ("duration", micros(trace.duration)),
            ("parameters", text_map(&trace.parameters)),
            ("request", text(&trace.request)),
            ("started_at", bigint(trace.started_millis)),
        ];
        if let Some(client) = trace.client {
            values.push(("client", inet(client)));
        }
        rows.put(&values);
    }
}

pub(super) fn events(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for trace in &snapshot.traces {
        for event in &trace.events {
            rows.put(&[
                ("session_id", uuid(trace.id)),
                ("event_id", uuid(event.id)),
                ("activity", text(&event.activity)),
                ("source", inet(event.source.ip())),
                ("source_elapsed", micros(event.elapsed)),
                ("source_port", port(event.source.port())),
                ("thread", text(event.thread)),
            ]);
        }
    }
}

fn micros(duration: Duration) -> crate::rows::WireValue {
    int(i32::try_from(duration.as_micros()).unwrap_or(i32::MAX))
}
