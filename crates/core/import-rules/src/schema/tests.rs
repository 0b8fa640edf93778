//! Tests with catalogs that a Quorate node cannot produce as a source.

use super::*;
use quorate_cluster::{Level, Resource};
use quorate_types::Permission;

fn row(json: &str) -> Row {
    Row::parse(json.as_bytes()).unwrap()
}

fn keyspace(factors: &str) -> Catalog {
    let mut catalog = Catalog::new("ks");
    let json = format!(
        r#"{{"durable_writes": true, "replication": {{"class": "NetworkTopologyStrategy", {factors}}}}}"#
    );
    catalog.add("keyspaces", vec![row(&json)]);
    catalog
}

/// Returns a keyspace with the table `t`, which has the key `k` and these columns as name, kind and type.
fn with_table(attributes: &str, columns: &[[&str; 3]]) -> Catalog {
    let mut catalog = keyspace(r#""dc1": "1""#);
    let id = Uuid::from_u128(7);
    catalog.add(
        "tables",
        vec![row(&format!(
            r#"{{"table_name": "t", "id": "{id}", {attributes}}}"#
        ))],
    );
    for [name, kind, cql_type] in [["k", "partition_key", "int"]].iter().chain(columns) {
        let json = format!(
            r#"{{"table_name": "t", "column_name": "{name}", "kind": "{kind}", "type": "{cql_type}"}}"#
        );
        catalog.add("columns", vec![row(&json)]);
    }
    catalog
}

const REGULAR: &str = r#""flags": ["compound"]"#;
const VALUE: [&str; 3] = ["v", "regular", "int"];

fn target() -> Target {
    Target {
        nodes: [("dc1".to_owned(), 1)].into(),
        ..Target::default()
    }
}

fn planned(catalog: Catalog) -> ImportPlan {
    plan(
        &[catalog],
        &target(),
        Selection::default(),
        &Replication::default(),
    )
    .unwrap()
}

#[track_caller]
fn assert_findings(findings: &[Finding], expected: &[&str]) {
    assert_eq!(findings.len(), expected.len(), "{findings:?}");
    for (Finding { object, message }, part) in findings.iter().zip(expected) {
        assert!(
            format!("{object}: {message}").contains(part),
            "{part}: {findings:?}"
        );
    }
}

#[test]
fn hidden_columns_of_compact_tables_are_left_out() {
    let columns = [
        ["a", "static", "int"],
        ["column1", "clustering", "text"],
        ["value", "regular", "blob"],
    ];
    assert_eq!(
        planned(with_table(r#""flags": []"#, &columns)).schema_steps[1].cql,
        "CREATE TABLE IF NOT EXISTS ks.t (k int, a int, PRIMARY KEY ((k))) WITH COMPACT STORAGE"
    );
    let columns = [["c", "clustering", "int"], ["value", "regular", "empty"]];
    let dense = planned(with_table(r#""flags": ["dense"]"#, &columns));
    assert!(dense.tables[0].schema.is_compact);
    assert_eq!(dense.tables[0].schema.columns().len(), 2);
    let super_columns = planned(with_table(r#""flags": ["super"]"#, &[VALUE]));
    assert_findings(&super_columns.findings.blockers, &["super column"]);
}

#[test]
fn unsupported_options_and_masks_fall_back_to_defaults() {
    let options = r#""flags": ["compound"], "compaction": {"class": "DateTieredCompactionStrategy"},
        "speculative_retry": "99PERCENTILE", "read_repair_chance": 0.1, "default_time_to_live": 60"#;
    let mut catalog = with_table(options, &[VALUE]);
    catalog.add(Catalog::MASKS, vec![row(r#"{"table_name": "t", "column_name": "v", "function_keyspace": "ks", "function_name": "f"}"#)]);
    let plan = planned(catalog);
    assert_findings(
        &plan.findings.approximations,
        &["mask of column v", "option compaction"],
    );
    let table = &plan.tables[0].schema;
    assert_eq!(table.options.default_time_to_live, 60);
    assert!(table.regulars()[0].mask.is_some());
}

#[test]
fn cdc_is_a_separate_step_unless_the_table_has_counters() {
    let attributes = format!(r#"{REGULAR}, "cdc": true"#);
    let plan = planned(with_table(&attributes, &[VALUE]));
    assert!(!plan.schema_steps[1].cql.contains("cdc"));
    assert_eq!(
        plan.feed_steps[0].cql,
        "ALTER TABLE ks.t WITH cdc = {'enabled': 'true'}"
    );
    assert_findings(&plan.findings.approximations, &[]);
    // A backup is written from the model.
    assert!(
        plan.metadata
            .table("ks", "t")
            .unwrap()
            .options
            .cdc
            .is_some()
    );

    let plan = planned(with_table(&attributes, &[["v", "regular", "counter"]]));
    assert_eq!(plan.feed_steps, []);
    assert_findings(&plan.findings.approximations, &["cdc is left off"]);
    assert_findings(&plan.findings.blockers, &[]);
}

#[test]
fn cdc_extension_of_scylladb_keeps_the_supported_settings() {
    let plan_of = |count: u32, strings: &[&str]| {
        let mut bytes = count.to_le_bytes().to_vec();
        for text in strings {
            bytes.extend((text.len() as u32).to_le_bytes());
            bytes.extend(text.bytes());
        }
        let blob = quorate_value::text::format_literal(&quorate_value::Scalar::Blob.into(), &bytes);
        planned(with_table(
            &format!(r#"{REGULAR}, "extensions": {{"cdc": "{blob}"}}"#),
            &[VALUE],
        ))
    };
    let plan = plan_of(
        4,
        &[
            "delta", "keys", "enabled", "true", "preimage", "full", "ttl", "600",
        ],
    );
    assert_eq!(
        plan.feed_steps[0].cql,
        "ALTER TABLE ks.t WITH cdc = {'enabled': 'true', 'preimage': 'full', 'ttl': '600'}"
    );
    assert_findings(&plan.findings.approximations, &["cdc setting delta"]);
    assert!(plan.tables[0].schema.options.extensions.is_empty());
    assert_eq!(plan_of(1, &["enabled", "false"]).feed_steps, []);
    let truncated = plan_of(u32::MAX, &["enabled"]);
    assert_findings(&truncated.findings.approximations, &["cannot be decoded"]);
}

#[test]
fn transactional_mode_and_constraints_are_reported_but_not_imported() {
    let attributes = r#""flags": ["compound"], "transactional_mode": "full""#;
    let plan = planned(with_table(attributes, &[VALUE]));
    let table = &plan.tables[0];
    assert!(!table.schema.is_transactional());
    let review = |columns: &str, options: &str| {
        let mut findings = Findings::default();
        let statement = format!("CREATE TABLE ks.t (k int PRIMARY KEY, {columns}) WITH {options};");
        findings.review_description(table, &statement);
        findings
    };
    let findings = review("v int CHECK v > 0", "transactional_mode = 'mixed_reads'");
    assert_findings(
        &findings.approximations,
        &[
            "run: ALTER TABLE ks.t WITH transactional_mode = 'mixed_reads'",
            "CHECK constraints",
        ],
    );
    assert_findings(&findings.write_pauses, &["transactions"]);
    let options = "comment = 'CHECK transactional_mode = ''full'' ' AND transactional_mode = 'off'";
    assert_eq!(review("check int", options), Findings::default());
}

#[test]
fn unsupported_objects_block_until_they_are_excluded() {
    let mut catalog = with_table(REGULAR, &[VALUE]);
    for (system_table, json) in [
        (
            "types",
            r#"{"type_name": "u", "field_names": ["a"], "field_types": ["'com.example.Type'"]}"#,
        ),
        ("functions", r#"{"function_name": "f", "language": "java"}"#),
        (
            "indexes",
            r#"{"table_name": "t", "index_name": "i", "options": {"target": "v", "class_name": "com.example.Index"}}"#,
        ),
        ("triggers", r#"{"table_name": "t", "trigger_name": "g"}"#),
    ] {
        catalog.add(system_table, vec![row(json)]);
    }
    assert_findings(
        &planned(catalog.clone()).findings.blockers,
        &[
            "type ks.u",
            "language is java",
            "com.example.Index",
            "--exclude ks.g",
        ],
    );
    let excluded = ["u", "ks.f", "i", "g"].map(str::to_owned);
    let selection = Selection {
        tables: &[],
        excluded: &excluded,
    };
    let plan = plan(&[catalog], &target(), selection, &Replication::default()).unwrap();
    assert_eq!((plan.findings, plan.tables.len()), (Findings::default(), 1));
}

#[test]
fn replication_must_fit_the_target() {
    let renames = Replication {
        renames: [("east".to_owned(), "dc1".to_owned())].into(),
        replacement: None,
    };
    for (factors, blockers) in [
        (r#""east": "1", "west": "0""#, &[][..]),
        (r#""west": "1""#, &["--rename-datacenter west="][..]),
        (r#""east": "3""#, &["replication factor is 3"][..]),
        (r#""east": "1", "dc1": "1""#, &["would be named dc1"][..]),
    ] {
        let plan = plan(
            &[keyspace(factors)],
            &target(),
            Selection::default(),
            &renames,
        )
        .unwrap();
        assert_findings(&plan.findings.blockers, blockers);
    }
    assert_eq!(Replication::parse("3").unwrap()["replication_factor"], "3");
    for invalid in ["0", "", "three", "{'dc1': 1} AND durable_writes = false"] {
        assert!(Replication::parse(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn shape_changes_with_columns_but_not_with_options() {
    let table = planned(with_table(REGULAR, &[VALUE])).tables.remove(0);
    for (catalog, change) in [
        (
            with_table(r#""flags": ["compound"], "comment": "new""#, &[VALUE]),
            None,
        ),
        (with_table(REGULAR, &[]), Some("column v was dropped")),
        (
            with_table(REGULAR, &[VALUE, ["w", "regular", "int"]]),
            Some("column w was added"),
        ),
        (Catalog::new("ks"), Some("the table was dropped")),
    ] {
        let shape = catalog.shape(&table.schema);
        assert_eq!(table.shape.change_to(&shape).as_deref(), change);
        assert_eq!(shape.digest() == table.fingerprint(), change.is_none());
    }
}

#[test]
fn disk_space_blocks_only_if_compression_cannot_help() {
    for (needed, expected) in [(100, (0, 0)), (200, (0, 1)), (500, (1, 0))] {
        let mut findings = Findings::default();
        findings.review_disk_space(needed, 100);
        assert_eq!(
            (findings.blockers.len(), findings.approximations.len()),
            expected
        );
    }
}

#[test]
fn role_details_that_are_not_imported_are_reported() {
    let source = AuthCatalog {
        roles: vec![row(
            r#"{"role": "app", "can_login": true, "salted_hash": "$6$secret"}"#,
        )],
        permissions: vec![
            row(
                r#"{"role": "app", "resource": "data/ks/t", "permissions": ["SELECT", "TRUNCATE"]}"#,
            ),
            row(r#"{"role": "app", "resource": "mbean", "permissions": ["SELECT"]}"#),
        ],
        allows_all: false,
        logins: LoginCatalog {
            restrictions: vec![
                row(r#"{"role": "app", "dcs": ["east"]}"#),
                row(r#"{"role": "app", "dcs": []}"#),
            ],
            ..LoginCatalog::default()
        },
    };
    let mut plan = planned(with_table(REGULAR, &[VALUE]));
    let options = RoleOptions {
        restricted: Some(RestrictedRoles::Unrestricted),
        grants: None,
    };
    plan.add_roles(
        &source,
        &AuthCatalog::default(),
        options,
        &Replication::default(),
    );
    assert_findings(
        &plan.findings.approximations,
        &[
            "datacenters (east)",
            "no password hash",
            "TRUNCATE",
            "mbean",
        ],
    );
    assert_eq!(
        plan.metadata
            .roles
            .authorize("app", Permission::Select, &Resource::table("ks", "t")),
        Ok(())
    );
    assert!(!format!("{plan:?}").contains("secret"));
}

/// Returns a source with the roles `app`, which is restricted to `east` and `west`, and `clerk`, which is restricted to
/// the CIDR group `office` and has an identity.
fn restricted_roles() -> AuthCatalog {
    let hash = format!("$2a$10${}", "a".repeat(53));
    AuthCatalog {
        roles: vec![
            row(&format!(
                r#"{{"role": "app", "can_login": true, "salted_hash": "{hash}"}}"#
            )),
            row(r#"{"role": "clerk", "can_login": true}"#),
        ],
        logins: LoginCatalog {
            restrictions: vec![
                row(r#"{"role": "roles/app", "dcs": ["east", "west"]}"#),
                row(r#"{"role": "clerk", "cidr_groups": ["office"]}"#),
            ],
            cidr_groups: vec![
                row(
                    r#"{"cidr_group": "office", "cidrs": [["10.0.0.0", 8], ["2001:db8:0:0:0:0:0:0", 32]]}"#,
                ),
                row(r#"{"cidr_group": "guests", "cidrs": [["10.9.0.0", 16]]}"#),
            ],
            identities: vec![row(r#"{"identity": "spiffe://a/clerk", "role": "clerk"}"#)],
            lacks_format_level: false,
        },
        ..AuthCatalog::default()
    }
}

fn planned_roles(source: &AuthCatalog, target: &AuthCatalog, east: &str) -> ImportPlan {
    let replication = Replication {
        replacement: None,
        renames: [("east".to_owned(), east.to_owned())].into(),
    };
    let mut plan = planned(with_table(REGULAR, &[VALUE]));
    plan.add_roles(source, target, RoleOptions::default(), &replication);
    plan
}

#[test]
fn identities_groups_and_restrictions_are_copied() {
    let source = restricted_roles();
    let plan = planned_roles(&source, &AuthCatalog::default(), "dc1");
    assert_findings(&plan.findings.blockers, &[]);
    assert_findings(
        &plan.findings.approximations,
        &[
            "role app: the target has no datacenter west",
            "certificate_logins",
        ],
    );
    let roles = &plan.metadata.roles;
    assert!(roles["app"].login_rules.datacenters.iter().eq(["dc1"]));
    assert!(roles["clerk"].login_rules.cidr_groups.iter().eq(["office"]));
    // No role names `guests`, but that group takes its addresses out of `office`.
    assert_eq!(plan.metadata.logins, source.logins.directory());
    assert_eq!(plan.metadata.level, Level::LOGIN_RULES);
}

#[test]
fn import_without_login_rules_keeps_the_lower_format_level() {
    let source = AuthCatalog {
        logins: LoginCatalog::default(),
        ..restricted_roles()
    };
    let plan = planned_roles(&source, &AuthCatalog::default(), "dc1");
    assert_eq!(plan.role_steps.len(), 2);
    assert!(plan.metadata.level < Level::LOGIN_RULES);
}

#[test]
fn restriction_that_cannot_be_copied_is_a_blocker() {
    let source = restricted_roles();
    let mut target = AuthCatalog::default();
    let plan = planned_roles(&source, &target, "dc9");
    assert_findings(&plan.findings.blockers, &["--rename-datacenter"]);

    // Without this group, its addresses would count as those of `office`.
    let other = row(r#"{"cidr_group": "guests", "cidrs": [["192.0.2.0", 24]]}"#);
    target.logins.cidr_groups.push(other);
    let plan = planned_roles(&source, &target, "dc1");
    assert_findings(&plan.findings.blockers, &["role clerk"]);

    target.logins = LoginCatalog {
        lacks_format_level: true,
        ..LoginCatalog::default()
    };
    let plan = planned_roles(&source, &target, "dc1");
    assert_findings(&plan.findings.blockers, &["format level 6"; 2]);
    assert!(!plan.metadata.logins.is_used(&plan.metadata.roles));
}

#[test]
fn identity_is_not_given_to_an_unrelated_role_or_taken_from_one() {
    let mut target = AuthCatalog::default();
    target.roles.push(row(
        r#"{"role": "clerk", "can_login": true, "is_superuser": true}"#,
    ));
    let plan = planned_roles(&restricted_roles(), &target, "dc1");
    assert!(plan.metadata.logins.identities.is_empty());

    target.roles = vec![row(r#"{"role": "other"}"#)];
    let taken = row(r#"{"identity": "spiffe://a/clerk", "role": "other"}"#);
    target.logins.identities.push(taken);
    let plan = planned_roles(&restricted_roles(), &target, "dc1");
    assert_eq!(plan.metadata.logins.identities["spiffe://a/clerk"], "other");
    assert_findings(
        &plan.findings.approximations,
        &["west", "belongs to role other"],
    );
}
