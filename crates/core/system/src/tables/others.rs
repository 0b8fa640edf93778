//! Table definitions of `system_auth`, `system_distributed`, `system_traces` and `system_views`.

use super::SystemTable;

pub(super) const AUTH: [SystemTable; 7] = [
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

pub(super) const VIEWS: [SystemTable; 5] = [
    SystemTable {
        name: "clients",
        comment: "currently connected clients",
        partition_key: "address inet",
        clustering: "port int",
        regular_columns: "client_options frozen<map<text, text>>; connection_stage text; \
            driver_name text; driver_version text; hostname text; keyspace_name text; \
            protocol_version int; request_count bigint; ssl_cipher_suite text; \
            ssl_enabled boolean; ssl_protocol text; username text",
    },
    SystemTable {
        name: "gossip_info",
        comment: "lists the gossip info for the cluster",
        partition_key: "address inet",
        clustering: "port int; hostname text",
        regular_columns: "dc text; dc_version int; generation int; heartbeat int; host_id text; \
            host_id_version int; internal_address_and_port text; \
            internal_address_and_port_version int; load text; load_version int; \
            native_address_and_port text; native_address_and_port_version int; rack text; \
            rack_version int; release_version text; release_version_version int; \
            rpc_ready text; rpc_ready_version int; schema text; schema_version int; \
            status_with_port text; status_with_port_version int",
    },
    SystemTable {
        name: "indexes",
        comment: "indexes and their build progress on this node",
        partition_key: "keyspace_name text",
        clustering: "index_name text",
        regular_columns: "column_name text; entries_written bigint; is_building boolean; \
            is_queryable boolean; progress double; table_name text",
    },
    SystemTable {
        name: "settings",
        comment: "current settings",
        partition_key: "name text",
        clustering: "",
        regular_columns: "value text",
    },
    SystemTable {
        name: "superseded_writes",
        comment: "recent writes that lost to a higher timestamp on this replica",
        partition_key: "keyspace_name text",
        clustering: "table_name text; detected_at timestamp; partition_token bigint; write_timestamp bigint",
        regular_columns: "winning_timestamp bigint",
    },
];
