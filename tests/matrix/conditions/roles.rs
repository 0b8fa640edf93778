//! Conditions in which a role with few permissions performs the actions. Rule 4 is checked under them.

use crate::condition::{Condition, Grants, Plan, Retry, Scope};
use crate::exposure;
use crate::operations::audited_tables;
use crate::queries::execute;
use crate::site::{KEYSPACE, STATE_TIMEOUT, Site};
use quorate_tests::until;
use quorate_types::Permission::{self, Modify, Select, SelectMasked, Unmask};

const ROLE: &str = "worker";

const WITH_ROLE: Condition = Condition {
    begin: |site| Box::pin(create_role(site)),
    ..Condition::HEALTHY
};
/// The second attempt is that of the same client on the same node, so it cannot be combined with other retries.
const WITH_REVOCATION: Condition = Condition {
    after_attempts: |site| Box::pin(revoke(site)),
    is_pairable: false,
    ..WITH_ROLE
};

pub(crate) const UNMASK_REVOKED: Condition = Condition {
    name: "unmask_revoked",
    plan: |plan| {
        use_role(plan, &[Select, SelectMasked, Unmask], &[Unmask]);
        plan.data.has_masked_key = true;
    },
    ..WITH_REVOCATION
};

pub(crate) const CONDITIONS: &[Condition] = &[
    // A denial is decided before any other node is asked, so no other condition can affect it.
    Condition {
        name: "no_permission",
        plan: |plan| {
            use_role(plan, &[], &[]);
            plan.scope = Scope::Everything;
            plan.configure(|setup| setup.set(&format!("audit_roles={ROLE}")));
        },
        is_pairable: false,
        ..WITH_ROLE
    },
    // This is the least that a plain write needs, and too little for a write that reads.
    Condition {
        name: "only_modify",
        plan: |plan| use_role(plan, &[Modify], &[]),
        ..WITH_ROLE
    },
    Condition {
        name: "only_select",
        plan: |plan| use_role(plan, &[Select], &[]),
        ..WITH_ROLE
    },
    Condition {
        name: "masked_key",
        plan: |plan| {
            use_role(plan, &[Modify, Select, SelectMasked], &[]);
            plan.data.has_masked_key = true;
        },
        ..WITH_ROLE
    },
    Condition {
        name: "access_revoked",
        plan: |plan| use_role(plan, &[Modify, Select], &[Modify, Select]),
        ..WITH_REVOCATION
    },
    UNMASK_REVOKED,
];

fn use_role(plan: &mut Plan, granted: &'static [Permission], revoked: &'static [Permission]) {
    plan.scope = Scope::RowsAtQuorum;
    plan.may_invalidate = true;
    plan.role = Some(ROLE);
    if !revoked.is_empty() {
        plan.retry = Some(Retry {
            coordinator: plan.coordinator,
            has_key: false,
            is_marked: false,
            follows_overwrite: false,
        });
    }
    let selection = format!("audit_tables={}", audited_tables().join(","));
    exposure::prepare(plan, Grants { granted, revoked }, &selection);
}

async fn create_role(site: &Site) -> anyhow::Result<()> {
    execute(
        site,
        &format!("CREATE ROLE IF NOT EXISTS {ROLE} WITH LOGIN = true AND PASSWORD = '{ROLE}'"),
    )
    .await?;
    for permission in site.plan.grants.unwrap_or_default().granted {
        let name = permission.name();
        execute(
            site,
            &format!("GRANT {name} ON KEYSPACE {KEYSPACE} TO {ROLE}"),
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

async fn revoke(site: &Site) -> anyhow::Result<()> {
    for permission in site.plan.grants.unwrap_or_default().revoked {
        let name = permission.name();
        execute(
            site,
            &format!("REVOKE {name} ON KEYSPACE {KEYSPACE} FROM {ROLE}"),
        )
        .await?;
    }
    site.wait_for_live_nodes().await
}
