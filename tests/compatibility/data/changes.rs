//! Reads a change feed with `quorate changes`. The fixture generator and the tests share this file.

use anyhow::ensure;
use quorate_tests::{SUPERUSER, SUPERUSER_PASSWORD};
use serde_json::Value;
use std::path::Path;
use tokio::process::Command;

/// The fields that a change gets when it is published, which may happen after a fixture was archived.
const PUBLICATION_FIELDS: [&str; 2] = ["offset", "time"];

/// Returns the events up to the end of a feed, as `program` prints them. `arguments` are separated by spaces.
pub(crate) async fn read(
    program: &Path,
    address: &str,
    arguments: &str,
) -> anyhow::Result<Vec<Value>> {
    let output = Command::new(program)
        .arg("changes")
        .args(arguments.split(' '))
        .args(["--stop-at-end", "--host", address, "--username", SUPERUSER])
        .env_clear()
        .env("QUORATE_PASSWORD", SUPERUSER_PASSWORD)
        .kill_on_drop(true)
        .output()
        .await?;
    ensure!(output.status.success(), "changes {arguments}: {output:?}");
    let lines = str::from_utf8(&output.stdout)?.lines();
    Ok(lines.map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// Removes what differs between two reads of the same data. A feed orders only the changes of each partition.
pub(crate) fn normalize(mut events: Vec<Value>) -> Vec<Value> {
    for event in events.iter_mut().filter_map(Value::as_object_mut) {
        event.retain(|name, _| !PUBLICATION_FIELDS.contains(&name.as_str()));
    }
    events.sort_by_cached_key(|event| {
        ["type", "key"].map(|name| event.get(name).map(Value::to_string))
    });
    events
}
