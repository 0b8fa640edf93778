//! Roles, resources and password hashes. These are plain data: `authorization` checks permissions, and `apply`
//! changes roles. `login` has the conditions under which a login is valid, and `service_level` the resources that a
//! role may use.

pub(crate) mod login;
pub(crate) mod service_level;

use crate::map_part::impl_map_part;
use crate::{Keyspaces, RoutineName, Routines, is_system_keyspace};
use quorate_types::{Epoch, Permission};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The highest bcrypt work factor accepted. Above it, checking one password would take seconds.
const HASH_COST_MAX: u8 = 14;
/// Characters of a bcrypt hash: prefix, cost, salt and digest.
const HASH_CHARS: usize = 60;

/// All roles, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roles(BTreeMap<String, Arc<Role>>);

impl_map_part!(Roles, String, Arc<Role>);

/// Read-only references to the parts of the metadata that hold the objects on which permissions are granted.
#[derive(Debug, Clone, Copy)]
pub struct Objects<'a> {
    pub(crate) keyspaces: &'a Keyspaces,
    pub(crate) routines: &'a Routines,
    pub(crate) roles: &'a Roles,
}

impl Roles {
    pub(crate) fn objects<'a>(
        &'a self,
        keyspaces: &'a Keyspaces,
        routines: &'a Routines,
    ) -> Objects<'a> {
        Objects {
            keyspaces,
            routines,
            roles: self,
        }
    }
}

/// A user that may log in, or a set of permissions to be granted to other roles.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Role {
    /// Its name.
    pub name: String,
    /// The epoch at which the role was created. It distinguishes the role from a dropped one of the same name.
    pub created: Epoch,
    /// Whether a client may log in as it.
    pub can_login: bool,
    /// Whether it may do everything.
    pub is_superuser: bool,
    /// The roles granted to it, whose permissions it has too.
    pub member_of: BTreeSet<String>,
    /// The password hash. Without one, password login is impossible.
    pub salted_hash: Option<SaltedHash>,
    /// The permissions granted directly to the role. No set is empty.
    pub permissions: BTreeMap<Resource, BTreeSet<Permission>>,
    /// The rules for logins as this role. Its members do not inherit them.
    pub login_rules: LoginRules,
}

/// The restrictions and the second password of a role.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LoginRules {
    /// The datacenters whose nodes serve the role. An empty set allows all.
    pub datacenters: BTreeSet<String>,
    /// The CIDR groups from which the role may connect. An empty set allows all addresses.
    pub cidr_groups: BTreeSet<String>,
    /// The hash of the previous password, while that is still valid.
    pub old_hash: Option<SaltedHash>,
}

impl LoginRules {
    /// Returns whether the role is restricted to datacenters or CIDR groups.
    #[inline]
    pub fn restricts_access(&self) -> bool {
        !self.datacenters.is_empty() || !self.cidr_groups.is_empty()
    }
}

/// The identity of a logged-in client. It does not match a later role of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// The role's name.
    pub role: Arc<str>,
    /// The epoch that made the role.
    pub created: Epoch,
    /// The certificate or token with which the client logged in, or `None` for a password.
    pub credential: Option<Arc<Credential>>,
}

/// The facts about a certificate or token on which a login depends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credential {
    /// The identity that led to the role.
    pub identity: String,
    /// The time at which a token expires, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
}

/// The parts of a SHA-512 crypt hash, which ScyllaDB uses: `$6$[rounds=N$]SALT$DIGEST`.
#[derive(Clone, Copy)]
pub struct ShaCrypt<'a> {
    /// The number of rounds.
    pub rounds: u32,
    /// The salt.
    pub salt: &'a str,
    /// The encoded digest.
    pub digest: &'a str,
}

impl<'a> ShaCrypt<'a> {
    const DEFAULT_ROUNDS: u32 = 5_000;
    /// The upper limit costs about as much as [`HASH_COST_MAX`].
    const ROUNDS: RangeInclusive<u32> = 1_000..=1_000_000;

