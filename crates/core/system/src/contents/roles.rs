//! Rows of `system_auth`: roles, memberships and permissions. The tables have Cassandra's layout,
//! but the data comes from the cluster metadata
//! (`docs/decisions/0007-roles-in-the-metadata-log.md`).
//!
//! # Invariants
//!
//! * **Y3** Password hashes are shown only to authenticated superusers. For any other reader,
//!   `salted_hash` is null in every row.

use crate::Snapshot;
use crate::rows::{TableBuilder, WireValue, boolean, text, text_set};
use quorate_cluster::{Resource, Role};
use quorate_types::Permission;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn roles(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for role in all(snapshot) {
        rows.put(&[
            ("role", text(&role.name)),
            ("can_login", boolean(role.can_login)),
            ("is_superuser", boolean(role.is_superuser)),
            ("member_of", set_or_null(&role.member_of)),
            ("salted_hash", hash_of(role, snapshot)),
        ]);
    }
}

/// Returns the role's password hash for an authenticated superuser, and null otherwise (**Y3**).
fn hash_of(role: &Role, snapshot: &Snapshot<'_>) -> WireValue {
    match &role.salted_hash {
        Some(hash) if snapshot.for_superuser => text(hash.expose()),
        _ => WireValue::default(),
    }
}

pub(super) fn role_members(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for member in all(snapshot) {
        for role in &member.member_of {
            rows.put(&[("role", text(role)), ("member", text(&member.name))]);
        }
    }
}

pub(super) fn role_permissions(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for (role, resource, permissions) in grants(snapshot) {
        let names = permissions.iter().map(|permission| permission.name());
        rows.put(&[
            ("role", text(&role.name)),
            ("resource", text(&resource.path())),
            ("permissions", text_set(names)),
        ]);
    }
}

pub(super) fn roles_by_resource(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    for (role, resource, _) in grants(snapshot) {
        rows.put(&[
            ("resource", text(&resource.path())),
            ("role", text(&role.name)),
        ]);
    }
}

fn all<'a>(snapshot: &Snapshot<'a>) -> impl Iterator<Item = &'a Role> + use<'a> {
    snapshot.metadata.roles.values().map(Arc::as_ref)
}

/// Returns every grant as role, resource and permissions.
fn grants<'a>(
    snapshot: &Snapshot<'a>,
) -> impl Iterator<Item = (&'a Role, &'a Resource, &'a BTreeSet<Permission>)> + use<'a> {
    all(snapshot).flat_map(|role| {
        let granted = role.permissions.iter();
        granted.map(move |(resource, permissions)| (role, resource, permissions))
    })
}

/// Encodes a non-frozen set, which is null when it is empty.
fn set_or_null(texts: &BTreeSet<String>) -> WireValue {
    if texts.is_empty() {
        WireValue::default()
    } else {
        text_set(texts)
    }
}
