//! Syntax nodes for ScyllaDB's statements on service levels.

use super::Literal;

/// The options after WITH, in the order written. `None` stands for null.
pub type ServiceLevelOptions = Vec<(String, Option<Literal>)>;

/// A statement that changes a service level, or the level of a role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceLevelStatement {
    /// `CREATE SERVICE LEVEL [IF NOT EXISTS] name [WITH option = value AND …]`
    Create {
        /// The level.
        name: String,
        /// IF NOT EXISTS.
        if_not_exists: bool,
        /// WITH.
        options: ServiceLevelOptions,
    },
    /// `ALTER SERVICE LEVEL name WITH option = value AND …`
    Alter {
        /// The level.
        name: String,
        /// WITH, never empty.
        options: ServiceLevelOptions,
    },
    /// `DROP SERVICE LEVEL [IF EXISTS] name`
    Drop {
        /// The level.
        name: String,
        /// IF EXISTS.
        if_exists: bool,
    },
    /// `ATTACH SERVICE LEVEL name TO role`
    Attach {
        /// The level.
        name: String,
        /// The role.
        role: String,
    },
    /// `DETACH SERVICE LEVEL FROM role`
    Detach {
        /// The role.
        role: String,
    },
}

/// A statement that lists service levels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceLevelQuery {
    /// `LIST SERVICE LEVEL name`
    Level(String),
    /// `LIST ALL SERVICE LEVELS`
    AllLevels,
    /// `LIST ATTACHED SERVICE LEVEL OF role`
    Attached(String),
    /// `LIST ALL ATTACHED SERVICE LEVELS`
    AllAttached,
    /// `LIST EFFECTIVE SERVICE LEVEL OF role`
    Effective(String),
}

impl ServiceLevelStatement {
    /// See [`Statement::name`](super::Statement::name).
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE SERVICE LEVEL",
            Self::Alter { .. } => "ALTER SERVICE LEVEL",
            Self::Drop { .. } => "DROP SERVICE LEVEL",
            Self::Attach { .. } => "ATTACH SERVICE LEVEL",
            Self::Detach { .. } => "DETACH SERVICE LEVEL",
        }
    }
}
