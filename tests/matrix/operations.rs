//! The operations, in families.

mod coverage;
mod feeds;
mod options;
mod rows;
mod schema;
mod tables;
mod truncate;

use crate::operation::Operation;
use std::rc::Rc;

/// Returns the operations of all families. Those that run alone do so in this order.
pub(crate) fn all() -> Vec<Rc<dyn Operation>> {
    [
        rows::operations(),
        truncate::operations(),
        schema::operations(),
        options::operations(),
    ]
    .concat()
}
