//! Tests authorization for each combination of statement, role and resource, and the rules for managing roles.
//!
//! Each role gets its permissions in a different way (`roles_fixture`). A table lists the roles that may run
//! each statement. Every other role must get an error that names the missing permission.

use crate::support::{TestDb, shown};
use quorate_cluster::{Metadata, Resource, RoleChange, SaltedHash, Transformation};
use quorate_query::{Plan, refused};
use quorate_types::{Permission, RequestError};
use std::sync::LazyLock;
use uuid::Uuid;

/// The roles that run the statements.
const ROLES: [&str; 11] = [
    "root",
    "admin",
    "owner",
    "everywhere",
    "in_a",
    "tables_a",
    "just_t",
    "chain",
    "other",
    "nobody",
    "locked",
];

/// Returns a database with the keyspaces `a` and `b`, each with the tables `t` and `u`, and these roles:
///
/// * `root` is a superuser, `admin` a member of one;
/// * `owner` created the keyspace `a` and its tables;
/// * `everywhere`, `in_a`, `tables_a`, `just_t` have all permissions on all keyspaces, on `a`, on
///   the tables in `a` and on `a.t`; `chain` is a member of a member of one that has the last;
/// * `other` has all permissions on `a.u` and on the keyspace `b`;
/// * `nobody` has none, `locked` is a superuser that may not log in.
fn roles_fixture() -> TestDb {
    static BUILT: LazyLock<Metadata> = LazyLock::new(|| build_roles_fixture().metadata);
    let mut db = TestDb::new();
    db.metadata = BUILT.clone();
    db
}

fn build_roles_fixture() -> TestDb {
    let mut db = TestDb::new();
    for role in ROLES {
        db.ok(&format!("CREATE ROLE {role} WITH LOGIN = true"));
    }
    for statement in [
        "CREATE ROLE link",
        "CREATE ROLE last",
        "CREATE KEYSPACE b WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE b.t (k int PRIMARY KEY, v int)",
        "CREATE TABLE b.u (k int PRIMARY KEY, v int)",
        "ALTER ROLE root WITH SUPERUSER = true",
        "ALTER ROLE locked WITH SUPERUSER = true AND LOGIN = false",
        "GRANT root TO admin",
        "GRANT CREATE ON ALL KEYSPACES TO owner",
    ] {
        db.ok(statement);
    }
    for statement in [
        "CREATE KEYSPACE a WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE a.t (k int PRIMARY KEY, v int)",
        "CREATE TABLE a.u (k int PRIMARY KEY, v int)",
    ] {
        assert_eq!(run_as(&mut db, "owner", statement), "yes");
    }
    for statement in [
        "REVOKE CREATE ON ALL KEYSPACES FROM owner",
        "GRANT ALL ON ALL KEYSPACES TO everywhere",
        "GRANT ALL ON KEYSPACE a TO in_a",
        "GRANT ALL ON ALL TABLES IN KEYSPACE a TO tables_a",
        "GRANT ALL ON a.t TO just_t",
        "GRANT ALL ON a.t TO last",
        "GRANT last TO link",
        "GRANT link TO chain",
        "GRANT ALL ON a.u TO other",
        "GRANT ALL ON KEYSPACE b TO other",
    ] {
        db.ok(statement);
    }
    db
}

/// Runs a statement as `actor`. Returns `yes`, the rows, or the error message.
fn run_as(db: &mut TestDb, actor: &str, statement: &str) -> String {
    let run = |db: &mut TestDb| -> Result<String, RequestError> {
        let prepared = db.prepare(statement)?;
        prepared.plan.authorize(&db.metadata, actor)?;
        let asked = match &prepared.plan {
            Plan::MetadataQuery(question) => {
                let rows = question.execute(&db.metadata, Some(actor))?;
                return Ok(shown(&rows));
            }
            Plan::Schema(plan) => plan.transformation(Uuid::from_u128(db.next_id()), db.micros),
            Plan::Roles(plan) => plan.transformation(hash()),
            _ => return Ok("yes".to_owned()),
        };
        let authored = Transformation::Authored {
            author: actor.to_owned(),
            asked: Box::new(asked),
        };
        db.metadata = db.metadata.apply(&authored).map_err(refused)?.0;
        Ok("yes".to_owned())
    };
    run(db).unwrap_or_else(|error| error.to_string())
}

