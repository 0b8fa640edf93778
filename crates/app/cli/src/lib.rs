//! The connection options and the text output that the shell, the admin tool and the importer share. The console
//! uses [`json`] and [`runbooks`] to answer as the admin tool does.

pub mod access;
pub mod json;
pub mod overload;
pub mod runbooks;
pub mod table;
pub mod terminal;
pub mod units;
