//! Tests of `--roles`, and of the permissions that an import needs in the source.

use crate::support::{Importer, execute, rows, same_rows, with_clusters};
use quorate_harness::{SUPERUSER, SUPERUSER_PASSWORD};
use quorate_tests::{Cluster, Direct, Setup, fails_with, proto};

/// `O'Neil` is a member of `readers` both directly and through `Editors`.
const SOURCE: &str = "
CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TABLE ks.t (k int PRIMARY KEY, v text MASKED WITH DEFAULT);
CREATE ROLE readers;
CREATE ROLE 'Editors';
CREATE ROLE 'O''Neil' WITH LOGIN = true AND PASSWORD = 'open sesame';
GRANT readers TO 'O''Neil';
GRANT 'Editors' TO 'O''Neil';
GRANT readers TO 'Editors';
GRANT MODIFY, ALTER ON ks.t TO 'Editors';
GRANT DESCRIBE ON ALL ROLES TO 'Editors';
CREATE ROLE staff;
CREATE ROLE intern;
GRANT staff TO intern;
GRANT SELECT ON ALL KEYSPACES TO staff";

fn importer(
    source: &Cluster,
    target: &Cluster,
    role: &str,
    password: &str,
) -> anyhow::Result<Importer> {
    let authority = format!("--from-tls-ca={}", source.security()?.authority().display());
    Ok(Importer::new(source, target)?.with(&[
        "--keyspace=ks",
        &authority,
        "--from-username",
        role,
        "--from-password",
        password,
    ]))
}

#[test]
fn roles_keep_passwords_and_grants_and_unrelated_roles_stay_unchanged() -> anyhow::Result<()> {
    let setup = || Setup::nodes(1).secured();
    with_clusters(setup(), setup(), async |source, target| {
        execute(source, SOURCE).await?;
        let limited = importer(source, target, "O'Neil", "open sesame")?;
        limited
            .run(&["--check"], 3)
            .await?
            .mentions(&["no SELECT permission on <table ks.t>"])?;
        execute(source, "GRANT SELECT ON KEYSPACE ks TO readers").await?;
        limited
            .run(&[], 3)
            .await?
            .mentions(&["GRANT UNMASK ON TABLE ks.t TO 'O''Neil'"])?;
        execute(source, "GRANT UNMASK ON KEYSPACE ks TO readers").await?;
        limited.run(&["--check"], 0).await?;
        limited
            .run(&["--check", "--roles"], 1)
            .await?
            .mentions(&["cannot read the roles of the source"])?;

        // `readers` is as an interrupted import leaves it. `staff` has a member that the source does not know.
        execute(
            target,
            "CREATE ROLE readers;\nCREATE ROLE staff;\nCREATE ROLE guest;\nGRANT staff TO guest",
        )
        .await?;
        let superuser =
            importer(source, target, SUPERUSER, SUPERUSER_PASSWORD)?.with(&["--roles", "--json"]);
        let output = superuser.run(&["--schema-only"], 0).await?;
        output.mentions(&[
            "a different role of this name",
            "not made a member of staff",
        ])?;
        assert!(!format!("{output:?}").contains("$2"));
        let imported = "WHERE role IN ('Editors', 'O''Neil', 'readers')";
        for table in ["roles", "role_permissions"] {
            assert_eq!(
                same_rows(
                    source,
                    target,
                    &format!("SELECT * FROM system_auth.{table} {imported}")
                )
                .await?,
                3
            );
        }
        assert!(
            rows(
                target,
                "SELECT * FROM system_auth.role_permissions WHERE role = 'staff'"
            )
            .await?
            .is_empty()
        );
        assert_eq!(rows(target, "LIST ROLES OF intern").await?.len(), 1);
        assert_eq!(
            superuser
                .run(&["--check"], 0)
                .await?
                .json("/check/role_statements")?,
            0
        );

        let login = target
            .security()?
            .access()?
            .credentials("O'Neil", "open sesame")?;
        let node = Direct::new(&target.client_address(1)?, login)?;
        node.execute("SELECT * FROM ks.t", Vec::new(), proto::Consistency::Quorum)
            .await?;
        Ok(())
    })
}

#[test]
fn identities_and_restrictions_are_copied() -> anyhow::Result<()> {
    const RESTRICTED: &str = "
CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE CIDR GROUP office WITH CIDRS {'127.66.2.0/24', '2001:db8::/32'};
CREATE CIDR GROUP guests WITH CIDRS {'127.66.2.128/25'};
CREATE ROLE clerk WITH LOGIN = true AND PASSWORD = 'open sesame'
    AND ACCESS FROM CIDRS {'office'} AND ACCESS TO DATACENTERS {'dc1'};
ADD IDENTITY 'spiffe://example/clerk' TO ROLE 'clerk'";
    let setup = || Setup::nodes(1).secured();
    with_clusters(setup(), setup(), async |source, target| {
        execute(source, RESTRICTED).await?;
        let superuser =
            importer(source, target, SUPERUSER, SUPERUSER_PASSWORD)?.with(&["--roles", "--json"]);
        superuser
            .run(&["--schema-only"], 0)
            .await?
            .mentions(&["certificate_logins"])?;
        for (table, count) in [
            ("cidr_groups", 2),
            ("cidr_permissions", 1),
            ("network_permissions", 1),
            ("identity_to_role", 1),
        ] {
            let cql = format!("SELECT * FROM system_auth.{table}");
            assert_eq!(same_rows(source, target, &cql).await?, count);
        }
        let again = superuser.run(&["--check"], 0).await?;
        assert_eq!(again.json("/check/role_statements")?, 0);

        let login = target
            .security()?
            .access()?
            .credentials("clerk", "open sesame")?;
        let node = Direct::new(&target.client_address(1)?, login)?;
        let cql = "SELECT rack FROM system.local";
        let result = node.execute(cql, Vec::new(), proto::Consistency::One).await;
        fails_with(result, "You do not have access from this IP")
    })
}