fn hash() -> Option<SaltedHash> {
    SaltedHash::new(format!("$2a$10${}", "x".repeat(53)))
}

/// Runs a statement in a new database, so that statements do not affect each other.
fn run_isolated(actor: &str, statement: &str) -> String {
    run_as(&mut roles_fixture(), actor, statement)
}

/// Returns the error message for a missing permission.
fn denied(actor: &str, permission: &str, resource: &str) -> String {
    format!("User {actor} has no {permission} permission on <{resource}> or any of its parents")
}

/// Each entry is a statement, its required permission and resource, and the [`ROLES`] that have it.
#[rustfmt::skip]
const MATRIX: &[(&str, &str, &str, &str)] = &[
    ("SELECT * FROM a.t",                      "SELECT", "table a.t",     "root admin owner everywhere in_a tables_a just_t chain"),
    ("SELECT * FROM a.u",                      "SELECT", "table a.u",     "root admin owner everywhere in_a tables_a other"),
    ("SELECT * FROM b.t",                      "SELECT", "table b.t",     "root admin everywhere other"),
    ("EXPLAIN SELECT * FROM a.t",              "SELECT", "table a.t",     "root admin owner everywhere in_a tables_a just_t chain"),
    ("EXPLAIN CONSISTENCY SELECT * FROM a.t",  "SELECT", "table a.t",     "root admin owner everywhere in_a tables_a just_t chain"),
    ("INSERT INTO a.t (k) VALUES (1)",         "MODIFY", "table a.t",     "root admin owner everywhere in_a tables_a just_t chain"),
    ("UPDATE a.t SET v = 1 WHERE k = 1",       "MODIFY", "table a.t",     "root admin owner everywhere in_a tables_a just_t chain"),
    ("DELETE FROM a.t WHERE k = 1",            "MODIFY", "table a.t",     "root admin owner everywhere in_a tables_a just_t chain"),
    ("EXPLAIN DELETE FROM a.u WHERE k = 1",    "MODIFY", "table a.u",     "root admin owner everywhere in_a tables_a other"),
    ("EXPLAIN CONSISTENCY DELETE FROM a.u WHERE k = 1", "MODIFY", "table a.u", "root admin owner everywhere in_a tables_a other"),
    ("TRUNCATE a.t",                           "MODIFY", "table a.t",     "root admin owner everywhere in_a tables_a just_t chain"),
    ("TRUNCATE b.u",                           "MODIFY", "table b.u",     "root admin everywhere other"),
    ("BEGIN BATCH INSERT INTO a.t (k) VALUES (1); DELETE FROM a.t WHERE k = 2; APPLY BATCH", "MODIFY", "table a.t", "root admin owner everywhere in_a tables_a just_t chain"),
    ("ALTER TABLE a.t ADD w int",              "ALTER",  "table a.t",     "root admin owner everywhere in_a tables_a just_t chain"),
    ("DROP TABLE a.t",                         "DROP",   "table a.t",     "root admin owner everywhere in_a tables_a just_t chain"),
    ("DROP TABLE b.t",                         "DROP",   "table b.t",     "root admin everywhere other"),
    ("CREATE TABLE a.new (k int PRIMARY KEY)", "CREATE", "all tables in a", "root admin owner everywhere in_a tables_a"),
    ("CREATE TABLE b.new (k int PRIMARY KEY)", "CREATE", "all tables in b", "root admin everywhere other"),
    ("ALTER KEYSPACE a WITH durable_writes = false", "ALTER", "keyspace a", "root admin owner everywhere in_a"),
    ("DROP KEYSPACE a",                        "DROP",   "keyspace a",    "root admin owner everywhere in_a"),
    ("DROP KEYSPACE b",                        "DROP",   "keyspace b",    "root admin everywhere other"),
    ("CREATE KEYSPACE c WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE", "all keyspaces", "root admin everywhere"),
    ("GRANT SELECT ON a.t TO nobody",          "AUTHORIZE", "table a.t",  "root admin owner everywhere in_a tables_a just_t chain"),
    ("REVOKE SELECT ON a.t FROM nobody",       "AUTHORIZE", "table a.t",  "root admin owner everywhere in_a tables_a just_t chain"),
    ("GRANT SELECT ON KEYSPACE a TO nobody",   "AUTHORIZE", "keyspace a", "root admin owner everywhere in_a"),
    ("GRANT SELECT ON ALL KEYSPACES TO nobody", "AUTHORIZE", "all keyspaces", "root admin everywhere"),
    // System keyspaces.
    ("ALTER KEYSPACE system_auth WITH durable_writes = true", "ALTER", "keyspace system_auth", "root admin"),
    ("SELECT * FROM system.prepared_statements", "SELECT", "table system.prepared_statements", "root admin"),
    ("SELECT * FROM system_auth.roles",        "SELECT", "table system_auth.roles", "root admin"),
    ("SELECT * FROM system_auth.role_permissions", "SELECT", "table system_auth.role_permissions", "root admin"),
    ("SELECT * FROM system_views.settings",    "SELECT", "table system_views.settings", "root admin"),
];

