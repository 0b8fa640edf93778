//! Converts the definitions of user-defined types to proto messages.

use crate::proto;
use quorate_value::{CqlType, UserType};

/// Returns the definitions of the user types within `cql_type`, each after those that it depends
/// on.
pub(crate) fn user_types(cql_type: &CqlType) -> Vec<proto::UserType> {
    let mut found = Vec::new();
    cql_type.collect_user_types(&mut found);
    found.iter().map(|of| user_type(of)).collect()
}

pub(crate) fn user_type(user_type: &UserType) -> proto::UserType {
    let fields = user_type.fields.iter();
    proto::UserType {
        keyspace: user_type.keyspace.clone(),
        name: user_type.quoted_name(),
        fields: fields
            .map(|(name, cql_type)| proto::user_type::Field {
                name: name.clone(),
                r#type: cql_type.to_string(),
            })
            .collect(),
    }
}
