//! The operator's choices for the access rules that an import cannot copy.

use std::str::FromStr;

/// The operator's choices for access rules that cannot be copied.
#[derive(Debug, Clone, Copy, Default)]
pub struct RoleOptions {
    /// The choice for a source that checks no permissions.
    pub grants: Option<Grants>,
    /// The choice for roles with network restrictions. Without one, the restrictions are copied.
    pub restricted: Option<RestrictedRoles>,
}

/// The permissions of the login roles of a source that checks none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grants {
    /// Full access to the imported keyspaces.
    Full,
    /// Only the grants that the source has stored, which are usually none.
    Stored,
}

impl FromStr for Grants {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "full" => Ok(Self::Full),
            "stored" => Ok(Self::Stored),
            _ => Err("expected full or stored"),
        }
    }
}

/// The treatment of roles that are restricted to datacenters or CIDR groups, in place of a copy of the restriction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestrictedRoles {
    /// They are created with `LOGIN = false`.
    NoLogin,
    /// They can log in from anywhere.
    Unrestricted,
}

impl FromStr for RestrictedRoles {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "no-login" => Ok(Self::NoLogin),
            "unrestricted" => Ok(Self::Unrestricted),
            _ => Err("expected no-login or unrestricted"),
        }
    }
}
