//! The connection options and the text output that the shell, the admin tool and the importer share. The console
//! uses [`json`] to answer as the admin tool does.

pub mod access;
pub mod json;
pub mod overload;
pub mod table;
pub mod terminal;
pub mod units;
