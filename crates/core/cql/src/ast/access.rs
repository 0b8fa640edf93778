//! Syntax nodes for access control: roles, users, identities and permissions.
//!
//! Printing a role with a password prints the password; log the statement's
//! [`name`](super::Statement::name) instead. `Debug` output omits it.

use super::{Literal, QualifiedName, TypeName};
use quorate_types::Permission;
use std::fmt;

/// `CREATE ROLE [IF NOT EXISTS] name [WITH option AND …]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateRole {
    /// The role: folded when unquoted, kept when quoted or a string.
    pub name: String,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// WITH.
    pub options: Vec<RoleOption>,
}

/// `ALTER ROLE [IF EXISTS] name [WITH option AND …]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterRole {
    /// The role.
    pub name: String,
    /// IF EXISTS.
    pub if_exists: bool,
    /// WITH.
    pub options: Vec<RoleOption>,
}

/// `DROP ROLE|USER [IF EXISTS] name`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropRole {
    /// The role or user.
    pub name: String,
    /// IF EXISTS.
    pub if_exists: bool,
}

/// One option of a role.
#[derive(Clone, PartialEq, Eq)]
pub enum RoleOption {
    /// `PASSWORD = 'p'`
    Password(String),
    /// `HASHED PASSWORD = 'h'`
    HashedPassword(String),
    /// `GENERATED PASSWORD`
    GeneratedPassword,
    /// `RETAIN CURRENT PASSWORD`
    RetainCurrentPassword,
    /// `DISCARD OLD PASSWORD`
    DiscardOldPassword,
    /// `SUPERUSER = b`
    Superuser(bool),
    /// `LOGIN = b`
    Login(bool),
    /// `OPTIONS = {…}`
    Options(Vec<(Literal, Literal)>),
    /// `ACCESS TO ALL DATACENTERS`
    AccessToAllDatacenters,
    /// `ACCESS TO DATACENTERS {'dc1', …}`
    AccessToDatacenters(Vec<String>),
    /// `ACCESS FROM ALL CIDRS`
    AccessFromAllCidrs,
    /// `ACCESS FROM CIDRS {'group', …}`
    AccessFromCidrs(Vec<String>),
}

impl fmt::Debug for RoleOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Password(_) => f.write_str("PASSWORD = .."),
            Self::HashedPassword(_) => f.write_str("HASHED PASSWORD = .."),
            other => fmt::Display::fmt(other, f),
        }
    }
}

/// `CREATE USER [IF NOT EXISTS] name [WITH PASSWORD 'p'] [SUPERUSER|NOSUPERUSER]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateUser {
    /// The user; its case is kept even unquoted.
    pub name: String,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
    /// WITH.
    pub password: Option<UserPassword>,
    /// SUPERUSER or NOSUPERUSER, when written.
    pub superuser: Option<bool>,
}

/// `ALTER USER [IF EXISTS] name [WITH PASSWORD 'p'] [SUPERUSER|NOSUPERUSER]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterUser {
    /// The user; its case is kept even unquoted.
    pub name: String,
    /// IF EXISTS.
    pub if_exists: bool,
    /// WITH.
    pub password: Option<UserPassword>,
    /// SUPERUSER or NOSUPERUSER, when written.
    pub superuser: Option<bool>,
}

/// The password of a user.
#[derive(Clone, PartialEq, Eq)]
pub enum UserPassword {
    /// `PASSWORD 'p'`
    Plain(String),
    /// `HASHED PASSWORD 'h'`
    Hashed(String),
    /// `GENERATED PASSWORD`
    Generated,
}

impl fmt::Debug for UserPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Plain(_) => "Plain(..)",
            Self::Hashed(_) => "Hashed(..)",
            Self::Generated => "Generated",
        })
    }
}

/// `ADD IDENTITY [IF NOT EXISTS] 'identity' TO ROLE 'role'`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddIdentity {
    /// The identity of a client certificate.
    pub identity: String,
    /// The role that the identity maps to.
    pub role: String,
    /// IF NOT EXISTS.
    pub if_not_exists: bool,
}

/// `DROP IDENTITY [IF EXISTS] 'identity'`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropIdentity {
    /// The identity.
    pub identity: String,
    /// IF EXISTS.
    pub if_exists: bool,
}

/// `CREATE|ALTER|DROP CIDR GROUP [IF [NOT] EXISTS] name [WITH CIDRS {'10.0.0.0/8', …}]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CidrGroup {
    /// The first word of the statement.
    pub verb: CidrGroupVerb,
    /// The group: folded when unquoted, kept when quoted or a string.
    pub name: String,
    /// IF NOT EXISTS for CREATE, and otherwise IF EXISTS.
    pub is_conditional: bool,
    /// The address ranges as written. Empty only for DROP.
    pub ranges: Vec<String>,
}

/// The kind of a statement about a CIDR group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CidrGroupVerb {
    /// CREATE
    Create,
    /// ALTER
    Alter,
    /// DROP
    Drop,
}

impl CidrGroupVerb {
    /// See [`Statement::name`](super::Statement::name).
    pub const fn statement_name(self) -> &'static str {
        match self {
            Self::Create => "CREATE CIDR GROUP",
            Self::Alter => "ALTER CIDR GROUP",
            Self::Drop => "DROP CIDR GROUP",
        }
    }
}

/// `GRANT permissions ON resource TO role` or `REVOKE … FROM role`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The permissions to grant or revoke.
    pub permissions: Permissions,
    /// The resource that they apply to.
    pub resource: Resource,
    /// The role that gains or loses them.
    pub role: String,
}

/// `GRANT role TO grantee` or `REVOKE role FROM grantee`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantRole {
    /// The role to grant or revoke.
    pub role: String,
    /// The role that gains or loses it.
    pub grantee: String,
}

/// The permissions named in GRANT, REVOKE or LIST.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Permissions {
    /// ALL
    All,
    /// A list, never empty.
    Listed(Vec<Permission>),
}

/// The resource that a permission applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resource {
    /// `ALL KEYSPACES`
    AllKeyspaces,
    /// `KEYSPACE ks`
    Keyspace(String),
    /// `ALL TABLES IN KEYSPACE ks`
    AllTables(String),
    /// `[TABLE] ks.t`
    Table(QualifiedName),
    /// `ALL ROLES`
    AllRoles,
    /// `ROLE r`
    Role(String),
    /// `ALL FUNCTIONS`
    AllFunctions,
    /// `ALL FUNCTIONS IN KEYSPACE ks`
    AllFunctionsIn(String),
    /// `FUNCTION f(type, …)`
    Function {
        /// The function.
        name: QualifiedName,
        /// The types of its arguments.
        arguments: Vec<TypeName>,
    },
    /// `ALL MBEANS`
    AllMbeans,
    /// `MBEAN 'name'`
    Mbean(String),
    /// `MBEANS 'pattern'`
    Mbeans(String),
}

/// `LIST permissions [ON resource] [OF role] [NORECURSIVE]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListPermissions {
    /// The permissions to list.
    pub permissions: Permissions,
    /// ON.
    pub resource: Option<Resource>,
    /// OF.
    pub role: Option<String>,
    /// Whether to include inherited permissions; false with NORECURSIVE.
    pub recursive: bool,
}

/// `LIST ROLES [OF role] [NORECURSIVE]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListRoles {
    /// OF.
    pub role: Option<String>,
    /// Whether to include inherited roles; false with NORECURSIVE.
    pub recursive: bool,
}
