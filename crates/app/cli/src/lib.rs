//! The connection options and the text output that the shell, the admin tool and the importer share.

pub mod access;
pub mod table;
pub mod terminal;
pub mod units;
