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
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) fn roles(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    rows.partitions(&snapshot.metadata.roles, |rows, role| {
        rows.put(&[
            ("role", text(&role.name)),
            ("can_login", boolean(role.can_login)),
            ("is_superuser", boolean(role.is_superuser)),
            ("member_of", set_or_null(&role.member_of)),
            ("salted_hash", hash_of(role, snapshot)),
        ]);
    });
}

/// Returns the role's password hash for an authenticated superuser, and null otherwise (**Y3**).
fn hash_of(role: &Role, snapshot: &Snapshot<'_>) -> WireValue {
    match &role.salted_hash {
        Some(hash) if snapshot.for_superuser => text(hash.expose()),
        _ => WireValue::default(),
    }
}

pub(super) fn role_members(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    let memberships = all(snapshot).flat_map(|member| {
        let name = member.name.as_str();
        let parents = member.member_of.iter().map(String::as_str);
        parents.map(move |role| (role, name, (role, name)))
    });
    rows.grouped(memberships, |rows, (role, member)| {
        rows.put(&[("role", text(role)), ("member", text(member))]);
    });
}

pub(super) fn role_permissions(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    rows.partitions(&snapshot.metadata.roles, |rows, role| {
        let by_path: BTreeMap<String, _> = role
            .permissions
            .iter()
            .map(|(resource, permissions)| (resource.path(), permissions))
            .collect();
        let grants = by_path
            .iter()
            .map(|(path, permissions)| (path.as_str(), (path, permissions)));
        rows.groups(&[], grants, |rows, (path, permissions)| {
            let names = permissions.iter().map(|permission| permission.name());
            rows.put(&[
                ("role", text(&role.name)),
                ("resource", text(path)),
                ("permissions", text_set(names)),
            ]);
        });
    });
}

pub(super) fn roles_by_resource(rows: &mut TableBuilder<'_>, snapshot: &Snapshot<'_>) {
    let mut by_resource = BTreeMap::<&Resource, Vec<&str>>::new();
    for role in all(snapshot) {
        for resource in role.permissions.keys() {
            by_resource.entry(resource).or_default().push(&role.name);
        }
    }
    let resources = by_resource
        .iter()
        .map(|(resource, names)| (resource.path(), (resource, names)));
    rows.partitions(resources, |rows, (resource, names)| {
        let path = resource.path();
        let names = names.iter().map(|name| (*name, *name));
        rows.groups(&[], names, |rows, name| {
            rows.put(&[("resource", text(&path)), ("role", text(name))]);
        });
    });
}

fn all<'a>(snapshot: &Snapshot<'a>) -> impl Iterator<Item = &'a Role> + use<'a> {
    snapshot.metadata.roles.values().map(Arc::as_ref)
}

/// Encodes a non-frozen set, which is null when it is empty.
fn set_or_null(texts: &BTreeSet<String>) -> WireValue {
    if texts.is_empty() {
        WireValue::default()
    } else {
        text_set(texts)
    }
}
