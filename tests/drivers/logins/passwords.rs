//! The password policy, and two passwords during a rotation.

use super::{QUERY, administer, over_grpc};
use crate::clients::{check_no_passwords, host, wait_for_native_port};
use crate::ordinary_role::{PASSWORD, ROLE, with_ordinary_role};
use quorate_client::Access;
use quorate_tests::native::Native;
use quorate_tests::{Setup, fails_with};

const NEW_PASSWORD: &str = "Canary-number-2";

#[test]
fn both_passwords_work_during_a_rotation_and_after_a_restart() -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(1), async |cluster| {
        let address = host(cluster, 1)?;
        let old = Access::default().credentials(ROLE, PASSWORD)?;
        let new = Access::default().credentials(ROLE, NEW_PASSWORD)?;
        let begin = format!(
            "ALTER ROLE {ROLE} WITH PASSWORD = '{NEW_PASSWORD}' AND RETAIN CURRENT PASSWORD"
        );
        over_grpc(cluster, 1, &old, &begin).await?;
        fails_with(
            over_grpc(cluster, 1, &old, &begin).await,
            "already has two passwords",
        )?;
        cluster.stop(1).await?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        wait_for_native_port(cluster, 1).await?;
        for (access, password) in [(&old, PASSWORD), (&new, NEW_PASSWORD)] {
            over_grpc(cluster, 1, access, QUERY).await?;
            Native::log_in(&address, ROLE, password).await?;
        }

        administer(
            cluster,
            &format!("ALTER ROLE {ROLE} WITH DISCARD OLD PASSWORD"),
        )
        .await?;
        fails_with(over_grpc(cluster, 1, &old, QUERY).await, "incorrect")?;
        fails_with(Native::log_in(&address, ROLE, PASSWORD).await, "incorrect")?;
        over_grpc(cluster, 1, &new, QUERY).await?;
        check_no_passwords(cluster, 1, "")
    })
}

#[test]
fn password_policy_applies_to_new_passwords_of_every_role() -> anyhow::Result<()> {
    let setup = Setup::nodes(1).set("password_classes_min=3");
    with_ordinary_role(setup, async |cluster| {
        cluster
            .admin(1, &["settings", "set", "password_length_min", "12"])
            .await?;
        let weak = administer(cluster, "CREATE ROLE weak WITH PASSWORD = 'Canary-1'").await;
        fails_with(weak, "password_length_min")?;
        administer(cluster, "CREATE ROLE strong WITH GENERATED PASSWORD").await?;

        // The present password breaks the policy, and stays valid.
        let access = Access::default().credentials(ROLE, PASSWORD)?;
        let hash = format!("HASHED PASSWORD = '$2a$04${}'", "a".repeat(53));
        for (option, expected) in [
            ("PASSWORD = 'canarycanarycanary'", "password_classes_min"),
            ("PASSWORD = 'My-application-1'", "name of its role"),
            (hash.as_str(), "Only superusers can use HASHED PASSWORD"),
        ] {
            let cql = format!("ALTER ROLE {ROLE} WITH {option}");
            fails_with(over_grpc(cluster, 1, &access, &cql).await, expected)?;
        }
        let cql = format!("ALTER ROLE {ROLE} WITH PASSWORD = '{NEW_PASSWORD}'");
        over_grpc(cluster, 1, &access, &cql).await?;
        check_no_passwords(cluster, 1, "")
    })
}
