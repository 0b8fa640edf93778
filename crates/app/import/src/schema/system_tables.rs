//! Reads `system_schema` and `system_auth` from the source and the target.

use anyhow::Context as _;
use futures_util::TryStreamExt;
use quorate_cassandra::{Error, ErrorKind, Page, Session};
use quorate_client::proto::admin_client::AdminClient;
use quorate_client::{Access, Client, ConsistencyLevel, Query, proto};
use quorate_cluster::Level;
use quorate_cql::quote_string;
use quorate_import_rules::schema::{AuthCatalog, Catalog, LoginCatalog, Row};

/// Reads tables of `system_schema` for a keyspace, or for one of its tables.
pub(super) async fn source_catalog(
    source: &Session,
    keyspace: &str,
    system_tables: &[&'static str],
    table: Option<&str>,
) -> Result<Catalog, Error> {
    let mut catalog = Catalog::new(keyspace);
    for &name in system_tables {
        let rows = json_rows(source.query(&catalog.query(name, table)).await);
        catalog.add(
            name,
            if name == Catalog::MASKS {
                optional(rows)
            } else {
                rows
            }?,
        );
    }
    Ok(catalog)
}

pub(super) async fn source_roles(source: &Session) -> Result<AuthCatalog, Error> {
    let read = async |keyspace: &str, table: &str| {
        let cql = format!("SELECT JSON * FROM {keyspace}.{table}");
        // LOCAL_QUORUM can fail, because `system_auth` need not have replicas in every datacenter.
        json_rows(source.query_at(&cql, ConsistencyLevel::Quorum).await)
    };
    // Recent releases of ScyllaDB keep roles in the keyspace `system`.
    let keyspace = if optional(read("system", "roles").await)?.is_empty() {
        "system_auth"
    } else {
        "system"
    };
    let list = match source.username() {
        Some(role) => format!("LIST ALL PERMISSIONS OF {}", quote_string(role)),
        None => "LIST ALL PERMISSIONS".to_owned(),
    };
    let mut restrictions = optional(read(keyspace, "network_permissions").await)?;
    restrictions.extend(optional(read(keyspace, "cidr_permissions").await)?);
    Ok(AuthCatalog {
        roles: read(keyspace, "roles").await?,
        // ScyllaDB creates this table only for an authorizer that uses it.
        permissions: optional(read(keyspace, "role_permissions").await)?,
        allows_all: list_permissions(source, &list).await?.is_none(),
        logins: LoginCatalog {
            restrictions,
            cidr_groups: optional(read(keyspace, "cidr_groups").await)?,
            identities: optional(read(keyspace, "identity_to_role").await)?,
            lacks_format_level: false,
        },
    })
}

/// Executes LIST PERMISSIONS. Returns `None` if the source checks no permissions.
pub(crate) async fn list_permissions(source: &Session, cql: &str) -> Result<Option<Page>, Error> {
    let interpret = |result: Result<Page, Error>| match result {
        Err(error)
            if ["not supported by AllowAllAuthorizer", "not anonymous"]
                .iter()
                .any(|text| error.message.contains(text)) =>
        {
            Ok(None)
        }
        result => result.map(Some),
    };
    // Without authorization, Cassandra answers with an internal error, which `Session::query` would keep retrying.
    for node in 0..source.cluster().nodes.len() {
        if let Ok(page) = interpret(source.query_node(node, cql).await) {
            return Ok(page);
        }
    }
    interpret(source.query(cql).await)
}

fn json_rows(result: Result<Page, Error>) -> Result<Vec<Row>, Error> {
    let values = result?.rows.into_iter().flatten();
    let rows: Result<_, _> = values
        .map(|json| Row::parse(&json.unwrap_or_default()))
        .collect();
    rows.map_err(|error| Error {
        kind: ErrorKind::Protocol,
        message: format!("a system table returned invalid JSON: {error}"),
    })
}

/// Treats a table that the source's release does not have as empty.
fn optional(rows: Result<Vec<Row>, Error>) -> Result<Vec<Row>, Error> {
    match rows {
        Err(error) if error.kind == ErrorKind::Invalid => Ok(Vec::new()),
        other => other,
    }
}

pub(super) async fn target_catalog(client: &Client, keyspace: &str) -> anyhow::Result<Catalog> {
    let mut catalog = Catalog::new(keyspace);
    for name in Catalog::SHAPE_TABLES
        .into_iter()
        .chain(Catalog::OTHER_TABLES)
    {
        let rows = target_rows(client, &catalog.query(name, None)).await?;
        catalog.add(name, rows);
    }
    Ok(catalog)
}

pub(super) async fn target_roles(client: &Client, access: &Access) -> anyhow::Result<AuthCatalog> {
    Ok(AuthCatalog {
        roles: target_auth_rows(client, "roles").await?,
        permissions: target_auth_rows(client, "role_permissions").await?,
        logins: target_logins(client, access).await?,
        allows_all: false,
    })
}

async fn target_logins(client: &Client, access: &Access) -> anyhow::Result<LoginCatalog> {
    let channel = client.channel().context("no node is connected")?;
    let response = AdminClient::with_interceptor(channel, access.clone())
        .status(proto::StatusRequest::default())
        .await
        .map_err(|status| anyhow::Error::msg(access.reason_of(&status)))?;
    if response.into_inner().level < u32::from(Level::LOGIN_RULES.0) {
        return Ok(LoginCatalog {
            lacks_format_level: true,
            ..LoginCatalog::default()
        });
    }
    let mut restrictions = target_auth_rows(client, "network_permissions").await?;
    restrictions.extend(target_auth_rows(client, "cidr_permissions").await?);
    Ok(LoginCatalog {
        restrictions,
        cidr_groups: target_auth_rows(client, "cidr_groups").await?,
        identities: target_auth_rows(client, "identity_to_role").await?,
        lacks_format_level: false,
    })
}

async fn target_auth_rows(client: &Client, table: &str) -> anyhow::Result<Vec<Row>> {
    target_rows(client, &format!("SELECT JSON * FROM system_auth.{table}")).await
}

async fn target_rows(client: &Client, cql: &str) -> anyhow::Result<Vec<Row>> {
    let rows: Vec<_> = client.rows(Query::new(cql)).try_collect().await?;
    rows.iter()
        .map(|row| Ok(Row::parse(row.get::<String>(0_usize)?.as_bytes())?))
        .collect()
}
