//! The connection to the source: faulty responses, failed nodes, logins and TLS.

mod proxy;

pub(crate) use proxy::{Fault, Proxy};

use crate::support::{Importer, TIMEOUT, execute, native_address, with_pair};
use anyhow::ensure;
use quorate_cassandra::{Config, ErrorKind, PageRequest, Session, Statement};
use quorate_tests::{
    CertificateDefect, Cluster, SUPERUSER, SUPERUSER_PASSWORD, Setup, fails_with, until,
    with_cluster,
};
use quorate_types::{ConsistencyLevel, Token};
use tokio::net::TcpStream;

async fn create_table(cluster: &Cluster, replicas: u8) -> anyhow::Result<()> {
    let script = format!(
        "CREATE KEYSPACE ks WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}};
         CREATE TYPE ks.u (a int);
         CREATE TABLE ks.t (k int PRIMARY KEY, u frozen<u>, v vector<frozen<list<int>>, 1>);
         INSERT INTO ks.t (k) VALUES (1);
         INSERT INTO ks.t (k) VALUES (2)"
    );
    execute(cluster, &script).await
}

/// Connects, and prepares a query for all rows of the table.
async fn connect(address: &str, discovers_nodes: bool) -> anyhow::Result<(Session, Statement)> {
    let config = Config {
        contact_points: vec![address.parse()?],
        discovers_nodes,
        credentials: None,
        tls: None,
        consistency: ConsistencyLevel::LocalOne,
        timeout: TIMEOUT,
        retry_for: TIMEOUT,
    };
    let session = until("the source accepts connections", TIMEOUT, async || {
        Ok(Session::connect(config.clone()).await?)
    })
    .await?;
    let statement = session.prepare("ks", "SELECT k, u, v FROM ks.t").await?;
    Ok((session, statement))
}

#[test]
fn source_errors_are_classified_and_the_session_recovers() -> anyhow::Result<()> {
    with_pair(async |source, other| {
        create_table(source, 1).await?;
        let proxy = Proxy::start(native_address(source).parse()?).await?;
        let (session, statement) = connect(&proxy.address().to_string(), true).await?;
        let request = PageRequest::default();
        let count = async |request: &PageRequest| {
            let page = session.page(&statement, request).await;
            page.map(|page| page.rows.len()).map_err(|error| error.kind)
        };
        for (fault, expected) in [
            (Fault::Cut, Err(ErrorKind::Connection)),
            (Fault::Garbage, Err(ErrorKind::Protocol)),
            (Fault::ReadTimeout, Err(ErrorKind::Timeout)),
            (Fault::Unavailable, Err(ErrorKind::Unavailable)),
            (Fault::Unprepared, Ok(2)),
        ] {
            proxy.script(move |number| if number % 2 == 0 { fault } else { Fault::None });
            assert_eq!(session.execute(&statement, Vec::new()).await?.rows.len(), 2);
            assert_eq!(proxy.executions(), 2, "{fault:?}");
            assert_eq!(count(&request).await, expected, "{fault:?}");
        }

        // The unread response must not be taken for that of the next request.
        proxy.script(|_| Fault::None);
        assert_eq!(
            count(&PageRequest {
                bytes_max: 10,
                ..request.clone()
            })
            .await,
            Err(ErrorKind::TooLarge)
        );
        assert_eq!(
            count(&PageRequest {
                page_size: 1,
                ..request.clone()
            })
            .await,
            Ok(1)
        );

        execute(source, "ALTER TYPE ks.u ADD b int").await?;
        assert_eq!(count(&request).await, Err(ErrorKind::SchemaChanged));
        execute(source, "DROP TABLE ks.t").await?;
        assert_eq!(count(&request).await, Err(ErrorKind::Invalid));

        // The address now leads to another cluster with the same table.
        create_table(other, 1).await?;
        proxy.redirect(native_address(other).parse()?);
        proxy.script(|_| Fault::Cut);
        assert_eq!(count(&request).await, Err(ErrorKind::Connection));
        fails_with(session.page(&statement, &request).await, "not a member")?;
        assert_eq!(proxy.executions(), 1);
        Ok(())
    })
}

