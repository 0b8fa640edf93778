//! Roles that are restricted to CIDR groups or datacenters.

use super::{QUERY, administer, expect_logged, over_grpc, over_native};
use crate::clients::{NATIVE_PORT, host, wait_for_native_port};
use crate::ordinary_role::{PASSWORD, ROLE, with_ordinary_role};
use anyhow::bail;
use quorate_client::Access;
use quorate_tests::native::{AUTH_RESPONSE, Native, frame, startup};
use quorate_tests::{Cluster, Setup, fails_with};
use std::net::SocketAddr;
use tokio::net::TcpSocket;

const OFFICE: &str = "127.66.2.1";
const GUEST: &str = "127.66.2.129";

/// Logs in to node 1 as [`ROLE`] from a loopback address.
async fn log_in_from(cluster: &Cluster, source: &str, password: &str) -> anyhow::Result<Native> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::new(source.parse()?, 0))?;
    let node = SocketAddr::new(host(cluster, 1)?.parse()?, NATIVE_PORT);
    let mut connection = Native(socket.connect(node).await?);
    connection.ask(&startup(&[])).await?;
    let token = format!("\0{ROLE}\0{password}");
    let length = u32::try_from(token.len())?.to_be_bytes();
    let body = [length.as_slice(), token.as_bytes()].concat();
    let answer = connection.ask(&frame(0, AUTH_RESPONSE, &body)).await?;
    if let Some((code, text)) = answer.error() {
        bail!("{code:#x}: {text}");
    }
    Ok(connection)
}

#[test]
fn cidr_groups_apply_to_new_and_open_connections() -> anyhow::Result<()> {
    with_ordinary_role(Setup::nodes(1), async |cluster| {
        wait_for_native_port(cluster, 1).await?;
        administer(
            cluster,
            "CREATE CIDR GROUP office WITH CIDRS {'127.66.2.0/24'}",
        )
        .await?;
        let restrict = format!("ALTER ROLE {ROLE} WITH ACCESS FROM CIDRS {{'office'}}");
        administer(cluster, &restrict).await?;
        let mut office = log_in_from(cluster, OFFICE, PASSWORD).await?;
        let mut guest = log_in_from(cluster, GUEST, PASSWORD).await?;
        over_native(&mut guest).await?;

        administer(
            cluster,
            "CREATE CIDR GROUP guests WITH CIDRS {'127.66.2.128/25'}",
        )
        .await?;
        let refusal = format!("0x2100: You do not have access from this IP {GUEST}");
        fails_with(over_native(&mut guest).await, &refusal)?;
        fails_with(log_in_from(cluster, GUEST, PASSWORD).await, &refusal)?;
        expect_logged(cluster, "the role is restricted").await?;
        // Without the password, a client does not learn of the restriction.
        fails_with(log_in_from(cluster, GUEST, "wrong").await, "incorrect")?;
        over_native(&mut office).await?;

        // This client connects from 127.0.0.1.
        let access = Access::default().credentials(ROLE, PASSWORD)?;
        fails_with(
            over_grpc(cluster, 1, &access, QUERY).await,
            "access from this IP",
        )?;
        administer(
            cluster,
            "ALTER CIDR GROUP office WITH CIDRS {'127.0.0.0/16'}",
        )
        .await?;
        over_grpc(cluster, 1, &access, QUERY).await?;
        fails_with(over_native(&mut office).await, "access from this IP")
    })
}

#[test]
fn restricted_role_is_served_only_in_its_datacenters() -> anyhow::Result<()> {
    let setup = Setup::nodes(2).in_datacenters(&["dc1", "dc2"]);
    with_ordinary_role(setup, async |cluster| {
        wait_for_native_port(cluster, 2).await?;
        let remote = host(cluster, 2)?;
        let mut open = Native::log_in(&remote, ROLE, PASSWORD).await?;
        let restrict = format!("ALTER ROLE {ROLE} WITH ACCESS TO DATACENTERS {{'dc1'}}");
        administer(cluster, &restrict).await?;

        let access = Access::default().credentials(ROLE, PASSWORD)?;
        over_grpc(cluster, 1, &access, QUERY).await?;
        let refusal = "You do not have access to this datacenter (dc2)";
        fails_with(over_grpc(cluster, 2, &access, QUERY).await, refusal)?;
        fails_with(Native::log_in(&remote, ROLE, PASSWORD).await, refusal)?;
        fails_with(over_native(&mut open).await, refusal)?;

        let lift = format!("ALTER ROLE {ROLE} WITH ACCESS TO ALL DATACENTERS");
        fails_with(
            over_grpc(cluster, 1, &access, &lift).await,
            "Only superusers",
        )?;
        administer(cluster, &lift).await?;
        over_native(&mut open).await
    })
}