    fn parse(text: &'a str) -> Option<Self> {
        let (setting, digest) = text.strip_prefix("$6$")?.rsplit_once('$')?;
        let (rounds, salt) = match setting.split_once('$') {
            Some((rounds, salt)) => (rounds.strip_prefix("rounds=")?.parse().ok()?, salt),
            None => (Self::DEFAULT_ROUNDS, setting),
        };
        let is_valid = Self::ROUNDS.contains(&rounds)
            && salt.len() <= 16
            && digest.len() == 86
            && is_crypt_text(salt)
            && is_crypt_text(digest);
        is_valid.then_some(Self {
            rounds,
            salt,
            digest,
        })
    }
}

fn is_crypt_text(text: &str) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b'.' || byte == b'/')
}

/// The bcrypt or SHA-512 crypt hash of a password. Its `Debug` output hides the hash.
#[derive(Clone, PartialEq, Eq)]
pub struct SaltedHash(String);

impl SaltedHash {
    /// Parses a [`ShaCrypt`] hash, or a bcrypt hash: `$2a$10$`, 22 characters of salt and 31 of digest. Returns `None`
    /// for any other text, and for a work factor that would make logins too expensive.
    pub fn new(text: impl Into<String>) -> Option<Self> {
        let text = text.into();
        if ShaCrypt::parse(&text).is_some() {
            return Some(Self(text));
        }
        let rest = ["$2a$", "$2b$", "$2x$", "$2y$"]
            .into_iter()
            .find_map(|prefix| text.strip_prefix(prefix))?;
        let (cost, digest) = rest.split_once('$')?;
        let is_hash = text.len() == HASH_CHARS
            && cost.len() == 2
            && matches!(cost.parse(), Ok(4..=HASH_COST_MAX))
            && is_crypt_text(digest);
        is_hash.then_some(Self(text))
    }

    /// Returns the parts of the hash, or `None` for bcrypt.
    pub fn sha_crypt(&self) -> Option<ShaCrypt<'_>> {
        ShaCrypt::parse(&self.0)
    }

    /// Returns the hash, for verifying a password or for showing it to an authorized role.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for SaltedHash {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("SaltedHash")
    }
}

/// An object on which permissions are granted. Resources form a hierarchy with three roots, and a parent's
/// permissions apply to its children.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// Every keyspace of users; the system's are not among them.
    AllKeyspaces,
    /// A keyspace and its tables.
    Keyspace(String),
    /// The tables of a keyspace.
    AllTables(String),
    /// A table.
    Table {
        /// Its keyspace.
        keyspace: String,
        /// Its name.
        name: String,
    },
    /// Every role.
    AllRoles,
    /// A role.
    Role(String),
    /// Every function and aggregate of users.
    AllFunctions,
    /// Those of a keyspace.
    Functions(String),
    /// A function or an aggregate.
    Function(RoutineName),
}

impl Resource {
    /// A table.
    pub fn table(keyspace: impl Into<String>, name: impl Into<String>) -> Self {
        Self::Table {
            keyspace: keyspace.into(),
            name: name.into(),
        }
    }

    /// Returns the parent resource, or `None` for a root.
    #[must_use]
    pub fn parent(&self) -> Option<Self> {
        match self {
            Self::AllKeyspaces | Self::AllRoles | Self::AllFunctions => None,
            // System keyspaces are outside ALL KEYSPACES, so that they are never granted by accident.
            Self::Keyspace(name) if is_system_keyspace(name) => None,
            Self::Keyspace(_) => Some(Self::AllKeyspaces),
            Self::AllTables(keyspace) => Some(Self::Keyspace(keyspace.clone())),
            Self::Table { keyspace, .. } => Some(Self::AllTables(keyspace.clone())),
            Self::Role(_) => Some(Self::AllRoles),
            Self::Functions(_) => Some(Self::AllFunctions),
            Self::Function(name) => Some(Self::Functions(name.keyspace.clone())),
        }
    }

