//! Compiles the statements that change service levels, and executes those that list them. The columns of the lists
//! begin with those of ScyllaDB.

use crate::error::{invalid, of_value};
use crate::spec::ColumnSpec;
use crate::timeout::timeout_millis;
use crate::{EncodedRows, ResultSet};
use bytes::Bytes;
use quorate_cluster::{
    Metadata, Resource, ServiceLevel, ServiceLevelChange, ServiceLevelOption, WorkloadType,
};
use quorate_cql::ast::{Literal, ServiceLevelQuery, ServiceLevelStatement};
use quorate_types::{Permission, RequestError};
use quorate_value::text::parse_text;
use quorate_value::{Duration as CqlDuration, Scalar};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the workload type of a level that has none.
const UNSPECIFIED: &str = "unspecified";

type Row = Vec<Option<Bytes>>;

/// Converts a statement to an entry of the metadata log.
pub(super) fn compile(
    statement: &ServiceLevelStatement,
) -> Result<ServiceLevelChange, RequestError> {
    Ok(match statement {
        ServiceLevelStatement::Create {
            name,
            if_not_exists,
            options,
        } => ServiceLevelChange::Create {
            name: name.clone(),
            options: option_values(options)?,
            if_not_exists: *if_not_exists,
        },
        ServiceLevelStatement::Alter { name, options } => ServiceLevelChange::Alter {
            name: name.clone(),
            options: option_values(options)?,
        },
        ServiceLevelStatement::Drop { name, if_exists } => ServiceLevelChange::Drop {
            name: name.clone(),
            if_exists: *if_exists,
        },
        ServiceLevelStatement::Attach { name, role } => ServiceLevelChange::Attach {
            name: name.clone(),
            role: role.clone(),
        },
        ServiceLevelStatement::Detach { role } => ServiceLevelChange::Detach { role: role.clone() },
    })
}

fn option_values(
    written: &[(String, Option<Literal>)],
) -> Result<BTreeMap<ServiceLevelOption, Option<u32>>, RequestError> {
    let mut values = BTreeMap::new();
    for (name, literal) in written {
        let mut options = ServiceLevelOption::ALL.into_iter();
        let Some(option) = options.find(|option| option.name() == name.as_str()) else {
            return Err(RequestError::Syntax(format!(
                "Unknown property '{name:.64}'; a service level has {}",
                ServiceLevelOption::ALL
                    .map(ServiceLevelOption::name)
                    .join(", ")
            )));
        };
        let value = match literal {
            Some(literal) => option_value(option, &literal.text)?,
            None => None,
        };
        if values.insert(option, value).is_some() {
            return Err(RequestError::Syntax(format!(
                "Multiple definition for property '{name}'"
            )));
        }
    }
    Ok(values)
}

fn option_value(option: ServiceLevelOption, written: &str) -> Result<Option<u32>, RequestError> {
    let value = match option {
        ServiceLevelOption::WorkloadType if written == UNSPECIFIED => return Ok(None),
        ServiceLevelOption::WorkloadType => {
            let mut types = WorkloadType::ALL.into_iter();
            let Some(kind) = types.find(|kind| kind.name() == written) else {
                return Err(invalid(format!(
                    "Invalid workload type: {written:.64}; use 'interactive', 'batch' or '{UNSPECIFIED}'"
                )));
            };
            kind as u32
        }
        ServiceLevelOption::Timeout => {
            timeout_millis(CqlDuration::parse(written).map_err(of_value)?)?
        }
        ServiceLevelOption::Shares
        | ServiceLevelOption::MaxConnections
        | ServiceLevelOption::MaxRequestsPerSecond => {
            let range = option.range();
            let number = written.parse::<u32>().ok();
            let Some(number) = number.filter(|number| range.contains(number)) else {
                return Err(invalid(format!(
                    "{} must be an integer between {} and {} (got {written:.64})",
                    option.name(),
                    range.start(),
                    range.end()
                )));
            };
            number
        }
    };
    Ok(Some(value))
}

/// A planned LIST of service levels.
#[derive(Debug, Clone)]
pub(super) struct ServiceLevelListPlan {
    query: ServiceLevelQuery,
    columns: Arc<[ColumnSpec]>,
}

impl ServiceLevelListPlan {
    pub(super) fn new(query: &ServiceLevelQuery) -> Self {
        let (table, columns) = match query {
            ServiceLevelQuery::Level(_) | ServiceLevelQuery::AllLevels => {
                let mut columns = vec![
                    ("service_level", Scalar::Text),
                    ("timeout", Scalar::Duration),
                    ("workload_type", Scalar::Text),
                    ("shares", Scalar::Int),
                ];
                if *query == ServiceLevelQuery::AllLevels {
                    columns.push(("percentage of all service level shares", Scalar::Text));
                }
                columns.push(("max_connections", Scalar::Int));
                columns.push(("max_requests_per_second", Scalar::Int));
                ("service_levels", columns)
            }
            ServiceLevelQuery::Attached(_) | ServiceLevelQuery::AllAttached => (
                "service_levels_attachments",
                vec![("role", Scalar::Text), ("service_level", Scalar::Text)],
            ),
            ServiceLevelQuery::Effective(_) => (
                "effective_service_level",
                vec![
                    ("service_level_option", Scalar::Text),
                    ("effective_service_level", Scalar::Text),
                    ("value", Scalar::Text),
                ],
            ),
        };
        let spec = |(name, scalar): (&str, Scalar)| ColumnSpec {
            keyspace: "system_auth".to_owned(),
            table: table.to_owned(),
            name: name.to_owned(),
            cql_type: scalar.into(),
        };
        Self {
            query: query.clone(),
            columns: columns.into_iter().map(spec).collect(),
        }
    }

