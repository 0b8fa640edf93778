//! Conditions in which a role with few permissions performs the actions.

use crate::condition::{Condition, Plan, Scope};
use crate::queries::execute;
use crate::site::{KEYSPACE, STATE_TIMEOUT, Site};
use quorate_tests::until;

const ROLE: &str = "worker";

pub(crate) const CONDITIONS: &[Condition] = &[
    // This is the least that a plain write needs, and too little for a write that reads.
    Condition {
        name: "only_modify",
        plan: use_role,
        begin: |site| Box::pin(create_role(site, &["MODIFY"])),
        ..Condition::HEALTHY
    },
    Condition {
        name: "masked_key",
        plan: |plan| {
            use_role(plan);
            plan.data.has_masked_key = true;
        },
        begin: |site| Box::pin(create_role(site, &["MODIFY", "SELECT", "SELECT_MASKED"])),
        ..Condition::HEALTHY
    },
];

fn use_role(plan: &mut Plan) {
    plan.scope = Scope::RowsAtQuorum;
    plan.may_invalidate = true;
    plan.role = Some(ROLE);
}

async fn create_role(site: &Site, permissions: &[&str]) -> anyhow::Result<()> {
    execute(
        site,
        &format!("CREATE ROLE IF NOT EXISTS {ROLE} WITH LOGIN = true AND PASSWORD = '{ROLE}'"),
    )
    .await?;
    for permission in permissions {
        execute(
            site,
            &format!("GRANT {permission} ON KEYSPACE {KEYSPACE} TO {ROLE}"),
        )
        .await?;
    }
    site.wait_for_live_nodes().await?;
    // The first login to a node hashes the password, and logins that wait for it can be refused.
    for node in site.live_nodes() {
        let client = site.client(node, Some(ROLE))?;
        until("the role can log in", STATE_TIMEOUT, async || {
            client.snapshot().await
        })
        .await?;
    }
    Ok(())
}
