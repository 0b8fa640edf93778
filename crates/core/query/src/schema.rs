//! Plans statements that change or describe the schema and the roles. None of them reads table data.

mod change;
mod constraint;
mod describe;
mod index;
mod listing;
mod mask;
mod options;
mod roles;
mod routines;
mod service_levels;
mod view;
mod warnings;

pub use change::SchemaPlan;
pub(crate) use change::compile as change;
use describe::DescribePlan;
use listing::RoleListPlan;
pub use roles::RolePlan;
pub(crate) use roles::compile as change_roles;
use service_levels::ServiceLevelListPlan;

use crate::ResultSet;
use crate::names::Names;
use crate::spec::ColumnSpec;
use quorate_cluster::Metadata;
use quorate_cql::ast::MetadataQuery;
use quorate_types::RequestError;
use std::sync::Arc;

/// A planned DESCRIBE or LIST. It reads the metadata when it is executed, not when it is planned.
#[derive(Debug, Clone)]
pub struct MetadataQueryPlan(Kind);

#[derive(Debug, Clone)]
enum Kind {
    Describe(DescribePlan),
    List(RoleListPlan),
    ServiceLevels(ServiceLevelListPlan),
}

impl MetadataQueryPlan {
    pub(crate) fn new(question: &MetadataQuery, names: &Names<'_>) -> Result<Self, RequestError> {
        let kind = match question {
            MetadataQuery::Describe(describe) => Kind::Describe(DescribePlan::new(describe, names)),
            MetadataQuery::ListServiceLevels(query) => {
                Kind::ServiceLevels(ServiceLevelListPlan::new(query))
            }
            MetadataQuery::ListUsers => Kind::List(listing::users()),
            MetadataQuery::ListRoles(list) => Kind::List(listing::roles(list)),
            MetadataQuery::ListPermissions(list) => Kind::List(listing::permissions(list, names)?),
        };
        Ok(Self(kind))
    }

    pub(crate) const fn columns(&self) -> &Arc<[ColumnSpec]> {
        match &self.0 {
            Kind::Describe(describe) => describe.columns(),
            Kind::List(list) => list.columns(),
            Kind::ServiceLevels(list) => list.columns(),
        }
    }

    /// Returns the rows that `actor` may see, or all rows if `actor` is `None`.
    pub fn execute(
        &self,
        metadata: &Metadata,
        actor: Option<&str>,
    ) -> Result<ResultSet, RequestError> {
        match &self.0 {
            Kind::Describe(describe) => describe.execute(metadata),
            Kind::List(list) => list.execute(metadata, actor),
            Kind::ServiceLevels(list) => list.execute(metadata, actor),
        }
    }
}
