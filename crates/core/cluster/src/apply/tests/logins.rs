//! Identities, CIDR groups, restrictions and password rotation: their entries, their checks, and their restores.

use super::refusal;
use crate::testing::{self, create_role, drop_role, grant_role, node};
use crate::*;
use std::collections::BTreeSet;

/// Applies an entry, and checks that it and the new state survive their encoding.
fn apply(metadata: &mut Metadata, entry: &Transformation) -> Change {
    assert_eq!(Transformation::decode(&entry.encode()).as_ref(), Ok(entry));
    let (next, change) = metadata.apply(entry).unwrap();
    assert_eq!(Metadata::decode(&next.encode()).as_ref(), Ok(&next));
    *metadata = next;
    change
}

/// Returns a cluster in `dc1` and `dc2`, with the role `app`, the superuser `root` and the CIDR group `office`.
fn cluster() -> Metadata {
    let nodes = [(1, "dc1"), (2, "dc2")].map(|(number, datacenter)| Node {
        build: Level::NEWEST.build("test"),
        ..node(number, datacenter, "r1")
    });
    let mut metadata = testing::cluster_of("c", nodes.into());
    for entry in [
        create_role("app", false),
        create_role("root", true),
        create_group("office", "10.0.0.0/8"),
    ] {
        apply(&mut metadata, &entry);
    }
    metadata
}

fn create_group(name: &str, range: &str) -> Transformation {
    Transformation::Login(LoginChange::CreateCidrGroup {
        name: name.to_owned(),
        ranges: BTreeSet::from([range.parse().unwrap()]),
        if_not_exists: false,
    })
}

fn drop_group(name: &str) -> Transformation {
    Transformation::Login(LoginChange::DropCidrGroup {
        name: name.to_owned(),
        if_exists: false,
    })
}

fn add_identity(identity: &str, role: &str) -> Transformation {
    Transformation::Login(LoginChange::AddIdentity {
        identity: identity.to_owned(),
        role: role.to_owned(),
        if_not_exists: false,
    })
}

fn drop_identity(identity: &str) -> Transformation {
    Transformation::Login(LoginChange::DropIdentity {
        identity: identity.to_owned(),
        if_exists: false,
    })
}

fn restriction(datacenters: &[&str], groups: &[&str]) -> LoginRulesUpdate {
    let set = |names: &[&str]| -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    };
    LoginRulesUpdate {
        datacenters: Some(set(datacenters)),
        cidr_groups: Some(set(groups)),
        rotation: None,
    }
}

fn alter(salted_hash: Option<SaltedHash>, update: LoginRulesUpdate) -> Transformation {
    let change = RoleChange::Alter {
        name: "app".to_owned(),
        can_login: None,
        is_superuser: None,
        salted_hash,
        if_exists: false,
    };
    Transformation::Login(LoginChange::DefineRole { change, update })
}

fn hash(letter: &str) -> Option<SaltedHash> {
    SaltedHash::new(format!("$2a$10${}", letter.repeat(53)))
}

fn rotation(step: Rotation) -> LoginRulesUpdate {
    LoginRulesUpdate {
        rotation: Some(step),
        ..LoginRulesUpdate::default()
    }
}

/// Checks a login of `app` at the time 1,000.
fn check(
    metadata: &Metadata,
    credential: Option<&Credential>,
    client: &str,
    datacenter: &str,
) -> Result<(), LoginRefusal> {
    let place = LoginPlace {
        client: client.parse().ok(),
        datacenter,
    };
    let role = &metadata.roles["app"];
    metadata
        .logins
        .check(&metadata.roles, role, credential, place, || 1_000)
}

#[test]
fn restricted_role_needs_its_datacenter_and_its_group_unless_it_is_a_superuser() {
    let mut metadata = cluster();
    let restrict = alter(None, restriction(&["dc1"], &["office"]));
    assert_eq!(apply(&mut metadata, &restrict), Change::Roles);
    assert_eq!(apply(&mut metadata, &restrict), Change::None);
    assert_eq!(check(&metadata, None, "10.1.1.1", "dc1"), Ok(()));
    assert_eq!(
        check(&metadata, None, "10.1.1.1", "dc2"),
        Err(LoginRefusal::Datacenter("dc2".to_owned()))
    );
    apply(&mut metadata, &create_group("guests", "10.1.0.0/16"));
    for client in ["10.1.1.1", "11.0.0.1", ""] {
        assert_eq!(
            check(&metadata, None, client, "dc1"),
            Err(LoginRefusal::Address(client.to_owned()))
        );
    }
    let mut promoted = metadata.clone();
    apply(&mut promoted, &grant_role("root", "app"));
    assert_eq!(check(&promoted, None, "11.0.0.1", "dc2"), Ok(()));

    assert!(refusal(&metadata, &drop_group("office")).contains("role app is restricted to it"));
    apply(&mut metadata, &alter(None, restriction(&[], &[])));
    apply(&mut metadata, &drop_group("office"));
    assert_eq!(check(&metadata, None, "11.0.0.1", "dc2"), Ok(()));
}

