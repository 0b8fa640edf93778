//! Prints the statements on service levels, whose names are quoted like those of roles.

use super::access::role as quoted;
use super::schema::{IF_EXISTS, IF_NOT_EXISTS};
use super::{Name, optional};
use crate::ast::{Literal, ServiceLevelQuery, ServiceLevelStatement};
use std::fmt;
use std::fmt::{Display, Formatter};

fn with(f: &mut Formatter<'_>, options: &[(String, Option<Literal>)]) -> fmt::Result {
    for (position, (name, value)) in options.iter().enumerate() {
        let keyword = if position == 0 { "WITH" } else { "AND" };
        write!(f, " {keyword} {} = ", Name(name))?;
        match value {
            Some(literal) => write!(f, "{literal}")?,
            None => f.write_str("NULL")?,
        }
    }
    Ok(())
}

impl Display for ServiceLevelStatement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.name())?;
        match self {
            Self::Create {
                name,
                if_not_exists,
                options,
            } => {
                let guard = optional(*if_not_exists, IF_NOT_EXISTS);
                write!(f, "{guard}{}", quoted(name))?;
                with(f, options)
            }
            Self::Alter { name, options } => {
                f.write_str(&quoted(name))?;
                with(f, options)
            }
            Self::Drop { name, if_exists } => {
                write!(f, "{}{}", optional(*if_exists, IF_EXISTS), quoted(name))
            }
            Self::Attach { name, role } => write!(f, "{} TO {}", quoted(name), quoted(role)),
            Self::Detach { role } => write!(f, "FROM {}", quoted(role)),
        }
    }
}

impl Display for ServiceLevelQuery {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Level(name) => write!(f, "LIST SERVICE LEVEL {}", quoted(name)),
            Self::AllLevels => f.write_str("LIST ALL SERVICE LEVELS"),
            Self::Attached(role) => write!(f, "LIST ATTACHED SERVICE LEVEL OF {}", quoted(role)),
            Self::AllAttached => f.write_str("LIST ALL ATTACHED SERVICE LEVELS"),
            Self::Effective(role) => write!(f, "LIST EFFECTIVE SERVICE LEVEL OF {}", quoted(role)),
        }
    }
}
