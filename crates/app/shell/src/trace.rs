//! Formats a receipt as a timeline, like the trace table of cqlsh.

use crate::format::{OutputFormat, Screen, printer};
use quorate_client::{ColumnSpec, DetailedReceipt, Receipt, ReplicaReceipt, Row, Value};
use quorate_value::Scalar;
use std::io;
use std::io::Write;
use std::sync::Arc;

/// An event of a request.
struct Event {
    activity: String,
    source: String,
    micros: Option<u64>,
}

/// Writes the timeline of a request, and the rows and tombstones that it read.
pub(crate) fn write_trace(
    out: &mut dyn Write,
    receipt: &DetailedReceipt,
    screen: Screen,
) -> io::Result<()> {
    write_timeline(out, receipt, screen)?;
    if let Some((rows, tombstones)) = receipt.rows_scanned().zip(receipt.tombstones_scanned()) {
        writeln!(
            out,
            "Rows scanned: {rows}. Tombstones scanned: {tombstones}."
        )?;
    }
    Ok(())
}

/// Writes the coordinator's steps and the replicas' responses in time order.
fn write_timeline(out: &mut dyn Write, receipt: &Receipt, screen: Screen) -> io::Result<()> {
    let columns: Arc<[ColumnSpec]> = [
        ("activity", Scalar::Text),
        ("source", Scalar::Text),
        ("source_elapsed", Scalar::Bigint),
    ]
    .into_iter()
    .map(|(name, scalar)| ColumnSpec {
        keyspace: String::new(),
        table: String::new(),
        name: name.to_owned(),
        cql_type: scalar.into(),
    })
    .collect();
    let rows: Vec<Row> = events(receipt)
        .into_iter()
        .map(|event| {
            let micros = event.micros.and_then(|micros| i64::try_from(micros).ok());
            let values = vec![
                event.activity.into(),
                event.source.into(),
                micros.map_or(Value::Null, Value::Integer),
            ];
            Row::new(Arc::clone(&columns), values)
        })
        .collect();
    writeln!(out, "\nRequest trace (times in microseconds):")?;
    let mut printer = printer(OutputFormat::Table, screen);
    printer.page(out, &columns, &rows)?;
    printer.end(out, None)
}

fn events(receipt: &Receipt) -> Vec<Event> {
    let steps = receipt.steps.iter().map(|step| Event {
        activity: step.name.clone(),
        source: "coordinator".to_owned(),
        micros: Some(step.micros),
    });
    let replicas = receipt.replicas.iter().map(|replica| Event {
        activity: format!("replica: {}", answer(replica)),
        source: replica.address.clone(),
        micros: (replica.micros > 0).then_some(replica.micros),
    });
    let mut events: Vec<Event> = steps.chain(replicas).collect();
    // Events without a time come last.
    events.sort_by_key(|event| event.micros.unwrap_or(u64::MAX));
    events
}

fn answer(replica: &ReplicaReceipt) -> &str {
    match (replica.answer.as_str(), replica.asked, replica.alive) {
        ("", true, _) => "no answer",
        ("", false, true) => "not asked",
        ("", false, false) => "down",
        (answer, _, _) => answer,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_client::{HostId, StepReceipt};
    use uuid::Uuid;

    #[test]
    fn trace_events_are_sorted_by_time() {
        let replica = |address: &str, answer: &str, micros| ReplicaReceipt {
            host_id: HostId(Uuid::nil()),
            address: address.to_owned(),
            datacenter: "dc1".to_owned(),
            asked: micros > 0,
            alive: true,
            answer: answer.to_owned(),
            micros,
        };
        let step = |name: &str, micros| StepReceipt {
            name: name.to_owned(),
            micros,
        };
        let receipt = Receipt {
            replicas: vec![replica("b:1", "", 0), replica("a:1", "data", 310)],
            steps: vec![step("choose replicas", 20), step("read from replicas", 400)],
            ..Receipt::default()
        };
        let mut out = Vec::new();
        write_timeline(&mut out, &receipt, Screen::default()).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            r"
Request trace (times in microseconds):

 activity           | source      | source_elapsed
--------------------+-------------+----------------
 choose replicas    | coordinator |             20
 replica: data      | a:1         |            310
 read from replicas | coordinator |            400
 replica: not asked | b:1         |           null

"
        );
    }
}