    pub(super) const fn columns(&self) -> &Arc<[ColumnSpec]> {
        &self.columns
    }

    /// Returns the rows, if `actor` may see them. Without authentication, `actor` is `None`.
    pub(super) fn execute(
        &self,
        metadata: &Metadata,
        actor: Option<&str>,
    ) -> Result<ResultSet, RequestError> {
        self.authorize(metadata, actor)?;
        let all = &metadata.service_levels;
        let attachment =
            |(role, name): (&String, &String)| vec![Some(text(role)), Some(text(name))];
        let rows = match &self.query {
            ServiceLevelQuery::Level(name) => {
                let missing = || invalid(format!("Service level {name} doesn't exist"));
                vec![level_row(all.levels.get(name).ok_or_else(missing)?, None)?]
            }
            ServiceLevelQuery::AllLevels => {
                let total: u32 = all.levels.values().map(ServiceLevel::shares).sum();
                all.levels
                    .values()
                    .map(|level| level_row(level, Some(total)))
                    .collect::<Result<Vec<Row>, RequestError>>()?
            }
            ServiceLevelQuery::Attached(role) => {
                check_role(role, metadata)?;
                let attached = all.attached.get_key_value(role);
                attached.into_iter().map(attachment).collect()
            }
            ServiceLevelQuery::AllAttached => all.attached.iter().map(attachment).collect(),
            ServiceLevelQuery::Effective(role) => effective_rows(role, metadata)?,
        };
        Ok(ResultSet {
            encoded_rows: EncodedRows::default(),
            columns: Arc::clone(&self.columns),
            rows,
            paging_state: None,
            warnings: Vec::new(),
        })
    }

    /// A role may see its own levels. This check comes first, so that no error tells it which others exist.
    fn authorize(&self, metadata: &Metadata, actor: Option<&str>) -> Result<(), RequestError> {
        let Some(actor) = actor else {
            return Ok(());
        };
        let roles = &metadata.roles;
        let is_own = matches!(
            &self.query,
            ServiceLevelQuery::Attached(role) | ServiceLevelQuery::Effective(role)
                if roles.is_member(actor, role)
        );
        if is_own {
            return Ok(());
        }
        roles
            .authorize(actor, Permission::Describe, &Resource::AllRoles)
            .map_err(|denied| RequestError::Unauthorized(denied.to_string()))
    }
}

fn check_role(role: &str, metadata: &Metadata) -> Result<(), RequestError> {
    if metadata.roles.contains_key(role) {
        return Ok(());
    }
    Err(invalid(format!("Role {role} doesn't exist")))
}

/// Returns the row of a level, with its percentage if the shares of all levels are given.
fn level_row(level: &ServiceLevel, total_shares: Option<u32>) -> Result<Row, RequestError> {
    let integer = |option| {
        let value: u32 = level.get(option)?;
        Some(Bytes::copy_from_slice(&value.to_be_bytes()))
    };
    let timeout = level
        .get(ServiceLevelOption::Timeout)
        .map(|millis| parse_text(&Scalar::Duration.into(), &format!("{millis}ms")))
        .transpose()
        .map_err(of_value)?;
    let mut row = vec![
        Some(text(&level.name)),
        timeout,
        level.workload_type().map(|kind| text(kind.name())),
        integer(ServiceLevelOption::Shares),
    ];
    if let Some(total) = total_shares {
        let percentage = 100.0 * f64::from(level.shares()) / f64::from(total);
        row.push(Some(text(&format!("{percentage:.2}%"))));
    }
    row.push(integer(ServiceLevelOption::MaxConnections));
    row.push(integer(ServiceLevelOption::MaxRequestsPerSecond));
    Ok(row)
}

fn effective_rows(role: &str, metadata: &Metadata) -> Result<Vec<Row>, RequestError> {
    check_role(role, metadata)?;
    let effective = metadata.service_levels.of_role(&metadata.roles, role);
    let Some(scheduled) = effective.source_of(ServiceLevelOption::Shares) else {
        return Err(invalid(format!("Role {role} has no service level")));
    };
    let row = |option: ServiceLevelOption| {
        let source = effective.source_of(option).unwrap_or(scheduled);
        let value = match option {
            ServiceLevelOption::WorkloadType => {
                let kind = source.workload_type();
                Some(kind.map_or(UNSPECIFIED, WorkloadType::name).to_owned())
            }
            ServiceLevelOption::Timeout => source.get(option).map(|millis| {
                let timeout = CqlDuration {
                    nanos: i64::from(millis) * 1_000_000,
                    ..CqlDuration::default()
                };
                timeout.to_string()
            }),
            _ => source.get(option).map(|number| number.to_string()),
        };
        vec![
            Some(text(option.name())),
            Some(text(&source.name)),
            value.as_deref().map(text),
        ]
    };
    Ok(ServiceLevelOption::ALL.into_iter().map(row).collect())
}

fn text(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}
