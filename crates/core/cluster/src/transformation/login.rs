//! The entries that change how roles log in.

use super::RoleChange;
use crate::Cidr;
use std::collections::BTreeSet;

/// A change to the identities, the CIDR groups, or the login rules of a role.
#[derive(Debug, Clone, PartialEq)]
pub enum LoginChange {
    /// A CREATE or ALTER ROLE that also sets login rules. It is one entry, so that the role is never unrestricted.
    DefineRole {
        /// [`RoleChange::Create`] or [`RoleChange::Alter`].
        change: RoleChange,
        /// The rules.
        update: LoginRulesUpdate,
    },
    /// ADD IDENTITY.
    AddIdentity {
        /// The identity.
        identity: String,
        /// The role that it logs in as.
        role: String,
        /// Whether an existing identity is no error.
        if_not_exists: bool,
    },
    /// DROP IDENTITY.
    DropIdentity {
        /// The identity.
        identity: String,
        /// Whether a missing one is no error.
        if_exists: bool,
    },
    /// CREATE CIDR GROUP.
    CreateCidrGroup {
        /// Its name.
        name: String,
        /// Its ranges.
        ranges: BTreeSet<Cidr>,
        /// Whether an existing one is no error.
        if_not_exists: bool,
    },
    /// ALTER CIDR GROUP.
    AlterCidrGroup {
        /// The group.
        name: String,
        /// The ranges that replace the present ones.
        ranges: BTreeSet<Cidr>,
        /// Whether a missing one is no error.
        if_exists: bool,
    },
    /// DROP CIDR GROUP.
    DropCidrGroup {
        /// The group.
        name: String,
        /// Whether a missing one is no error.
        if_exists: bool,
    },
}

/// The login rules that a statement sets. The default changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoginRulesUpdate {
    /// ACCESS TO DATACENTERS. An empty set allows all, and `None` leaves the rule.
    pub datacenters: Option<BTreeSet<String>>,
    /// ACCESS FROM CIDRS. An empty set allows all, and `None` leaves the rule.
    pub cidr_groups: Option<BTreeSet<String>>,
    /// The step of a password rotation.
    pub rotation: Option<Rotation>,
}

/// A step of a password rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rotation {
    /// RETAIN CURRENT PASSWORD: the password that the statement replaces stays valid.
    Begin,
    /// DISCARD OLD PASSWORD.
    End,
}

impl LoginRulesUpdate {
    /// Returns whether the update has no effect on a role without rules.
    pub fn only_removes_rules(&self) -> bool {
        self.datacenters.as_ref().is_none_or(BTreeSet::is_empty)
            && self.cidr_groups.as_ref().is_none_or(BTreeSet::is_empty)
            && self.rotation != Some(Rotation::Begin)
    }
}
