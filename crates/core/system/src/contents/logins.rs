//! Rows of `system_auth` about identities, CIDR groups and restricted roles, in Cassandra's layout.

use crate::rows::{TableBuilder, WireValue, octets, text, text_list, text_set};
use quorate_cluster::{Cidr, Metadata, Resource};
use std::collections::BTreeSet;

/// The source of the tables.
pub(super) struct LoginTables<'a>(pub(super) &'a Metadata);

impl LoginTables<'_> {
    /// Fills the table `name`. Roles without a restriction have no row.
    pub(super) fn fill(&self, rows: &mut TableBuilder<'_>, name: &str) {
        let metadata = self.0;
        match name {
            "identity_to_role" => {
                let identities = metadata.logins.identities.iter();
                let identities = identities.map(|(identity, role)| (identity, (identity, role)));
                rows.partitions(identities, |rows, (identity, role)| {
                    rows.put(&[("identity", text(identity)), ("role", text(role))]);
                });
            }
            "cidr_groups" => {
                let groups = metadata.logins.cidr_groups.by_name().iter();
                let groups = groups.map(|(group, ranges)| (group, (group, ranges)));
                rows.partitions(groups, |rows, (group, ranges)| {
                    rows.put(&[("cidr_group", text(group)), ("cidrs", range_set(ranges))]);
                });
            }
            "cidr_permissions" => {
                let restricted = metadata
                    .roles
                    .iter()
                    .filter(|(_, role)| !role.login_rules.cidr_groups.is_empty());
                rows.partitions(restricted, |rows, role| {
                    let groups = text_set(&role.login_rules.cidr_groups);
                    rows.put(&[("role", text(&role.name)), ("cidr_groups", groups)]);
                });
            }
            "network_permissions" => {
                // Unlike the other tables, this one names the role as a resource.
                let restricted = metadata
                    .roles
                    .values()
                    .filter(|role| !role.login_rules.datacenters.is_empty())
                    .map(|role| {
                        let path = Resource::Role(role.name.clone()).path();
                        (path.clone(), (path, &role.login_rules.datacenters))
                    });
                rows.partitions(restricted, |rows, (path, datacenters)| {
                    rows.put(&[("role", text(path)), ("dcs", text_set(*datacenters))]);
                });
            }
            _ => {}
        }
    }
}

/// Encodes a `set<tuple<inet, smallint>>`. CQL orders addresses by their bytes, whatever their IP version.
fn range_set(ranges: &BTreeSet<Cidr>) -> WireValue {
    let sorted: BTreeSet<(Vec<u8>, u8)> = ranges
        .iter()
        .map(|range| (octets(range.address()), range.prefix()))
        .collect();
    text_list(sorted.into_iter().map(|(address, prefix)| {
        let mut tuple = Vec::new();
        for field in [address, vec![0, prefix]] {
            tuple.extend((field.len() as u32).to_be_bytes());
            tuple.extend(field);
        }
        tuple
    }))
}
