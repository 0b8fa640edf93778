//! Table definitions of `system_auth`, `system_distributed` and `system_traces`.

use super::SystemTable;

pub(super) const AUTH: [SystemTable; 8] = [
    SystemTable {
        name: "roles",
        comment: "role definitions",
        partition_key: "role text",
        clustering: "",
        regular_columns: "can_login boolean; is_superuser boolean; member_of set<text>; salted_hash text",
    },
    SystemTable {
        name: "role_members",
        comment: "role memberships lookup table",
        partition_key: "role text",
        clustering: "member text",
        regular_columns: "",
    },
    SystemTable {
        name: "role_permissions",
        comment: "permissions granted to db roles",
        partition_key: "role text",
        clustering: "resource text",
        regular_columns: "permissions set<text>",
    },
    SystemTable {
        name: "resource_role_permissons_index",
        comment: "index of db roles with permissions granted on a resource",
        partition_key: "resource text",
        clustering: "role text",
        regular_columns: "",
    },
    SystemTable {
        name: "network_permissions",
        comment: "user network permissions",
        partition_key: "role text",
        clustering: "",
        regular_columns: "dcs frozen<set<text>>",
    },
    SystemTable {
        name: "cidr_permissions",
        comment: "user cidr permissions",
        partition_key: "role text",
        clustering: "",
        regular_columns: "cidr_groups frozen<set<text>>",
    },
    SystemTable {
        name: "cidr_groups",
        comment: "cidr groups to cidrs mapping",
        partition_key: "cidr_group text",
        clustering: "",
        regular_columns: "cidrs frozen<set<frozen<tuple<inet, smallint>>>>",
    },
    SystemTable {
        name: "identity_to_role",
        comment: "mtls authorized identities lookup table",
        partition_key: "identity text",
        clustering: "",
        regular_columns: "role text",
    },
];

pub(super) const DISTRIBUTED: [SystemTable; 4] = [
    SystemTable {
        name: "repair_history",
        comment: "Repair history",
        partition_key: "keyspace_name text; columnfamily_name text",
        clustering: "id timeuuid",
        regular_columns: "coordinator inet; coordinator_port int; exception_message text; \
            exception_stacktrace text; finished_at timestamp; parent_id timeuuid; \
            participants set<inet>; participants_v2 set<text>; range_begin text; range_end text; \
            started_at timestamp; status text",
    },
    SystemTable {
        name: "parent_repair_history",
        comment: "Repair history",
        partition_key: "parent_id timeuuid",
        clustering: "",
        regular_columns: "columnfamily_names set<text>; exception_message text; \
            exception_stacktrace text; finished_at timestamp; keyspace_name text; \
            options map<text, text>; requested_ranges set<text>; started_at timestamp; \
            successful_ranges set<text>",
    },
    SystemTable {
        name: "view_build_status",
        comment: "Materialized View build status",
        partition_key: "keyspace_name text; view_name text",
        clustering: "host_id uuid",
        regular_columns: "status text",
    },
    SystemTable {
        name: "partition_denylist",
        comment: "Partition keys which have been denied access",
        partition_key: "ks_name text; table_name text",
        clustering: "key blob",
        regular_columns: "",
    },
];

pub(super) const TRACES: [SystemTable; 2] = [
    SystemTable {
        name: "sessions",
        comment: "tracing sessions",
        partition_key: "session_id uuid",
        clustering: "",
        regular_columns: "client inet; command text; coordinator inet; coordinator_port int; \
            duration int; parameters map<text, text>; request text; started_at timestamp",
    },
    SystemTable {
        name: "events",
        comment: "tracing events",
        partition_key: "session_id uuid",
        clustering: "event_id timeuuid",
        regular_columns: "activity text; source inet; source_elapsed int; source_port int; thread text",
    },
];
