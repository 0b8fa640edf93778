//! Address ranges in CIDR notation, and the named groups of them to which a role can be restricted.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// An address range. The bits of its address beyond the prefix are zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cidr {
    address: IpAddr,
    prefix: u8,
}

impl Cidr {
    /// Returns the range that shares the first `prefix` bits of `address`. Returns `None` if the address has fewer
    /// bits, or is an IPv4-mapped IPv6 address, which no client would match.
    pub fn new(address: IpAddr, prefix: u8) -> Option<Self> {
        if address.to_canonical() != address {
            return None;
        }
        let address = match address {
            IpAddr::V4(address) => {
                let host_bits = Ipv4Addr::BITS.checked_sub(prefix.into())?;
                let mask = u32::MAX.checked_shl(host_bits).unwrap_or(0);
                IpAddr::V4(Ipv4Addr::from_bits(address.to_bits() & mask))
            }
            IpAddr::V6(address) => {
                let host_bits = Ipv6Addr::BITS.checked_sub(prefix.into())?;
                let mask = u128::MAX.checked_shl(host_bits).unwrap_or(0);
                IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & mask))
            }
        };
        Some(Self { address, prefix })
    }

    /// Returns the first address of the range.
    pub const fn address(self) -> IpAddr {
        self.address
    }

    /// Returns the length of the prefix in bits.
    pub const fn prefix(self) -> u8 {
        self.prefix
    }
}

impl FromStr for Cidr {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let range = text
            .split_once('/')
            .and_then(|(address, prefix)| Self::new(address.parse().ok()?, prefix.parse().ok()?));
        range.ok_or_else(|| {
            format!(
                "Invalid CIDR '{text:.64}': expected an address and a prefix length, such as 10.1.0.0/16 or 2001:db8::/32"
            )
        })
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.address, self.prefix)
    }
}

/// All CIDR groups, with an index for the lookup that each request of a restricted role makes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CidrGroups {
    by_name: BTreeMap<String, BTreeSet<Cidr>>,
    by_range: BTreeMap<Cidr, BTreeSet<String>>,
    /// The prefix lengths that occur.
    prefixes: BTreeSet<u8>,
}

impl CidrGroups {
    /// Indexes the ranges of each group.
    pub fn new(by_name: BTreeMap<String, BTreeSet<Cidr>>) -> Self {
        let mut by_range = BTreeMap::<Cidr, BTreeSet<String>>::new();
        for (name, ranges) in &by_name {
            for range in ranges {
                by_range.entry(*range).or_default().insert(name.clone());
            }
        }
        let prefixes = by_range.keys().map(|range| range.prefix).collect();
        Self {
            by_name,
            by_range,
            prefixes,
        }
    }

    /// Returns the ranges of each group.
    pub const fn by_name(&self) -> &BTreeMap<String, BTreeSet<Cidr>> {
        &self.by_name
    }

    /// Returns the groups of an address. As in Cassandra, only the narrowest range that contains it counts.
    pub fn groups_of(&self, address: IpAddr) -> Option<&BTreeSet<String>> {
        // A socket that listens on IPv6 reports its IPv4 clients with mapped addresses.
        let address = address.to_canonical();
        self.prefixes
            .iter()
            .rev()
            .find_map(|prefix| self.by_range.get(&Cidr::new(address, *prefix)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_is_parsed_to_its_first_address() {
        for (text, expected) in [
            ("10.1.2.3/16", Some("10.1.0.0/16")),
            ("10.1.2.3/32", Some("10.1.2.3/32")),
            ("10.1.2.3/0", Some("0.0.0.0/0")),
            ("2001:db8:1::1/32", Some("2001:db8::/32")),
            ("::1/128", Some("::1/128")),
            ("::1/0", Some("::/0")),
            ("10.1.2.3", None),
            ("10.1.2.3/33", None),
            ("10.1.2.3/-1", None),
            ("::1/129", None),
            ("::ffff:10.0.0.0/104", None),
            ("example.com/8", None),
        ] {
            let parsed = text.parse::<Cidr>().ok().map(|range| range.to_string());
            assert_eq!(parsed.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn address_belongs_to_the_groups_of_the_narrowest_range() {
        let groups = [
            ("company", "10.0.0.0/8"),
            ("lab", "10.1.0.0/16"),
            ("office", "10.1.0.0/16"),
            ("six", "2001:db8::/64"),
        ];
        let groups = groups.map(|(name, range)| {
            (
                name.to_owned(),
                BTreeSet::from([range.parse::<Cidr>().unwrap()]),
            )
        });
        let groups = CidrGroups::new(groups.into());
        for (address, expected) in [
            ("10.2.0.1", "company"),
            ("10.1.255.255", "lab office"),
            ("::ffff:10.1.0.1", "lab office"),
            ("2001:db8::9", "six"),
            ("11.0.0.0", ""),
            ("a01::", ""),
        ] {
            let names = groups.groups_of(address.parse().unwrap());
            let names: Vec<&str> = names.into_iter().flatten().map(String::as_str).collect();
            assert_eq!(names.join(" "), expected, "{address}");
        }
    }
}
