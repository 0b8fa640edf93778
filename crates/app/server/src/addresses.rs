//! Finds this node's own addresses, and the seeds that are aliases of this node, such as
//! `localhost` or a listen address that differs from the advertised one. A node that asked itself
//! for the cluster would wait forever.

use anyhow::Context;
use futures_util::future::{join, join_all};
use nix::ifaddrs::getifaddrs;
use quorate_types::Endpoint;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

/// Time limit for a DNS lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the seeds that resolve only to this node. `me` is its advertised endpoint, and `listens`
/// its bound address.
pub(crate) async fn own_aliases(
    seeds: &[Endpoint],
    me: &Endpoint,
    listens: SocketAddr,
) -> Vec<Endpoint> {
    let others = seeds.iter().filter(|seed| *seed != me);
    let others = others.map(async |seed| (seed.clone(), addresses(seed).await));
    let (advertised, others) = join(addresses(me), join_all(others)).await;
    let here = addresses_here(listens.ip());
    let is_mine = |at: &IpAddr| {
        let is_loopback = listens.ip().is_unspecified() && at.is_loopback();
        advertised.contains(at) || here.contains(at) || is_loopback
    };
    // Compare only this node's address families: `localhost` often resolves to ::1 as well.
    let is_comparable = |at: &&IpAddr| {
        advertised
            .iter()
            .chain(&here)
            .any(|own| own.is_ipv4() == at.is_ipv4())
    };
    let own = others.into_iter().filter(|(seed, found)| {
        let found: Vec<&IpAddr> = found.iter().filter(is_comparable).collect();
        seed.port == me.port && !found.is_empty() && found.into_iter().all(is_mine)
    });
    own.map(|(seed, _)| seed).collect()
}

async fn addresses(endpoint: &Endpoint) -> Vec<IpAddr> {
    let looking = tokio::net::lookup_host((endpoint.host.as_str(), endpoint.port));
    match tokio::time::timeout(LOOKUP_TIMEOUT, looking).await {
        Ok(Ok(found)) => found.map(|at| at.ip()).collect(),
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

/// Returns the addresses on which a listener accepts: its own, or all of this machine's for a
/// wildcard.
fn addresses_here(listens: IpAddr) -> Vec<IpAddr> {
    if !listens.is_unspecified() {
        return vec![listens];
    }
    addresses_of(|_| true)
}

/// Returns the address of a network interface, preferring IPv4. The name `default` selects the
/// interface of the default route.
pub(crate) fn address_of_interface(name: &str) -> anyhow::Result<IpAddr> {
    if name == "default" {
        // These addresses are reserved for documentation, so only the default route matches.
        // Nothing is sent.
        let far = [
            ("0.0.0.0:0", "198.51.100.1:9"),
            ("[::]:0", "[2001:db8::1]:9"),
        ];
        let own = far.into_iter().find_map(|(any, far)| {
            let socket = UdpSocket::bind(any).ok()?;
            socket.connect(far).ok()?;
            Some(socket.local_addr().ok()?.ip())
        });
        return own.context("this machine has no default route");
    }
    let is_link_local = |at: &IpAddr| matches!(at, IpAddr::V6(at) if at.is_unicast_link_local());
    let own = addresses_of(|interface| interface == name)
        .into_iter()
        .filter(|at| !is_link_local(at));
    own.min_by_key(IpAddr::is_ipv6)
        .with_context(|| format!("network interface {name} does not exist or has no address"))
}

/// Returns an address to which `me` resolves and on which the listener accepts, if there is one
/// yet.
pub(crate) async fn own_address(me: &Endpoint, listens: IpAddr) -> Option<IpAddr> {
    let here = addresses_here(listens);
    let is_served = |at: &IpAddr| here.contains(at) && (at.is_ipv4() || listens.is_ipv6());
    addresses(me).await.into_iter().find(is_served)
}

fn addresses_of(is_wanted: impl Fn(&str) -> bool) -> Vec<IpAddr> {
    let interfaces = getifaddrs().into_iter().flatten();
    let interfaces = interfaces.filter(|interface| is_wanted(&interface.interface_name));
    let addresses = interfaces.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|at| IpAddr::V4(at.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|at| IpAddr::V6(at.ip())))
    });
    addresses.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn own(seeds: &[&str], me: &str, listens: &str) -> Vec<String> {
        let seeds: Vec<Endpoint> = seeds.iter().map(|seed| seed.parse().unwrap()).collect();
        let own = own_aliases(&seeds, &me.parse().unwrap(), listens.parse().unwrap()).await;
        own.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn interface_name_resolves_to_its_address() {
        assert_eq!(address_of_interface("lo").unwrap().to_string(), "127.0.0.1");
    }

    #[tokio::test]
    async fn seed_is_an_alias_if_it_resolves_only_to_this_node() {
        let seeds = [
            "localhost:7000",
            "127.0.0.2:7000",
            "10.9.8.7:7000",
            "nowhere.invalid:7000",
        ];
        assert_eq!(
            own(&seeds, "127.0.0.1:7000", "127.0.0.1:7000").await,
            ["localhost:7000"]
        );
        assert_eq!(
            own(&seeds, "10.9.8.6:7000", "10.9.8.7:7000").await,
            ["10.9.8.7:7000"]
        );
        let everywhere = own(&seeds, "10.9.8.6:7000", "0.0.0.0:7000").await;
        assert_eq!(everywhere, ["localhost:7000", "127.0.0.2:7000"]);
        assert!(
            own(&["localhost:7001"], "127.0.0.1:7000", "127.0.0.1:7000")
                .await
                .is_empty()
        );
    }
}