#[test]
fn unknown_and_repeated_names_are_refused() {
    let mut metadata = cluster();
    apply(&mut metadata, &add_identity("spiffe://a", "app"));
    for (entry, expected) in [
        (
            alter(None, restriction(&["dc1", "dc9"], &[])),
            "Invalid value(s) for DATACENTERS '[dc1, dc9]',All values must be valid datacenters",
        ),
        (
            alter(None, restriction(&[], &["home"])),
            "Invalid CIDR group(s): [home]. Available CIDR Groups are: [office]",
        ),
        (
            add_identity("spiffe://a", "root"),
            "spiffe://a already exists",
        ),
        (
            add_identity("b", "bob"),
            "Can not add identity for non-existent role 'bob'",
        ),
        (drop_identity("b"), "identity 'b' doesn't exist"),
        (
            create_group("office", "::/0"),
            "CIDR group 'office' already exists",
        ),
        (drop_group("home"), "CIDR group 'home' doesn't exist"),
    ] {
        assert_eq!(refusal(&metadata, &entry), format!("0x2200 {expected}"));
    }
    let old = refusal(&testing::with_tables(), &create_group("office", "::/0"));
    assert!(old.contains("requires format level 6"), "{old}");
}

#[test]
fn create_if_not_exists_leaves_the_restrictions_of_an_existing_role() {
    let mut metadata = cluster();
    for (name, expected) in [("app", Change::None), ("new", Change::Roles)] {
        let change = RoleChange::Create {
            name: name.to_owned(),
            can_login: true,
            is_superuser: false,
            salted_hash: None,
            if_not_exists: true,
        };
        let update = restriction(&["dc2"], &[]);
        let entry = Transformation::Authored {
            author: "app".to_owned(),
            asked: Box::new(Transformation::Login(LoginChange::DefineRole {
                change,
                update,
            })),
        };
        assert_eq!(apply(&mut metadata, &entry), expected);
    }
    assert!(!metadata.roles["app"].login_rules.restricts_access());
    assert!(metadata.roles["new"].login_rules.restricts_access());
    let created = Resource::Role("new".to_owned());
    assert!(metadata.roles["app"].permissions.contains_key(&created));
}

#[test]
fn login_ends_with_its_token_or_its_identity() {
    let mut metadata = cluster();
    apply(&mut metadata, &add_identity("jwt:team", "app"));
    let token = |expires_ms| Credential {
        identity: "jwt:team".to_owned(),
        expires_ms: Some(expires_ms),
    };
    assert_eq!(check(&metadata, Some(&token(1_001)), "", "dc1"), Ok(()));
    assert_eq!(
        check(&metadata, Some(&token(1_000)), "", "dc1"),
        Err(LoginRefusal::Expired)
    );
    let by_claim = metadata.logins.roles_of_claim(&["team".to_owned()]);
    assert_eq!(by_claim.get("app"), Some(&"jwt:team"));
    let names = ["jwt:team".to_owned(), "team".to_owned()];
    assert!(metadata.logins.roles_of_certificate(&names).is_empty());

    apply(&mut metadata, &drop_role("app"));
    apply(&mut metadata, &create_role("app", false));
    assert_eq!(
        check(&metadata, Some(&token(1_001)), "", "dc1"),
        Err(LoginRefusal::IdentityDropped("jwt:team".to_owned()))
    );
}

#[test]
fn old_password_lasts_until_it_is_discarded_or_the_password_is_set() {
    let mut rotating = cluster();
    let begin = alter(hash("b"), rotation(Rotation::Begin));
    apply(&mut rotating, &begin);
    let role = &rotating.roles["app"];
    assert_eq!(role.salted_hash, hash("b"));
    assert_eq!(role.login_rules.old_hash, Some(testing::salted_hash()));
    assert!(refusal(&rotating, &begin).contains("already has two passwords"));
    for (entry, current) in [
        (alter(None, rotation(Rotation::End)), hash("b")),
        (alter(hash("c"), LoginRulesUpdate::default()), hash("c")),
    ] {
        let mut ended = rotating.clone();
        apply(&mut ended, &entry);
        assert_eq!(ended.roles["app"].salted_hash, current);
        assert_eq!(ended.roles["app"].login_rules.old_hash, None);
    }
}

#[test]
fn restored_role_has_its_identities_and_groups_but_none_that_it_has_lost() {
    let mut source = cluster();
    for entry in [
        add_identity("kept", "app"),
        add_identity("lost", "app"),
        add_identity("of a live role", "root"),
        alter(hash("b"), rotation(Rotation::Begin)),
    ] {
        apply(&mut source, &entry);
    }
    let mut saved = source.catalog(&Selection::default(), |_| true);
    for entry in [
        drop_identity("lost"),
        create_group("lab", "192.0.2.0/24"),
        alter(None, restriction(&[], &["lab"])),
        alter(None, rotation(Rotation::End)),
    ] {
        apply(&mut source, &entry);
    }
    let mut warnings = Vec::new();
    saved.follow_later_catalogs(vec![&source], true, &mut warnings);
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    assert_eq!(
        saved.roles["app"].login_rules,
        source.roles["app"].login_rules
    );

    let mut target = cluster();
    apply(&mut target, &drop_role("app"));
    target
        .logins
        .add_restored(&saved.logins, &saved.roles, &target.roles);
    assert!(target.logins.identities.keys().eq(["kept"]));
    let groups = target.logins.cidr_groups.by_name();
    assert!(groups.keys().eq(["lab", "office"]));
}