    /// The keyspace that it is or lies in.
    pub fn keyspace(&self) -> Option<&str> {
        match self {
            Self::AllKeyspaces | Self::AllRoles | Self::Role(_) | Self::AllFunctions => None,
            Self::Keyspace(keyspace)
            | Self::AllTables(keyspace)
            | Self::Table { keyspace, .. }
            | Self::Functions(keyspace)
            | Self::Function(RoutineName { keyspace, .. }) => Some(keyspace),
        }
    }

    pub(crate) const fn is_of_functions(&self) -> bool {
        matches!(
            self,
            Self::AllFunctions | Self::Functions(_) | Self::Function(_)
        )
    }

    /// Returns the permissions that apply to this kind of resource.
    pub const fn applicable(&self) -> &'static [Permission] {
        use Permission::{
            Alter, Authorize, Create, Describe, Drop, Execute, Modify, Select, SelectMasked, Unmask,
        };
        match self {
            Self::AllKeyspaces | Self::Keyspace(_) | Self::AllTables(_) => &[
                Create,
                Alter,
                Drop,
                Select,
                Modify,
                Authorize,
                Unmask,
                SelectMasked,
            ],
            Self::Table { .. } => &[Alter, Drop, Select, Modify, Authorize, Unmask, SelectMasked],
            Self::AllRoles => &[Create, Alter, Drop, Authorize, Describe],
            Self::Role(_) => &[Alter, Drop, Authorize, Describe],
            Self::AllFunctions | Self::Functions(_) => &[Create, Alter, Drop, Authorize, Execute],
            Self::Function(_) => &[Alter, Drop, Authorize, Execute],
        }
    }

    /// Returns the resource name as `system_auth` and driver tools write it: `data/ks/t`, `roles/r`.
    pub fn path(&self) -> String {
        match self {
            Self::AllKeyspaces => "data".to_owned(),
            Self::Keyspace(name) => format!("data/{name}"),
            Self::AllTables(keyspace) => format!("data/{keyspace}/*"),
            Self::Table { keyspace, name } => format!("data/{keyspace}/{name}"),
            Self::AllRoles => "roles".to_owned(),
            Self::Role(name) => format!("roles/{name}"),
            Self::AllFunctions => "functions".to_owned(),
            Self::Functions(keyspace) => format!("functions/{keyspace}"),
            Self::Function(of) => {
                let types = of.argument_types.join("^");
                format!("functions/{}/{}[{types}]", of.keyspace, of.name)
            }
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AllKeyspaces => out.write_str("<all keyspaces>"),
            Self::Keyspace(name) => write!(out, "<keyspace {name}>"),
            Self::AllTables(keyspace) => write!(out, "<all tables in {keyspace}>"),
            Self::Table { keyspace, name } => write!(out, "<table {keyspace}.{name}>"),
            Self::AllRoles => out.write_str("<all roles>"),
            Self::Role(name) => write!(out, "<role {name}>"),
            Self::AllFunctions => out.write_str("<all functions>"),
            Self::Functions(keyspace) => write!(out, "<all functions in {keyspace}>"),
            Self::Function(name) => write!(out, "<function {name}>"),
        }
    }
}

impl Objects<'_> {
    /// Returns whether the object that a resource names exists.
    pub fn exists(&self, resource: &Resource) -> bool {
        match resource {
            Resource::AllKeyspaces | Resource::AllRoles | Resource::AllFunctions => true,
            Resource::Function(name) => self.routines.contains_key(name),
            Resource::Keyspace(keyspace)
            | Resource::AllTables(keyspace)
            | Resource::Functions(keyspace) => {
                is_system_keyspace(keyspace) || self.keyspaces.contains_key(keyspace)
            }
            Resource::Table { keyspace, name } => {
                is_system_keyspace(keyspace) || self.keyspaces.table(keyspace, name).is_ok()
            }
            Resource::Role(name) => self.roles.contains_key(name),
        }
    }
}
