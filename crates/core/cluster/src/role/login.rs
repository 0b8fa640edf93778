//! The conditions under which a login is valid, beyond its password.
//!
//! An *identity* is a name that an outside authority vouches for: a name in a client certificate, or the value of a
//! token's claim after [`TOKEN_IDENTITY_PREFIX`]. The [`LoginDirectory`] maps identities to roles, and defines the CIDR
//! groups that the [`LoginRules`] of a role name. A node calls [`LoginDirectory::check`] at the login and for
//! each later request, so a change also applies to open connections.

mod cidr;
mod password_policy;

pub use cidr::{Cidr, CidrGroups};
pub use password_policy::PasswordPolicy;

use super::{Credential, LoginRules, Role, Roles};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// The start of the identities of tokens. No certificate has such an identity.
pub const TOKEN_IDENTITY_PREFIX: &str = "jwt:";

/// The identities and CIDR groups of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoginDirectory {
    /// The role of each identity. The role exists.
    pub identities: Arc<BTreeMap<String, String>>,
    /// The CIDR groups.
    pub cidr_groups: Arc<CidrGroups>,
}

/// The two ends of a client's connection.
#[derive(Debug, Clone, Copy)]
pub struct LoginPlace<'a> {
    /// The client's address. An unknown one is in no CIDR group.
    pub client: Option<IpAddr>,
    /// The datacenter of the node.
    pub datacenter: &'a str,
}

/// The reason why a client that has proved who it is gets no access. The restrictions have Cassandra's messages.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoginRefusal {
    /// The token has expired since the login.
    #[error("The token that you logged in with has expired; connect again with a new one")]
    Expired,
    /// The identity no longer maps to the role.
    #[error("The identity {0} that you logged in with has been dropped")]
    IdentityDropped(String),
    /// The role is restricted to other datacenters than this one.
    #[error("You do not have access to this datacenter ({0})")]
    Datacenter(String),
    /// The role is restricted to other CIDR groups than those of this address.
    #[error("You do not have access from this IP {0}")]
    Address(String),
}

impl LoginDirectory {
    /// Returns the form in which an identity is stored. A DNS name is converted to lower case, like those of
    /// certificates. URIs and the identities of tokens, which have a colon, are case-sensitive.
    pub fn canonical_identity(identity: &str) -> String {
        if identity.contains(':') {
            identity.to_owned()
        } else {
            identity.to_ascii_lowercase()
        }
    }

    /// Checks a login as `role`. Superusers are exempt from restrictions, as in Cassandra, so that a mistake cannot lock
    /// every administrator out.
    pub fn check(
        &self,
        roles: &Roles,
        role: &Role,
        credential: Option<&Credential>,
        place: LoginPlace<'_>,
        now_ms: impl FnOnce() -> u64,
    ) -> Result<(), LoginRefusal> {
        if let Some(credential) = credential {
            if credential.expires_ms.is_some_and(|end| now_ms() >= end) {
                return Err(LoginRefusal::Expired);
            }
            if self.identities.get(&credential.identity) != Some(&role.name) {
                return Err(LoginRefusal::IdentityDropped(credential.identity.clone()));
            }
        }
        let rules = &role.login_rules;
        let refusal =
            if !rules.datacenters.is_empty() && !rules.datacenters.contains(place.datacenter) {
                LoginRefusal::Datacenter(place.datacenter.to_owned())
            } else if !self.admits(&rules.cidr_groups, place.client) {
                let client = place.client.map(|client| client.to_canonical().to_string());
                LoginRefusal::Address(client.unwrap_or_default())
            } else {
                return Ok(());
            };
        if roles.is_superuser(&role.name) {
            return Ok(());
        }
        Err(refusal)
    }

    /// Returns whether there is an identity, a CIDR group, or a role with login rules.
    pub fn is_used(&self, roles: &Roles) -> bool {
        *self != Self::default()
            || roles
                .values()
                .any(|role| role.login_rules != LoginRules::default())
    }

    fn admits(&self, allowed: &BTreeSet<String>, client: Option<IpAddr>) -> bool {
        allowed.is_empty()
            || client
                .and_then(|client| self.cidr_groups.groups_of(client))
                .is_some_and(|groups| groups.iter().any(|group| allowed.contains(group)))
    }

    /// Returns the roles of the names in a verified certificate, each with one identity that leads to it.
    pub fn roles_of_certificate(&self, names: &[String]) -> BTreeMap<&str, &str> {
        // A URI may have any scheme, and the CA of the certificates does not vouch for tokens.
        let identities = names
            .iter()
            .filter(|name| !name.starts_with(TOKEN_IDENTITY_PREFIX));
        self.roles_of(identities)
    }

    /// Like [`Self::roles_of_certificate`], for the values of the claim in a verified token.
    pub fn roles_of_claim(&self, values: &[String]) -> BTreeMap<&str, &str> {
        let identities = values
            .iter()
            .map(|value| format!("{TOKEN_IDENTITY_PREFIX}{value}"));
        self.roles_of(identities)
    }

    fn roles_of(&self, identities: impl Iterator<Item = impl AsRef<str>>) -> BTreeMap<&str, &str> {
        let mut roles = BTreeMap::new();
        for identity in identities {
            let identity: &str = identity.as_ref();
            if let Some((identity, role)) = self.identities.get_key_value(identity) {
                roles.entry(role.as_str()).or_insert(identity.as_str());
            }
        }
        roles
    }
}
