//! Compares the output of every `quorate admin` verb with `--output json`.

use super::admin_mock::Fields;
use super::baseline::Facts;
use super::json_shape::shape;
use super::{admin_mock, baseline, cli};
use anyhow::ensure;
use quorate_tests::program;
use tokio::process::Command;

/// Every verb, and every variant of a verb that has its own output. `ID` stands for a host id.
const VERBS: &[&str] = &[
    "apply leave",
    "apply rack rack2",
    "apply rebalance",
    "apply remove ID",
    "apply replication shop dc1=3",
    "compact",
    "describecluster",
    "drain",
    "finalize",
    "flush",
    "getendpoints shop carts ada",
    "gossipinfo",
    "leave",
    "listpendinghints",
    "movement",
    "movement abort",
    "movement pause",
    "movement resume",
    "plan join",
    "plan leave",
    "plan rack rack2",
    "plan rebalance",
    "plan remove ID",
    "plan replication shop dc1=3",
    "recover ID",
    "remove ID",
    "repair",
    "repair --why",
    "restart",
    "restart --rolling",
    "ring",
    "status",
    "status shop",
    "tablestats",
];

async fn run(address: &str, verb: &str) -> anyhow::Result<String> {
    let arguments = verb.replace("ID", "00000000-0000-0000-0000-000000000001");
    let output = Command::from(program()?)
        .args(["admin", "--output", "json", "--host", address])
        .args(arguments.split(' '))
        .output()
        .await?;
    ensure!(
        output.status.success(),
        "`admin {verb}` failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8(output.stdout)?;
    ensure!(
        text.lines().count() == 1,
        "`admin {verb}` must print one line: {text}"
    );
    Ok(text)
}

#[tokio::test]
async fn admin_verbs_print_their_released_keys() -> anyhow::Result<()> {
    if baseline::is_recording() {
        for name in cli::subcommands("quorate admin")? {
            let is_listed = VERBS
                .iter()
                .any(|verb| verb.split(' ').next() == Some(&name));
            ensure!(is_listed, "add `{name}` to VERBS before recording");
        }
    }
    let set = admin_mock::start(Fields::Set).await?;
    let absent = admin_mock::start(Fields::Absent).await?;
    let mut facts = Facts::new();
    for verb in VERBS {
        facts.extend(shape(verb, &run(&set, verb).await?)?);
        // A restart is refused unless the status shows all nodes as up.
        if !verb.starts_with("restart") {
            facts.extend(shape(
                &format!("{verb} (no values)"),
                &run(&absent, verb).await?,
            )?);
        }
    }
    baseline::check("admin_json", &facts)
}
