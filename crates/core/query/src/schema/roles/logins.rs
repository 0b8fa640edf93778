//! Compiles the statements about identities and CIDR groups, and the role options that set login rules.

use crate::error::invalid;
use quorate_cluster::{Cidr, LoginChange, LoginRulesUpdate, Rotation};
use quorate_cql::ast::{CidrGroup, CidrGroupVerb, RoleOption};
use quorate_types::RequestError;
use std::collections::BTreeSet;

pub(super) fn cidr_group(statement: &CidrGroup) -> Result<LoginChange, RequestError> {
    let name = statement.name.clone();
    let ranges = statement
        .ranges
        .iter()
        .map(|range| range.parse::<Cidr>())
        .collect::<Result<BTreeSet<Cidr>, String>>()
        .map_err(invalid)?;
    Ok(match statement.verb {
        CidrGroupVerb::Create => LoginChange::CreateCidrGroup {
            name,
            ranges,
            if_not_exists: statement.is_conditional,
        },
        CidrGroupVerb::Alter => LoginChange::AlterCidrGroup {
            name,
            ranges,
            if_exists: statement.is_conditional,
        },
        CidrGroupVerb::Drop => LoginChange::DropCidrGroup {
            name,
            if_exists: statement.is_conditional,
        },
    })
}

/// Returns the login rules among the options of a role.
pub(super) fn rules(options: &[RoleOption]) -> Result<LoginRulesUpdate, RequestError> {
    let mut update = LoginRulesUpdate::default();
    let mut sets_password = false;
    for option in options {
        match option {
            RoleOption::AccessToAllDatacenters => allow(&mut update.datacenters, &[]),
            RoleOption::AccessToDatacenters(names) => allow(&mut update.datacenters, names),
            RoleOption::AccessFromAllCidrs => allow(&mut update.cidr_groups, &[]),
            RoleOption::AccessFromCidrs(names) => allow(&mut update.cidr_groups, names),
            RoleOption::RetainCurrentPassword | RoleOption::DiscardOldPassword
                if update.rotation.is_some() =>
            {
                return Err(invalid(
                    "A statement can have only one RETAIN CURRENT PASSWORD or DISCARD OLD PASSWORD",
                ));
            }
            RoleOption::RetainCurrentPassword => update.rotation = Some(Rotation::Begin),
            RoleOption::DiscardOldPassword => update.rotation = Some(Rotation::End),
            RoleOption::Password(_)
            | RoleOption::HashedPassword(_)
            | RoleOption::GeneratedPassword => sets_password = true,
            _ => {}
        }
    }
    if update.rotation == Some(Rotation::Begin) && !sets_password {
        return Err(invalid(
            "RETAIN CURRENT PASSWORD needs a new password in the same statement",
        ));
    }
    Ok(update)
}

/// Adds the names of a clause to a rule. As in Cassandra, repeated clauses add up. No names mean ALL, which the parser
/// does not accept together with a list.
fn allow(rule: &mut Option<BTreeSet<String>>, names: &[String]) {
    rule.get_or_insert_default().extend(names.iter().cloned());
}
