//! The statements on the schema and the roles. [`Change`] explains the placeholders.

use super::Change;
use super::Effect::{self, Appears, Disappears};
use crate::operation::{Needs, Schedule};

const KEYSPACE: &str = "CREATE KEYSPACE IF NOT EXISTS $o WITH replication = $r";
const TABLE: &str = "CREATE TABLE IF NOT EXISTS m.$o (k int PRIMARY KEY, v int)";
const SHARED: &str = "CREATE TABLE IF NOT EXISTS m.columns_$s (k int PRIMARY KEY)";
const COLUMN: &str = "ALTER TABLE m.columns_$s ADD IF NOT EXISTS $o int";
const BASE: &str = "CREATE TABLE IF NOT EXISTS m.base (k int PRIMARY KEY, v int)";
const VIEW: &str = "CREATE MATERIALIZED VIEW IF NOT EXISTS m.$o AS SELECT k, v FROM m.base \
                    WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)";
const TYPE: &str = "CREATE TYPE IF NOT EXISTS m.$o (old int)";
const INDEX: &str = "CREATE INDEX IF NOT EXISTS $o ON m.columns_$s ($o)";
const FUNCTION: &str = "CREATE FUNCTION IF NOT EXISTS m.$o (a int, b int) RETURNS NULL ON NULL INPUT \
                        RETURNS int LANGUAGE wasm AS '$w'";
const AGGREGATE: &str =
    "CREATE AGGREGATE IF NOT EXISTS m.$o_all (int) SFUNC $o STYPE int INITCOND 0";
const ROLE: &str = "CREATE ROLE IF NOT EXISTS $o";
const GROUP: &str = "CREATE ROLE IF NOT EXISTS team";
/// These have hashes at bcrypt's lowest cost, because many cells run at once.
const WITH_PASSWORD: &str = "CREATE ROLE IF NOT EXISTS $o WITH HASHED PASSWORD = \
                             '$2a$04$Ei7n5AQmBghuGF1fRMFjguu90Oc7OMvH0xMh2ZQ/DHoalVOJwUfeu'";
const ROTATION: &str = "ALTER ROLE $o WITH RETAIN CURRENT PASSWORD AND HASHED PASSWORD = \
                        '$2a$04$Fi7n5AQmBghuGF1fRMFjguu90Oc7OMvH0xMh2ZQ/DHoalVOJwUfeu'";
const IDENTITY: &str = "ADD IDENTITY IF NOT EXISTS '$o' TO ROLE '$o'";
const CIDR_GROUP: &str = "CREATE CIDR GROUP IF NOT EXISTS $o WITH CIDRS {'192.0.2.0/24'}";
const LEVEL: &str = "CREATE SERVICE LEVEL IF NOT EXISTS $o";
/// A cluster can have only 32 service levels, so cells share this one.
const SHARED_LEVEL: &str = "CREATE SERVICE LEVEL IF NOT EXISTS common";

const COLUMNS: &str = "DESCRIBE TABLE m.columns_$s";
const PERMISSIONS: &str = "LIST ALL PERMISSIONS OF $o";
const ROLES: &str = "LIST ROLES";
const IDENTITIES: &str = "SELECT role FROM system_auth.identity_to_role WHERE identity = '$o'";
const RANGES: &str = "SELECT toJson(cidrs) FROM system_auth.cidr_groups WHERE cidr_group = '$o'";
const LEVELS: &str = "LIST ALL SERVICE LEVELS";
const ATTACHED: &str = "LIST ATTACHED SERVICE LEVEL OF $o";

const fn change(
    name: &'static str,
    set_up: &'static [&'static str],
    cql: &'static str,
    effect: Effect,
) -> Change {
    Change {
        name,
        set_up,
        cql,
        effect,
        result: None,
        schedule: Schedule::Metadata,
        needs: match effect {
            Effect::None => Needs::Coordinator,
            _ => Needs::Level,
        },
    }
}

