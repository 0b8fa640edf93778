//! Permissions that can be granted to roles.

use std::fmt;

/// An operation that a role may be permitted to perform on a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Permission {
    /// Create keyspaces, tables or roles.
    Create,
    /// Alter keyspaces, tables or roles, including role passwords.
    Alter,
    /// Drop keyspaces, tables or roles.
    Drop,
    /// Read rows.
    Select,
    /// Write rows.
    Modify,
    /// Grant and revoke.
    Authorize,
    /// List roles.
    Describe,
    /// Call functions.
    Execute,
    /// Read the unmasked values of masked columns.
    Unmask,
    /// Read masked columns, masked.
    SelectMasked,
}

impl Permission {
    /// All permissions, in listing order.
    pub const ALL: [Self; 10] = [
        Self::Create,
        Self::Alter,
        Self::Drop,
        Self::Select,
        Self::Modify,
        Self::Authorize,
        Self::Describe,
        Self::Execute,
        Self::Unmask,
        Self::SelectMasked,
    ];

    /// Returns the CQL name, in upper case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Alter => "ALTER",
            Self::Drop => "DROP",
            Self::Select => "SELECT",
            Self::Modify => "MODIFY",
            Self::Authorize => "AUTHORIZE",
            Self::Describe => "DESCRIBE",
            Self::Execute => "EXECUTE",
            Self::Unmask => "UNMASK",
            Self::SelectMasked => "SELECT_MASKED",
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
