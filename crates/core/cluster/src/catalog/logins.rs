//! Keeps a restore of roles from reviving the ways to log in that they have lost since the backup.

use crate::{CidrGroups, LoginDirectory, LoginRules, Roles};
use std::sync::Arc;

impl LoginDirectory {
    /// Removes the identities that the roles have lost in a later state, and takes over its CIDR groups, which the
    /// restrictions from that state name.
    pub(super) fn limit_to(
        &mut self,
        later: &Self,
        later_roles: &Roles,
        warnings: &mut Vec<String>,
    ) {
        Arc::make_mut(&mut self.identities).retain(|identity, role| {
            let is_lost = later_roles.contains_key(role.as_str())
                && later.identities.get(identity) != Some(&*role);
            if is_lost {
                warnings.push(format!(
                    "role {role} does not regain the identity {identity}, which it has lost since"
                ));
            }
            !is_lost
        });
        let mut groups = self.cidr_groups.by_name().clone();
        groups.extend(later.cidr_groups.by_name().clone());
        self.cidr_groups = Arc::new(CidrGroups::new(groups));
    }

    /// Adds the groups of an older catalog, and the identities of its roles that this one's `roles` lack.
    pub(super) fn add_older(&mut self, older: &Self, roles: &Roles) {
        for (identity, role) in &*older.identities {
            if !roles.contains_key(role) {
                Arc::make_mut(&mut self.identities)
                    .entry(identity.clone())
                    .or_insert_with(|| role.clone());
            }
        }
        let mut groups = older.cidr_groups.by_name().clone();
        groups.extend(self.cidr_groups.by_name().clone());
        self.cidr_groups = Arc::new(CidrGroups::new(groups));
    }
}

impl LoginRules {
    /// Takes over the restrictions of a later state of the role, and returns descriptions of the access that this ends.
    pub(super) fn limit_to(&mut self, later: &Self) -> Vec<String> {
        let mut lost = Vec::new();
        if !later.datacenters.is_empty() && self.datacenters != later.datacenters {
            self.datacenters.clone_from(&later.datacenters);
            lost.push("its former access to datacenters".to_owned());
        }
        if !later.cidr_groups.is_empty() && self.cidr_groups != later.cidr_groups {
            self.cidr_groups.clone_from(&later.cidr_groups);
            lost.push("its former access from CIDR groups".to_owned());
        }
        if self.old_hash.is_some() && self.old_hash != later.old_hash {
            self.old_hash = None;
            lost.push("its old password".to_owned());
        }
        lost
    }
}
