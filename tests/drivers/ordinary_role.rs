//! The role that drivers log in as. It is not a superuser, so the tests find requests that need an unexpected grant.

use quorate_tests::proto::Consistency;
use quorate_tests::{Cluster, Setup, with_cluster};

pub(crate) const ROLE: &str = "application";
/// Tests search logs and output for the word `canary`.
pub(crate) const PASSWORD: &str = "canary-application";
/// The password's hash at bcrypt's lowest cost.
const HASH: &str = "$2a$04$Ei7n5AQmBghuGF1fRMFjguu90Oc7OMvH0xMh2ZQ/DHoalVOJwUfeu";
/// The environment variables from which client programs take the login.
pub(crate) const LOGIN: [(&str, &str); 2] =
    [("QTEST_ROLE", ROLE), ("QTEST_ROLE_PASSWORD", PASSWORD)];

/// Runs a test on a cluster that requires a login. [`ROLE`] can create, drop, read and write user keyspaces.
pub(crate) fn with_ordinary_role(
    setup: Setup,
    test: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    with_cluster(setup.with_roles(), async |cluster| {
        let node = cluster.direct(1)?;
        for statement in [
            format!("CREATE ROLE {ROLE} WITH LOGIN = true AND HASHED PASSWORD = '{HASH}'"),
            format!("GRANT CREATE, DROP, SELECT, MODIFY ON ALL KEYSPACES TO {ROLE}"),
        ] {
            node.execute(&statement, Vec::new(), Consistency::One)
                .await?;
        }
        cluster.wait_until_ready().await?;
        test(cluster).await
    })
}
