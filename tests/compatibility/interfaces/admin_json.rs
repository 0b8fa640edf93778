//! Compares the output of `quorate admin` with `--output json`. The verbs that print a report are in `reports.rs`.

use super::admin_mock::Fields;
use super::baseline::Facts;
use super::json_shape::shape;
use super::{admin_mock, baseline, cli, reports};
use anyhow::ensure;
use quorate_tests::program;
use tokio::process::Command;

/// Every verb, and every variant of a verb that has its own output. `ID` stands for a host id.
const VERBS: &[&str] = &[
    "apply leave",
    "apply leave absent --if-member",
    "apply rack rack2",
    "apply rebalance",
    "apply remove ID",
    "apply replication shop dc1=3",
    "backup archive main",
    "backup delete main/id",
    "backup init main",
    "backup list main",
    "backup prune main --keep 1",
    "backup prune main --keep 1 --dry-run",
    "backup run main",
    "backup run main --datacenter dc1",
    "backup schedule main",
    "backup verify main",
    "compact",
    "consumers drop shop.carts search",
    "consumers list shop.carts",
    "consumers reset shop.carts search --to oldest",
    "consumers retain shop.carts search 30d",
    "describecluster",
    "drain",
    "finalize",
    "flush",
    "getendpoints shop carts ada",
    "gossipinfo",
    "job cancel 1",
    "job list",
    "job pause 1",
    "job resume 1",
    "job wait 1",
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
    "restore main",
    "restore main --dry-run",
    "ring",
    "snapshot create first",
    "snapshot drop first",
    "snapshot list",
    "staleness",
    "staleness shop.carts",
    "status",
    "status shop",
    "tablestats",
    "tasks cancel 1",
    "undrop shop",
    "verify",
    "verify --accept-loss",
    "whatif shop.carts --read ONE",
];

/// The verbs that are refused unless a node is fenced.
const RECOVERY_VERBS: &[&str] = &["accept-data-loss ID"];

async fn run(address: &str, verb: &str) -> anyhow::Result<String> {
    let arguments = verb.replace("ID", "00000000-0000-0000-0000-000000000001");
    let output = Command::from(program()?)
        .args(["admin", "--output", "json", "--host", address])
        .args(arguments.split(' '))
        .output()
        .await?;
    // `verify` and `repair` exit with 3 if the mock's responses describe a failure.
    ensure!(
        output.status.success()
            || (matches!(verb, "verify" | "verify --accept-loss" | "repair")
                && output.status.code() == Some(3)),
        "`admin {verb}` failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8(output.stdout)?;
    ensure!(
        text.lines().count() == 1,
        "`admin {verb}` must print one line: {text}"
    );
    // The mock fills strings with its address, and some of them become keys.
    Ok(text.replace(address, "*"))
}

#[tokio::test]
async fn admin_verbs_print_their_released_keys() -> anyhow::Result<()> {
    if baseline::is_recording() {
        for name in cli::subcommands("quorate admin")? {
            let is_listed = VERBS
                .iter()
                .chain(RECOVERY_VERBS)
                .chain(reports::VERBS)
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
    let fenced = admin_mock::start(Fields::Fenced).await?;
    for verb in RECOVERY_VERBS {
        facts.extend(shape(verb, &run(&fenced, verb).await?)?);
    }
    baseline::check("admin_json", &facts)
}