#[test]
fn each_statement_requires_its_permission() {
    let mut failures = Vec::new();
    for (statement, permission, resource, may) in MATRIX {
        for actor in ROLES {
            let wanted = if actor == "locked" {
                "You have not logged in".to_owned()
            } else if may.split(' ').any(|one| one == actor) {
                "yes".to_owned()
            } else {
                denied(actor, permission, resource)
            };
            let found = run_isolated(actor, statement);
            if found != wanted {
                failures.push(format!(
                    "{actor}: {statement}\n  wanted {wanted}\n  found  {found}"
                ));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn driver_system_tables_are_readable_by_any_logged_in_role() {
    let mut db = roles_fixture();
    for statement in [
        "SELECT * FROM system.local",
        "SELECT * FROM system.peers",
        "SELECT * FROM system.peers_v2",
        "SELECT * FROM system.size_estimates",
        "SELECT * FROM system_traces.sessions",
        "SELECT * FROM system_schema.tables",
        "SELECT * FROM system_virtual_schema.columns",
        "USE a",
        "DESCRIBE KEYSPACES",
    ] {
        let found = run_as(&mut db, "nobody", statement);
        // A statement that needs no replica returns its rows directly.
        assert!(found == "yes" || found.contains("system_schema"), "{found}");
        for actor_without_login in ["locked", "gone"] {
            let found = run_as(&mut db, actor_without_login, statement);
            assert_eq!(found, "You have not logged in", "{statement}");
        }
    }
}

#[test]
fn system_tables_reject_writes() {
    let mut db = roles_fixture();
    for (statement, keyspace) in [
        ("INSERT INTO system.local (key) VALUES ('x')", "system"),
        (
            "UPDATE system_auth.roles SET is_superuser = true WHERE role = 'nobody'",
            "system_auth",
        ),
        (
            "DELETE FROM system_schema.tables WHERE keyspace_name = 'a'",
            "system_schema",
        ),
        ("TRUNCATE system_traces.events", "system_traces"),
        ("ALTER TABLE system_auth.roles ADD x int", "system_auth"),
        ("DROP TABLE system.local", "system"),
        (
            "CREATE TABLE system_auth.x (k int PRIMARY KEY)",
            "system_auth",
        ),
        ("DROP KEYSPACE system_schema", "system_schema"),
        ("DROP KEYSPACE system_auth", "system_auth"),
        (
            "ALTER KEYSPACE system WITH durable_writes = false",
            "system",
        ),
    ] {
        let refused = format!("{keyspace} keyspace is not user-modifiable.");
        assert_eq!(run_as(&mut db, "root", statement), refused, "{statement}");
        let found = run_as(&mut db, "everywhere", statement);
        assert!(
            found == refused || found.starts_with("User everywhere has no "),
            "{statement}: {found}"
        );
    }
    let limited = "Granting permissions on system keyspaces is strictly limited, this operation is not permitted";
    for statement in [
        "GRANT MODIFY ON KEYSPACE system TO nobody",
        "GRANT ALL ON system.local TO nobody",
        "GRANT SELECT ON system_auth.roles TO nobody",
    ] {
        assert_eq!(run_as(&mut db, "root", statement), limited, "{statement}");
    }
    assert_eq!(
        run_as(
            &mut db,
            "root",
            "GRANT SELECT ON system_views.settings TO nobody"
        ),
        "yes"
    );
    assert_eq!(
        run_as(&mut db, "nobody", "SELECT * FROM system_views.settings"),
        "yes"
    );
}

/// The required permission is sufficient, and all other permissions together are not.
#[test]
fn required_permission_is_necessary_and_sufficient() {
    for (statement, name, resource, _) in MATRIX.iter().filter(|row| !row.2.contains("system")) {
        let resource = resource_of(resource);
        let needed = Permission::ALL
            .into_iter()
            .find(|one| one.name() == *name)
            .unwrap();
        // Granting or revoking SELECT also requires SELECT.
        let given = |one| one == needed || (*name == "AUTHORIZE" && one == Permission::Select);
        let with = |keep: &dyn Fn(Permission) -> bool| {
            let mut db = roles_fixture();
            let grant = Transformation::Role(RoleChange::GrantPermissions {
                role: "nobody".to_owned(),
                permissions: resource
                    .applicable()
                    .iter()
                    .copied()
                    .filter(|one| keep(*one))
                    .collect(),
                resource: resource.clone(),
            });
            db.metadata = db.metadata.apply(&grant).unwrap().0;
            run_as(&mut db, "nobody", statement)
        };
        assert_eq!(with(&given), "yes", "{statement}");
        assert_ne!(with(&|one| one != needed), "yes", "{statement}");
    }
}

fn resource_of(shown: &str) -> Resource {
    match shown.rsplit_once(' ').unwrap() {
        ("table", name) => {
            let (keyspace, name) = name.split_once('.').unwrap();
            Resource::table(keyspace, name)
        }
        ("all tables in", keyspace) => Resource::AllTables(keyspace.to_owned()),
        ("keyspace", keyspace) => Resource::Keyspace(keyspace.to_owned()),
        _ => Resource::AllKeyspaces,
    }
}

#[test]
fn a_batch_needs_the_permission_on_each_of_its_tables() {
    let batch =
        "BEGIN BATCH INSERT INTO a.t (k) VALUES (1); INSERT INTO a.u (k) VALUES (1); APPLY BATCH";
    assert_eq!(run_isolated("tables_a", batch), "yes");
    assert_eq!(
        run_isolated("just_t", batch),
        denied("just_t", "MODIFY", "table a.u")
    );
    assert_eq!(
        run_isolated("other", batch),
        denied("other", "MODIFY", "table a.t")
    );
}

#[test]
fn grant_requires_holding_the_granted_permission() {
    let mut db = roles_fixture();
    db.ok("GRANT AUTHORIZE ON a.t TO nobody");
    let grant = "GRANT SELECT ON a.t TO other";
    assert_eq!(
        run_as(&mut db, "nobody", grant),
        denied("nobody", "SELECT", "table a.t")
    );
    db.ok("GRANT SELECT ON KEYSPACE a TO nobody");
    assert_eq!(run_as(&mut db, "nobody", grant), "yes");
    let all = "GRANT ALL ON a.t TO other";
    assert_eq!(
        run_as(&mut db, "nobody", all),
        denied("nobody", "ALTER", "table a.t")
    );
    let wider = "GRANT SELECT ON KEYSPACE a TO other";
    assert_eq!(
        run_as(&mut db, "nobody", wider),
        denied("nobody", "AUTHORIZE", "keyspace a")
    );
}

/// Runs lines of the form `actor: statement => answer` in order. The answer `no` stands for the permission
/// error of role statements.
#[track_caller]
fn run_script(db: &mut TestDb, script: &str) {
    for line in script
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
    {
        let (actor, asked) = line.split_once(": ").unwrap();
        let (statement, wanted) = asked.split_once(" =>").unwrap();
        let wanted = wanted.trim_start();
        let no = format!(
            "User {actor} does not have sufficient privileges to perform the requested operation"
        );
        let wanted = if wanted == "no" { &no } else { wanted };
        let found = run_as(db, actor, statement);
        assert_eq!(found.trim_end(), wanted, "{line}");
    }
}

/// `root`, a superuser; `maker` who may create roles; `ann`; the roles `boss` with superuser status
/// and `clerk`, neither of which logs in.
fn staff() -> TestDb {
    let mut db = TestDb::new();
    for statement in [
        "CREATE ROLE root WITH LOGIN = true AND SUPERUSER = true",
        "CREATE ROLE maker WITH LOGIN = true",
        "CREATE ROLE ann WITH LOGIN = true AND PASSWORD = 'a'",
        "CREATE ROLE boss WITH SUPERUSER = true",
        "CREATE ROLE clerk",
        "GRANT CREATE ON ALL ROLES TO maker",
    ] {
        db.ok(statement);
    }
    db
}

#[test]
fn create_and_drop_role_require_permission() {
    run_script(
        &mut staff(),
        "ann: CREATE ROLE bob => no
         ann: CREATE USER bob WITH PASSWORD 'b' => no
         maker: CREATE ROLE bob => yes
         maker: CREATE ROLE bob => bob already exists
         maker: CREATE ROLE IF NOT EXISTS bob => yes
         maker: CREATE ROLE king WITH SUPERUSER = true => Only superusers can create a role with superuser status
         maker: CREATE USER king WITH PASSWORD 'k' SUPERUSER => Only superusers can create a role with superuser status
         maker: CREATE ROLE king WITH SUPERUSER = false => yes
         root: CREATE ROLE queen WITH SUPERUSER = true => yes
         maker: DROP ROLE queen => no
         maker: DROP ROLE clerk => no
         ann: DROP ROLE bob => no
         maker: DROP ROLE bob => yes
         root: GRANT DROP ON ALL ROLES TO ann => yes
         ann: DROP ROLE queen => Only superusers can drop a role with superuser status
         ann: DROP ROLE ann => Cannot DROP primary role for current login
         root: DROP ROLE root => Cannot DROP primary role for current login
         ann: DROP ROLE clerk => yes
         root: DROP ROLE queen => yes
         root: DROP ROLE queen => queen doesn't exist
         root: DROP ROLE IF EXISTS queen => yes",
    );
}

#[test]
fn alter_role_requires_own_role_or_permission() {
    let own =
        "You aren't allowed to alter your own superuser status or that of a role granted to you";
    let only = "Only superusers are allowed to alter superuser status";
    let script = format!(
        "ann: ALTER ROLE ann WITH PASSWORD = 'new' => yes
         ann: ALTER USER 'ann' WITH PASSWORD 'newer' => yes
         ann: ALTER ROLE ann WITH LOGIN = false => You aren't allowed to alter LOGIN
         ann: ALTER ROLE ann WITH SUPERUSER = true => {own}
         ann: ALTER ROLE ann WITH SUPERUSER = false => {own}
         ann: ALTER ROLE ann WITH PASSWORD = 'x' AND SUPERUSER = true => {own}
         ann: ALTER ROLE clerk WITH SUPERUSER = true => {only}
         ann: ALTER ROLE root WITH PASSWORD = 'x' => no
         ann: ALTER ROLE maker WITH PASSWORD = 'x' => no
         root: ALTER ROLE root WITH SUPERUSER = false => {own}
         root: GRANT clerk TO ann => yes
         ann: ALTER ROLE clerk WITH SUPERUSER = true => {own}
         root: GRANT ALTER ON ROLE maker TO ann => yes
         ann: ALTER ROLE maker WITH PASSWORD = 'x' AND LOGIN = false => yes
         ann: ALTER ROLE maker WITH SUPERUSER = true => {only}
         root: GRANT ALTER ON ALL ROLES TO ann => yes
         ann: ALTER ROLE clerk WITH LOGIN = true => yes
         ann: ALTER ROLE root WITH PASSWORD = 'x' => Only superusers can alter a role with superuser status
         root: ALTER ROLE clerk WITH ACCESS TO ALL DATACENTERS => yes
         root: ALTER ROLE clerk WITH SUPERUSER = true => yes
         ann: ALTER ROLE maker WITH LOGIN = true => yes"
    );
    run_script(&mut staff(), &script);
}

#[test]
fn identities_need_control_of_their_role_and_restrictions_need_a_superuser() {
    run_script(
        &mut staff(),
        "maker: CREATE ROLE bob WITH LOGIN = true => yes
         maker: ADD IDENTITY 'b' TO ROLE 'bob' => yes
         maker: ADD IDENTITY 'a' TO ROLE 'ann' => no
         ann: ADD IDENTITY 'a' TO ROLE 'ann' => no
         ann: DROP IDENTITY 'b' => no
         maker: DROP IDENTITY 'b' => yes
         root: GRANT ALTER ON ALL ROLES TO maker => yes
         maker: ADD IDENTITY 'r' TO ROLE 'root' => Only superusers can change the identities of a role with superuser status
         maker: CREATE CIDR GROUP g WITH CIDRS {'::/0'} => Only superusers can change CIDR groups
         root: CREATE CIDR GROUP g WITH CIDRS {'::/0'} => yes
         root: ALTER ROLE ann WITH ACCESS FROM CIDRS {'g'} => yes
         ann: ALTER ROLE ann WITH ACCESS FROM ALL CIDRS => Only superusers are allowed to alter access from CIDR groups.
         ann: ALTER ROLE ann WITH ACCESS TO ALL DATACENTERS => Only superusers are allowed to alter access to datacenters.
         ann: ALTER ROLE ann WITH PASSWORD = 'new' AND RETAIN CURRENT PASSWORD => yes
         ann: ALTER ROLE ann WITH DISCARD OLD PASSWORD => yes",
    );
}

#[test]
fn only_dns_names_among_identities_ignore_case() {
    let mut db = staff();
    run_script(
        &mut db,
        "root: ADD IDENTITY 'Upper.example' TO ROLE 'ann' => yes
         root: ADD IDENTITY 'UPPER.example' TO ROLE 'maker' => upper.example already exists
         root: ADD IDENTITY 'Dropped.example' TO ROLE 'ann' => yes
         root: DROP IDENTITY 'DROPPED.example' => yes
         root: ADD IDENTITY 'spiffe://example/App' TO ROLE 'ann' => yes
         root: ADD IDENTITY 'jwt:Team' TO ROLE 'ann' => yes",
    );
    let stored: Vec<&String> = db.metadata.logins.identities.keys().collect();
    assert_eq!(
        stored,
        ["jwt:Team", "spiffe://example/App", "upper.example"]
    );
}

#[test]
fn clause_that_allows_all_needs_no_new_format_level() {
    let statement = "ALTER ROLE ann WITH ACCESS TO ALL DATACENTERS";
    let Plan::Roles(plan) = staff().prepare(statement).unwrap().plan else {
        panic!("{statement}");
    };
    let old = plan.transformation_at(quorate_cluster::Level(5), None);
    assert!(matches!(old, Transformation::Role(_)));
    assert!(matches!(
        plan.transformation(None),
        Transformation::Login(_)
    ));
}

#[test]
fn grant_and_revoke_role_require_authorize() {
    run_script(
        &mut staff(),
        "ann: GRANT clerk TO ann => no
         ann: GRANT boss TO ann => no
         ann: REVOKE clerk FROM ann => no
         root: GRANT AUTHORIZE ON ALL ROLES TO maker => yes
         maker: GRANT clerk TO ann => yes
         maker: GRANT clerk TO ann => ann is a member of clerk
         maker: GRANT ann TO clerk => ann is a member of clerk
         maker: GRANT boss TO ann => Only superusers can grant or revoke a role with superuser status
         root: GRANT boss TO clerk => yes
         maker: REVOKE clerk FROM ann => Only superusers can grant or revoke a role with superuser status
         ann: CREATE ROLE king WITH SUPERUSER = true => yes
         root: REVOKE boss FROM clerk => yes
         ann: CREATE ROLE queen => no
         maker: REVOKE clerk FROM ann => yes
         maker: REVOKE clerk FROM ann => ann is not a member of clerk
         root: GRANT nobody TO ann => nobody doesn't exist
         maker: GRANT CREATE ON ALL ROLES TO ann => yes
         maker: GRANT ALTER ON ALL ROLES TO ann => User maker has no ALTER permission on <all roles> or any of its parents",
    );
}

#[test]
fn role_creator_is_granted_permissions_on_the_role() {
    run_script(
        &mut staff(),
        "maker: CREATE ROLE bob => yes
         maker: LIST ALL PERMISSIONS OF bob =>
         maker: LIST ALL ON ROLE bob OF maker NORECURSIVE => maker maker <role bob> ALTER / maker maker <role bob> DROP / maker maker <role bob> AUTHORIZE / maker maker <role bob> DESCRIBE
         maker: GRANT ALTER ON ROLE bob TO ann => yes
         ann: ALTER ROLE bob WITH LOGIN = true => yes
         ann: DROP ROLE bob => no
         maker: DROP ROLE bob => yes",
    );
}

#[test]
fn list_roles_shows_a_restriction_only_for_a_role_that_can_log_in() {
    run_script(
        &mut staff(),
        "root: LIST ROLES OF clerk => clerk false false {} ALL
         root: ALTER ROLE clerk WITH ACCESS TO DATACENTERS {'dc1'} => yes
         root: LIST ROLES OF clerk => clerk false false {} n/a
         root: ALTER ROLE clerk WITH LOGIN = true => yes
         root: LIST ROLES OF clerk => clerk false true {} dc1",
    );
}

#[test]
fn list_roles_requires_membership_or_describe() {
    let ann = "ann false true {} ALL";
    let clerk = "clerk false false {} ALL";
    let hidden = "You are not authorized to view roles granted to";
    let script = format!(
        "ann: LIST ROLES => {ann}
         ann: LIST USERS => ann false ALL
         ann: LIST ROLES OF ann => {ann}
         ann: LIST ROLES OF clerk => {hidden} clerk
         ann: LIST ROLES OF nobody => nobody doesn't exist
         root: GRANT clerk TO ann => yes
         root: GRANT maker TO clerk => yes
         ann: LIST ROLES NORECURSIVE => {ann} / {clerk}
         ann: LIST ROLES => {ann} / {clerk} / maker false true {{}} ALL
         ann: LIST USERS => ann false ALL / maker false ALL
         ann: LIST ROLES OF clerk NORECURSIVE => {clerk} / maker false true {{}} ALL
         ann: LIST ROLES OF root => {hidden} root
         maker: LIST ROLES OF clerk => {hidden} clerk
         root: LIST USERS => ann false ALL / maker false ALL / root true ALL
         root: GRANT DESCRIBE ON ALL ROLES TO maker => yes
         maker: LIST ROLES OF clerk NORECURSIVE => {clerk} / maker false true {{}} ALL
         maker: LIST USERS => ann false ALL / maker false ALL / root true ALL"
    );
    run_script(&mut staff(), &script);
}

#[test]
fn list_permissions_requires_membership_or_describe() {
    let makers = "maker maker <all roles> CREATE";
    let hidden = "You are not authorized to view";
    let script = format!(
        "ann: LIST ALL PERMISSIONS => {hidden} everyone's permissions
         ann: LIST ALL PERMISSIONS OF ann =>
         ann: LIST ALL PERMISSIONS OF maker => {hidden} maker's permissions
         ann: LIST CREATE ON ALL ROLES => {hidden} everyone's permissions
         maker: LIST ALL PERMISSIONS OF maker => {makers}
         root: LIST ALL PERMISSIONS => {makers}
         root: GRANT DESCRIBE ON ROLE maker TO ann => yes
         ann: LIST ALL PERMISSIONS OF maker => {makers}
         ann: LIST ALL PERMISSIONS OF clerk => {hidden} clerk's permissions
         ann: LIST ALL PERMISSIONS => {hidden} everyone's permissions
         root: GRANT maker TO clerk => yes
         root: GRANT clerk TO ann => yes
         ann: LIST ALL PERMISSIONS OF clerk => {makers}
         root: GRANT DESCRIBE ON ALL ROLES TO ann => yes
         ann: LIST CREATE ON ALL ROLES => {makers}"
    );
    run_script(&mut staff(), &script);
}

#[test]
fn grants_and_revokes_that_change_nothing_are_warned_of() {
    let mut db = staff();
    db.ok("CREATE TABLE t (k int PRIMARY KEY)");
    for (statement, warning) in [
        (
            "REVOKE SELECT ON t FROM clerk",
            "Role 'clerk' was not granted SELECT on <table ks.t>",
        ),
        ("GRANT SELECT ON t TO clerk", ""),
        (
            "GRANT SELECT ON t TO clerk",
            "Role 'clerk' was already granted SELECT on <table ks.t>",
        ),
        (
            "GRANT SELECT, MODIFY ON t TO clerk",
            "Role 'clerk' was already granted SELECT on <table ks.t>",
        ),
        (
            "GRANT MODIFY, SELECT ON t TO clerk",
            "Role 'clerk' was already granted SELECT, MODIFY on <table ks.t>",
        ),
        ("GRANT SELECT ON KEYSPACE ks TO clerk", ""),
        ("GRANT ALL ON t TO clerk", ""),
        ("REVOKE SELECT ON t FROM clerk", ""),
        (
            "REVOKE SELECT, DROP ON t FROM clerk",
            "Role 'clerk' was not granted SELECT on <table ks.t>",
        ),
        ("REVOKE ALL ON t FROM clerk", ""),
        ("REVOKE ALL ON t FROM clerk", ""),
        (
            "REVOKE MODIFY ON ALL KEYSPACES FROM clerk",
            "Role 'clerk' was not granted MODIFY on <all keyspaces>",
        ),
        (
            "REVOKE SELECT ON system.local FROM clerk",
            "Role 'clerk' was not granted SELECT on <table system.local>",
        ),
        ("GRANT clerk TO ann", ""),
    ] {
        let Plan::Roles(plan) = db.prepare(statement).unwrap().plan else {
            panic!("{statement}");
        };
        let found = plan.warning(&db.metadata).unwrap_or_default();
        assert_eq!(found, warning, "{statement}");
        db.ok(statement);
    }
}

#[test]
fn generated_password_is_returned_and_not_stored_in_the_plan() {
    let mut db = staff();
    for statement in [
        "CREATE ROLE bob WITH LOGIN = true AND GENERATED PASSWORD",
        "ALTER ROLE bob WITH GENERATED PASSWORD",
        "CREATE USER eve WITH GENERATED PASSWORD",
        "ALTER USER eve WITH GENERATED PASSWORD",
    ] {
        let prepared = db.prepare(statement).unwrap();
        let names: Vec<&str> = prepared
            .result_columns
            .iter()
            .map(|column| &*column.name)
            .collect();
        assert_eq!(names, ["generated_password"]);
        let Plan::Roles(plan) = &prepared.plan else {
            panic!("{statement}");
        };
        assert!(!plan.has_secret() && plan.password().is_none());
        assert!(plan.generated(None).rows.is_empty());
        assert_eq!(db.rows(statement), "generated");
    }
    for name in ["bob", "eve"] {
        assert!(db.metadata.roles[name].salted_hash.is_some());
    }
    let plain = db.prepare("CREATE ROLE kim WITH PASSWORD = 'k'").unwrap();
    assert!(plain.result_columns.is_empty());
}