#[test]
fn reads_use_discovered_replicas_and_outlive_the_contact_point() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(2), async |source| {
        create_table(source, 2).await?;
        let proxy = Proxy::start(native_address(source).parse()?).await?;
        let (confined, _) = connect(&proxy.address().to_string(), false).await?;
        let (session, statement) = connect(&proxy.address().to_string(), true).await?;
        let request = PageRequest {
            token: Some(Token::MAX),
            ..PageRequest::default()
        };
        until("a page bypasses the contact point", TIMEOUT, async || {
            proxy.script(|_| Fault::None);
            confined.page(&statement, &request).await?;
            assert_eq!(proxy.executions(), 1);
            session.page(&statement, &request).await?;
            ensure!(proxy.executions() == 1);
            Ok(())
        })
        .await?;
        fails_with(
            confined.query_node(1, "SELECT k FROM ks.t").await,
            "not a contact point",
        )?;
        source.kill(1)?;
        assert_eq!(session.execute(&statement, Vec::new()).await?.rows.len(), 2);
        Ok(())
    })
}

#[tokio::test]
async fn a_silent_or_closed_source_port_fails_with_its_address() -> anyhow::Result<()> {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let closed = tokio::net::TcpSocket::new_v4()?;
    closed.bind("127.0.0.1:0".parse()?)?;
    let (silent, closed) = (silent.local_addr()?, closed.local_addr()?);
    let importer = Importer::from_address(&format!("{closed},{silent}"), None)?;
    let output = importer
        .run(&["--keyspace=ks", "--to-backup=out", "--from-timeout=1"], 1)
        .await?;
    output.mentions(&[
        &format!("{closed}: Connection refused"),
        &format!("{silent}: the request timed out"),
    ])
}

#[test]
fn source_login_and_tls_errors_name_the_cause() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1).secured(), async |source| {
        create_table(source, 1).await?;
        source.stop(1).await?;
        source.reissue(1, CertificateDefect::Misnamed)?;
        let authority = source.security()?.authority();
        source.set(1, &format!("client_tls_authority={}", authority.display()))?;
        source.start(1)?;
        let (address, security) = (native_address(source), source.security()?);
        until("the source listens", TIMEOUT, async || {
            Ok(TcpStream::connect(&address).await?)
        })
        .await?;

        let ca = &*format!("--from-tls-ca={}", authority.display());
        let wrong_ca = &*format!("--from-tls-ca={}", security.untrusted_ca_path().display());
        let certificate = &*format!(
            "--from-tls-certificate={}",
            security.certificate("client").display()
        );
        let key = &*format!("--from-tls-key={}", security.key("client").display());
        let role = &*format!("--from-username={SUPERUSER}");
        let password = &*format!("--from-password={SUPERUSER_PASSWORD}");
        let (skip, name) = (
            "--from-tls-skip-name-check",
            "--from-tls-server-name=elsewhere.example",
        );
        let importer =
            Importer::from_address(&address, None)?.with(&["--keyspace=ks", "--to-backup=out"]);
        for name_check in [skip, name] {
            importer
                .run(&[ca, name_check, certificate, key, role, password], 0)
                .await?;
        }
        let failures: [(&[&str], &str); 9] = [
            (&[], "TLS"),
            (&["--from-tls-ca=/dev/null"], "no usable certificate"),
            (&[ca], "--from-tls-server-name"),
            (
                &[ca, "--from-tls-server-name=wrong.example"],
                "not valid for",
            ),
            (&[wrong_ca, skip], "not signed by a trusted CA"),
            (&[ca, skip], "client certificate"),
            (&[ca, skip, certificate, key], "requires a login"),
            (&[role], "QUORATE_FROM_PASSWORD"),
            (
                &[ca, skip, certificate, key, role, "--from-password=hunter2"],
                "incorrect",
            ),
        ];
        for (arguments, cause) in failures {
            let output = importer.run(arguments, 1).await?;
            output.mentions(&[cause])?;
            ensure!(!output.stderr.contains("hunter2"), "{output:?}");
        }
        Ok(())
    })
}
