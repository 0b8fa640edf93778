//! Applies changes to identities, CIDR groups and the login rules of roles, and restores them with their roles.

use super::invalid;
use crate::{
    Change, Cidr, CidrGroups, Keyspaces, Level, LoginChange, LoginDirectory, LoginRules,
    LoginRulesUpdate, Nodes, Refused, Role, RoleChange, Roles, Rotation, Routines, SaltedHash,
    ServiceLevels,
};
use quorate_types::Epoch;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The feature's name in the refusal of a cluster whose format level is too low.
const FEATURE: &str = "An identity, a CIDR group, a restricted role or a second password";

/// The parts of the metadata that a [`LoginChange`] reads and writes.
pub(super) struct LoginParts<'a> {
    pub(super) level: Level,
    pub(super) epoch: Epoch,
    pub(super) nodes: &'a Nodes,
    pub(super) keyspaces: &'a Keyspaces,
    pub(super) routines: &'a Routines,
    pub(super) roles: &'a mut Roles,
    pub(super) logins: &'a mut LoginDirectory,
    pub(super) service_levels: &'a mut ServiceLevels,
}

impl LoginParts<'_> {
    pub(super) fn apply(mut self, change: &LoginChange) -> Result<Change, Refused> {
        self.level.require_level(Level::LOGIN_RULES, FEATURE)?;
        match change {
            LoginChange::DefineRole { change, update } => self.define_role(change, update),
            LoginChange::AddIdentity {
                identity,
                role,
                if_not_exists,
            } => self.add_identity(identity, role, *if_not_exists),
            LoginChange::DropIdentity {
                identity,
                if_exists,
            } => match Arc::make_mut(&mut self.logins.identities).remove(identity) {
                Some(_) => Ok(Change::Roles),
                None => skip_if(*if_exists, format!("identity '{identity}' doesn't exist")),
            },
            LoginChange::CreateCidrGroup {
                name,
                if_not_exists,
                ..
            } if self.has_group(name) => skip_if(
                *if_not_exists,
                format!("CIDR group '{name}' already exists"),
            ),
            LoginChange::AlterCidrGroup {
                name, if_exists, ..
            }
            | LoginChange::DropCidrGroup { name, if_exists }
                if !self.has_group(name) =>
            {
                skip_if(*if_exists, format!("CIDR group '{name}' doesn't exist"))
            }
            LoginChange::CreateCidrGroup { name, ranges, .. }
            | LoginChange::AlterCidrGroup { name, ranges, .. } => self.set_group(name, ranges),
            LoginChange::DropCidrGroup { name, .. } => self.drop_group(name),
        }
    }

    fn define_role(
        &mut self,
        change: &RoleChange,
        update: &LoginRulesUpdate,
    ) -> Result<Change, Refused> {
        let (RoleChange::Create { name, .. } | RoleChange::Alter { name, .. }) = change else {
            return invalid("Only CREATE ROLE and ALTER ROLE can set login rules");
        };
        self.check_names(update)?;
        let before = self.roles.get(name).cloned();
        let applied = self.roles.change_roles(
            self.level,
            self.epoch,
            self.keyspaces,
            self.routines,
            self.service_levels,
            change,
        )?;
        // IF NOT EXISTS must not give a role that may only create roles a way to change an existing one.
        let is_skipped = matches!(change, RoleChange::Create { .. }) && before.is_some();
        let role = match self.roles.get_mut(name) {
            Some(role) if !is_skipped => role,
            _ => return Ok(applied),
        };
        let rules = &mut Arc::make_mut(role).login_rules;
        if let Some(datacenters) = &update.datacenters {
            rules.datacenters.clone_from(datacenters);
        }
        if let Some(groups) = &update.cidr_groups {
            rules.cidr_groups.clone_from(groups);
        }
        match update.rotation {
            Some(Rotation::Begin) => rules.old_hash = Some(retained_hash(name, before.as_deref())?),
            Some(Rotation::End) => rules.old_hash = None,
            None => {}
        }
        Ok(if before.as_ref() == Some(&*role) {
            Change::None
        } else {
            Change::Roles
        })
    }

    /// Checks that the datacenters and groups exist, with Cassandra's messages.
    fn check_names(&self, update: &LoginRulesUpdate) -> Result<(), Refused> {
        if let Some(datacenters) = &update.datacenters
            && !datacenters.is_subset(&self.nodes.datacenters())
        {
            return invalid(format!(
                "Invalid value(s) for DATACENTERS '{}',All values must be valid datacenters",
                bracketed(datacenters.iter())
            ));
        }
        if let Some(groups) = &update.cidr_groups
            && !groups.iter().all(|name| self.has_group(name))
        {
            return invalid(format!(
                "Invalid CIDR group(s): {}. Available CIDR Groups are: {}",
                bracketed(groups.iter()),
                bracketed(self.logins.cidr_groups.by_name().keys())
            ));
        }
        Ok(())
    }

    fn add_identity(
        &mut self,
        identity: &str,
        role: &str,
        if_not_exists: bool,
    ) -> Result<Change, Refused> {
        if identity.is_empty() {
            return invalid("Identity can't be an empty string");
        }
        if !self.roles.contains_key(role) {
            return invalid(format!(
                "Can not add identity for non-existent role '{role}'"
            ));
        }
        if self.logins.identities.contains_key(identity) {
            return skip_if(if_not_exists, format!("{identity} already exists"));
        }
        Arc::make_mut(&mut self.logins.identities).insert(identity.to_owned(), role.to_owned());
        Ok(Change::Roles)
    }

    fn has_group(&self, name: &str) -> bool {
        self.logins.cidr_groups.by_name().contains_key(name)
    }

    fn set_group(&mut self, name: &str, ranges: &BTreeSet<Cidr>) -> Result<Change, Refused> {
        if name.is_empty() {
            return invalid("CIDR group name can't be an empty string");
        }
        let mut groups = self.logins.cidr_groups.by_name().clone();
        if groups.insert(name.to_owned(), ranges.clone()).as_ref() == Some(ranges) {
            return Ok(Change::None);
        }
        self.logins.cidr_groups = Arc::new(CidrGroups::new(groups));
        Ok(Change::Roles)
    }

    fn drop_group(&mut self, name: &str) -> Result<Change, Refused> {
        let user = self
            .roles
            .values()
            .find(|role| role.login_rules.cidr_groups.contains(name));
        if let Some(role) = user {
            return invalid(format!(
                "Cannot drop CIDR group '{name}', because role {} is restricted to it",
                role.name
            ));
        }
        let mut groups = self.logins.cidr_groups.by_name().clone();
        groups.remove(name);
        self.logins.cidr_groups = Arc::new(CidrGroups::new(groups));
        Ok(Change::Roles)
    }
}