pub(super) const CHANGES: &[Change] = &[
    change(
        "create_keyspace",
        &[],
        "CREATE KEYSPACE $o WITH replication = $r",
        Appears("DESCRIBE KEYSPACES", "$o"),
    ),
    Change {
        schedule: Schedule::Alone,
        // Each node is the only replica of some ranges.
        needs: Needs::EveryLink,
        ..change(
            "raise_replication",
            &[
                "CREATE KEYSPACE IF NOT EXISTS $o WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
                "CREATE TABLE IF NOT EXISTS $o.t (k int PRIMARY KEY)",
            ],
            "ALTER KEYSPACE $o WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 2}",
            Appears("DESCRIBE ONLY KEYSPACE $o", "'dc1': '2'"),
        )
    },
    Change {
        schedule: Schedule::Alone,
        ..change(
            "alter_keyspace_without_factor",
            &[
                "CREATE KEYSPACE IF NOT EXISTS $o WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
            ],
            "ALTER KEYSPACE $o WITH replication = {'class': 'SimpleStrategy'} AND durable_writes = false",
            Appears(
                "DESCRIBE ONLY KEYSPACE $o",
                "'replication_factor': '3'}  AND durable_writes = false",
            ),
        )
    },
    change(
        "alter_keyspace",
        &[KEYSPACE],
        "ALTER KEYSPACE $o WITH durable_writes = false",
        Appears("DESCRIBE ONLY KEYSPACE $o", "durable_writes = false"),
    ),
    change(
        "drop_keyspace",
        &[KEYSPACE],
        "DROP KEYSPACE $o",
        Disappears("DESCRIBE KEYSPACES", "$o"),
    ),
    change(
        "create_table",
        &[],
        "CREATE TABLE m.$o (k int PRIMARY KEY)",
        Appears("DESCRIBE TABLES", "$o"),
    ),
    change(
        "create_table_like",
        &[BASE],
        "CREATE TABLE m.$o LIKE m.base",
        Appears("DESCRIBE TABLES", "$o"),
    ),
    change(
        "drop_table",
        &[TABLE],
        "DROP TABLE m.$o",
        Disappears("DESCRIBE TABLES", "$o"),
    ),
    change(
        "add_column",
        &[SHARED],
        "ALTER TABLE m.columns_$s ADD $o int",
        Appears(COLUMNS, "$o int"),
    ),
    change(
        "drop_column",
        &[SHARED, COLUMN],
        "ALTER TABLE m.columns_$s DROP $o",
        Disappears(COLUMNS, "$o int"),
    ),
    change(
        "rename_column",
        &[SHARED],
        "ALTER TABLE m.columns_$s RENAME k TO $o",
        Appears(COLUMNS, "$o int"),
    ),
    change(
        "mask_column",
        &[SHARED, COLUMN],
        "ALTER TABLE m.columns_$s ALTER $o MASKED WITH DEFAULT",
        Appears(COLUMNS, "$o int MASKED"),
    ),
    change(
        "check_column",
        &[SHARED, COLUMN],
        "ALTER TABLE m.columns_$s ALTER $o CHECK $o > 0",
        Appears(COLUMNS, "$o > 0"),
    ),
    change(
        "change_column_type",
        &[BASE],
        "ALTER TABLE m.base ALTER v TYPE blob",
        Effect::Refused,
    ),
    change(
        "drop_compact_storage",
        &[BASE],
        "ALTER TABLE m.base DROP COMPACT STORAGE",
        Effect::Refused,
    ),
    change(
        "create_type",
        &[],
        "CREATE TYPE m.$o (old int)",
        Appears("DESCRIBE TYPES", "$o"),
    ),
    change(
        "add_field",
        &[TYPE],
        "ALTER TYPE m.$o ADD added int",
        Appears("DESCRIBE TYPE m.$o", "added"),
    ),
    change(
        "rename_field",
        &[TYPE],
        "ALTER TYPE m.$o RENAME old TO renamed",
        Appears("DESCRIBE TYPE m.$o", "renamed"),
    ),
    change(
        "change_field_type",
        &[TYPE],
        "ALTER TYPE m.$o ALTER old TYPE blob",
        Effect::Refused,
    ),
    change(
        "drop_type",
        &[TYPE],
        "DROP TYPE m.$o",
        Disappears("DESCRIBE TYPES", "$o"),
    ),
    change(
        "create_index",
        &[SHARED, COLUMN],
        "CREATE INDEX $o ON m.columns_$s ($o)",
        Appears(COLUMNS, "INDEX $o"),
    ),
    change(
        "drop_index",
        &[SHARED, COLUMN, INDEX],
        "DROP INDEX m.$o",
        Disappears(COLUMNS, "INDEX $o"),
    ),
    Change {
        result: Some("SELECT k FROM m.$o WHERE v = 7"),
        ..change(
            "create_view",
            &[BASE, "INSERT INTO m.base (k, v) VALUES (0, 7)"],
            VIEW,
            Appears("DESCRIBE MATERIALIZED VIEW m.$o", "$o"),
        )
    },
    change(
        "alter_view",
        &[BASE, VIEW],
        "ALTER MATERIALIZED VIEW m.$o WITH comment = 'altered'",
        Appears("DESCRIBE MATERIALIZED VIEW m.$o", "altered"),
    ),
    change(
        "drop_view",
        &[BASE, VIEW],
        "DROP MATERIALIZED VIEW m.$o",
        Disappears("DESCRIBE MATERIALIZED VIEW m.$o", "$o"),
    ),
    change(
        "create_function",
        &[],
        FUNCTION,
        Appears("DESCRIBE FUNCTIONS", "$o"),
    ),
    change(
        "drop_function",
        &[FUNCTION],
        "DROP FUNCTION m.$o",
        Disappears("DESCRIBE FUNCTIONS", "$o"),
    ),
    change(
        "create_aggregate",
        &[FUNCTION],
        AGGREGATE,
        Appears("DESCRIBE AGGREGATES", "$o"),
    ),
    change(
        "drop_aggregate",
        &[FUNCTION, AGGREGATE],
        "DROP AGGREGATE m.$o_all",
        Disappears("DESCRIBE AGGREGATES", "$o"),
    ),
    change(
        "create_trigger",
        &[BASE],
        "CREATE TRIGGER $o ON m.base USING 'Trigger'",
        Effect::Refused,
    ),
    change(
        "drop_trigger",
        &[BASE],
        "DROP TRIGGER $o ON m.base",
        Effect::Refused,
    ),
    change("create_role", &[], "CREATE ROLE $o", Appears(ROLES, "$o")),
    change(
        "alter_role",
        &[ROLE],
        "ALTER ROLE $o WITH LOGIN = true",
        Appears("LIST USERS", "$o"),
    ),
    change(
        "drop_role",
        &[ROLE],
        "DROP ROLE $o",
        Disappears(ROLES, "$o"),
    ),
    change("create_user", &[], "CREATE USER $o", Appears(ROLES, "$o")),
    change(
        "alter_user",
        &[ROLE],
        "ALTER USER $o SUPERUSER",
        Appears(
            "SELECT toJson(is_superuser) FROM system_auth.roles WHERE role = '$o'",
            "true",
        ),
    ),
    change(
        "drop_user",
        &[ROLE],
        "DROP USER $o",
        Disappears(ROLES, "$o"),
    ),
    change(
        "retain_password",
        &[WITH_PASSWORD],
        ROTATION,
        Appears("LIST ROLES OF $o", "old_password"),
    ),
    change(
        "discard_password",
        &[WITH_PASSWORD, ROTATION],
        "ALTER ROLE $o WITH DISCARD OLD PASSWORD",
        Disappears("LIST ROLES OF $o", "old_password"),
    ),
    change(
        "add_identity",
        &[ROLE],
        "ADD IDENTITY '$o' TO ROLE '$o'",
        Appears(IDENTITIES, "$o"),
    ),
    change(
        "drop_identity",
        &[ROLE, IDENTITY],
        "DROP IDENTITY '$o'",
        Disappears(IDENTITIES, "$o"),
    ),
    change(
        "create_cidr_group",
        &[],
        "CREATE CIDR GROUP $o WITH CIDRS {'192.0.2.0/24'}",
        Appears(RANGES, "192.0.2.0"),
    ),
    change(
        "alter_cidr_group",
        &[CIDR_GROUP],
        "ALTER CIDR GROUP $o WITH CIDRS {'198.51.100.0/24'}",
        Appears(RANGES, "198.51.100.0"),
    ),
    change(
        "drop_cidr_group",
        &[CIDR_GROUP],
        "DROP CIDR GROUP $o",
        Disappears(RANGES, "192.0.2.0"),
    ),
    change(
        "restrict_to_cidr_group",
        &[ROLE, CIDR_GROUP],
        "ALTER ROLE $o WITH ACCESS FROM CIDRS {'$o'}",
        Appears(
            "SELECT role FROM system_auth.cidr_permissions WHERE role = '$o'",
            "$o",
        ),
    ),
    change(
        "restrict_to_datacenter",
        &[ROLE],
        "ALTER ROLE $o WITH LOGIN = true AND ACCESS TO DATACENTERS {'dc1'}",
        Appears("LIST ROLES OF $o", "dc1"),
    ),
    change(
        "grant",
        &[ROLE],
        "GRANT SELECT ON KEYSPACE m TO $o",
        Appears(PERMISSIONS, "SELECT"),
    ),
    change(
        "revoke",
        &[ROLE, "GRANT SELECT ON KEYSPACE m TO $o"],
        "REVOKE SELECT ON KEYSPACE m FROM $o",
        Disappears(PERMISSIONS, "SELECT"),
    ),
    change(
        "grant_role",
        &[ROLE, GROUP],
        "GRANT team TO $o",
        Appears("LIST ROLES OF $o", "team"),
    ),
    change(
        "revoke_role",
        &[ROLE, GROUP, "GRANT team TO $o"],
        "REVOKE team FROM $o",
        Disappears("LIST ROLES OF $o", "team"),
    ),
    change(
        "list_permissions",
        &[GROUP],
        "LIST ALL PERMISSIONS OF team",
        Effect::None,
    ),
    change(
        "create_service_level",
        &[],
        "CREATE SERVICE LEVEL $o WITH shares = 100",
        Appears(LEVELS, "$o"),
    ),
    change(
        "alter_service_level",
        &[LEVEL],
        "ALTER SERVICE LEVEL $o WITH workload_type = 'batch'",
        Appears("LIST SERVICE LEVEL $o", "batch"),
    ),
    change(
        "drop_service_level",
        &[LEVEL],
        "DROP SERVICE LEVEL $o",
        Disappears(LEVELS, "$o"),
    ),
    change(
        "attach_service_level",
        &[ROLE, SHARED_LEVEL],
        "ATTACH SERVICE LEVEL common TO $o",
        Appears(ATTACHED, "common"),
    ),
    change(
        "detach_service_level",
        &[ROLE, SHARED_LEVEL, "ATTACH SERVICE LEVEL common TO $o"],
        "DETACH SERVICE LEVEL FROM $o",
        Disappears(ATTACHED, "common"),
    ),
    change("list_service_levels", &[], LEVELS, Effect::None),
    change("list_roles", &[], ROLES, Effect::None),
    change("list_users", &[], "LIST USERS", Effect::None),
    change("describe", &[BASE], "DESCRIBE TABLE m.base", Effect::None),
    change("use", &[], "USE m", Effect::None),
];