/// Returns the hash that stays valid when a rotation begins.
fn retained_hash(name: &str, role: Option<&Role>) -> Result<SaltedHash, Refused> {
    // A repeated statement would otherwise displace the password that the applications still use.
    if role.is_some_and(|role| role.login_rules.old_hash.is_some()) {
        return invalid(format!(
            "Role {name} already has two passwords; end that rotation with DISCARD OLD PASSWORD first"
        ));
    }
    match role.and_then(|role| role.salted_hash.clone()) {
        Some(hash) => Ok(hash),
        None => invalid(format!("Role {name} has no password to retain")),
    }
}

/// Returns no change for a statement with `IF [NOT] EXISTS`, and otherwise the refusal.
fn skip_if(is_conditional: bool, refusal: String) -> Result<Change, Refused> {
    if is_conditional {
        return Ok(Change::None);
    }
    invalid(refusal)
}

fn bracketed<'a>(names: impl Iterator<Item = &'a String>) -> String {
    let names: Vec<&str> = names.map(String::as_str).collect();
    format!("[{}]", names.join(", "))
}

impl LoginDirectory {
    /// Removes the identities of dropped roles, so that a later role of the same name does not inherit them.
    pub(super) fn follow_roles(&mut self, roles: &Roles) {
        if !self
            .identities
            .values()
            .all(|role| roles.contains_key(role))
        {
            Arc::make_mut(&mut self.identities).retain(|_, role| roles.contains_key(role.as_str()));
        }
    }

    /// Adds the identities and CIDR groups of the `saved_roles` that a restore creates, which are those that are not
    /// `live`. Existing identities and groups stay as they are.
    pub(super) fn add_restored(&mut self, saved: &Self, saved_roles: &Roles, live: &Roles) {
        let created: BTreeMap<&str, &LoginRules> = saved_roles
            .iter()
            .filter(|(name, _)| !live.contains_key(*name))
            .map(|(name, role)| (name.as_str(), &role.login_rules))
            .collect();
        for (identity, role) in &*saved.identities {
            if created.contains_key(role.as_str()) {
                Arc::make_mut(&mut self.identities)
                    .entry(identity.clone())
                    .or_insert_with(|| role.clone());
            }
        }
        let mut groups = self.cidr_groups.by_name().clone();
        // A narrow range takes its addresses from the wider ones, so a further group could lock a live role out.
        let takes_all = groups.is_empty();
        let needed: BTreeSet<&String> = created
            .values()
            .flat_map(|rules| &rules.cidr_groups)
            .collect();
        for (name, ranges) in saved.cidr_groups.by_name() {
            if takes_all || needed.contains(name) {
                groups.entry(name.clone()).or_insert_with(|| ranges.clone());
            }
        }
        self.cidr_groups = Arc::new(CidrGroups::new(groups));
    }
}
