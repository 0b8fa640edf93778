//! Translates identities, CIDR groups, and the restrictions of roles to datacenters and CIDR groups.
//!
//! A restriction is copied only if the role gains no access by the copy. Otherwise it is a blocker until the operator has
//! chosen, because neither a locked-out application nor a lifted restriction is a safe default.

use super::{ImportPlan, Replication, RestrictedRoles, Row};
use quorate_cluster::{
    Cidr, CidrGroups, Level, LoginDirectory, LoginRules, Role, TOKEN_IDENTITY_PREFIX,
};
use quorate_cql::quote_string;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The rows of `system_auth` that determine how roles log in.
#[derive(Clone, Default)]
pub struct LoginCatalog {
    /// The rows of `network_permissions` and `cidr_permissions`.
    pub restrictions: Vec<Row>,
    /// The rows of `cidr_groups`.
    pub cidr_groups: Vec<Row>,
    /// The rows of `identity_to_role`.
    pub identities: Vec<Row>,
    /// Whether the cluster is a target whose format level is too low for any of these.
    pub lacks_format_level: bool,
}

impl LoginCatalog {
    /// Returns the restrictions of a role.
    pub(super) fn rules_of(&self, role: &str) -> LoginRules {
        let mut rules = LoginRules::default();
        for row in &self.restrictions {
            // `network_permissions` names the role as a resource.
            let name = row.text("role");
            if name == role || name.strip_prefix("roles/") == Some(role) {
                let names = |column: &str| -> Vec<String> {
                    row.texts(column).into_iter().map(str::to_owned).collect()
                };
                rules.datacenters.extend(names("dcs"));
                rules.cidr_groups.extend(names("cidr_groups"));
            }
        }
        rules
    }

    /// Returns the identities, and the groups that are valid.
    pub(super) fn directory(&self) -> LoginDirectory {
        let identities: BTreeMap<String, String> = self
            .identities
            .iter()
            .map(|row| (row.text("identity").to_owned(), row.text("role").to_owned()))
            .collect();
        let groups = self
            .cidr_groups
            .iter()
            .filter_map(|row| Some((row.text("cidr_group").to_owned(), ranges_of(row)?)))
            .collect();
        LoginDirectory {
            identities: Arc::new(identities),
            cidr_groups: Arc::new(CidrGroups::new(groups)),
        }
    }
}

/// Returns the ranges in a row of `cidr_groups`, or `None` unless there are some and all are valid.
fn ranges_of(row: &Row) -> Option<BTreeSet<Cidr>> {
    let ranges: Option<BTreeSet<Cidr>> = row
        .value("cidrs")
        .as_array()?
        .iter()
        .map(range_of)
        .collect();
    ranges.filter(|ranges| !ranges.is_empty())
}

/// Parses a `tuple<inet, smallint>`.
fn range_of(tuple: &Value) -> Option<Cidr> {
    let address = tuple.get(0)?.as_str()?.parse().ok()?;
    let prefix = u8::try_from(tuple.get(1)?.as_u64()?).ok()?;
    Cidr::new(address, prefix)
}

/// Returns the options of CREATE ROLE that set the restrictions, each after AND.
pub(super) fn access_clauses(rules: &LoginRules) -> String {
    let mut clauses = Vec::new();
    if !rules.datacenters.is_empty() {
        let names = set_literal(&rules.datacenters);
        clauses.push(format!(" AND ACCESS TO DATACENTERS {names}"));
    }
    if !rules.cidr_groups.is_empty() {
        let names = set_literal(&rules.cidr_groups);
        clauses.push(format!(" AND ACCESS FROM CIDRS {names}"));
    }
    clauses.concat()
}

fn set_literal<T: ToString>(items: &BTreeSet<T>) -> String {
    let items: Vec<String> = items
        .iter()
        .map(|item| quote_string(&item.to_string()))
        .collect();
    format!("{{{}}}", items.join(", "))
}

fn joined(names: &BTreeSet<String>) -> String {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    names.join(", ")
}

fn describe(rules: &LoginRules) -> String {
    let kinds = [
        ("datacenters", &rules.datacenters),
        ("CIDR groups", &rules.cidr_groups),
    ];
    let parts: Vec<String> = kinds
        .into_iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(kind, names)| format!("{kind} ({})", joined(names)))
        .collect();
    parts.join(" and ")
}

/// Adds the login rules of a source to a plan: first the groups, then each role's restrictions, then the identities.
pub(super) struct LoginPlanner<'a> {
    source: &'a LoginCatalog,
    replication: &'a Replication,
    choice: Option<RestrictedRoles>,
    /// The reason why the target can have no login rules.
    level_problem: Option<String>,
    /// The reason why the target cannot have the source's groups. An address belongs only to the groups of its narrowest
    /// range, so one missing group can widen any other.
    group_problem: Option<String>,
}

impl<'a> LoginPlanner<'a> {
    pub(super) fn new(
        source: &'a LoginCatalog,
        target: &LoginCatalog,
        choice: Option<RestrictedRoles>,
        replication: &'a Replication,
    ) -> Self {
        Self {
            source,
            replication,
            choice,
            level_problem: target
                .lacks_format_level
                .then(|| format!("the target is below format level {}", Level::LOGIN_RULES)),
            group_problem: None,
        }
    }

    /// Adds the steps for the groups that the target lacks.
    pub(super) fn add_groups(&mut self, plan: &mut ImportPlan) {
        if self.choice.is_some() || self.level_problem.is_some() {
            return;
        }
        for row in &self.source.cidr_groups {
            let name = row.text("cidr_group");
            let object = format!("CIDR group {name}");
            let existing = plan
                .metadata
                .logins
                .cidr_groups
                .by_name()
                .get(name)
                .cloned();
            let problem = match (ranges_of(row), existing) {
                (Some(ranges), None) => {
                    let cql = format!(
                        "CREATE CIDR GROUP IF NOT EXISTS {} WITH CIDRS {}",
                        quote_string(name),
                        set_literal(&ranges)
                    );
                    plan.add_role_step(object.clone(), cql);
                    if plan
                        .metadata
                        .logins
                        .cidr_groups
                        .by_name()
                        .contains_key(name)
                    {
                        continue;
                    }
                    "is not imported"
                }
                (Some(ranges), Some(existing)) if ranges == existing => continue,
                (Some(_), Some(_)) => "has other ranges in the target",
                (None, _) => "has no ranges, or an invalid one",
            };
            plan.findings.approximate(&object, format!("it {problem}"));
            self.group_problem = Some(format!("the {object} {problem}"));
        }
    }

    /// Changes a role of the source to the restrictions and the LOGIN attribute that it gets in the target.
    pub(super) fn review_restrictions(&self, plan: &mut ImportPlan, role: &mut Role) {
        let rules = std::mem::take(&mut role.login_rules);
        if !rules.restricts_access() {
            return;
        }
        // For an existing role, the operator has already chosen.
        let existing = plan.metadata.roles.get(&role.name).cloned();
        let restriction = format!("its restriction to {}", describe(&rules));
        let may_log_in = match (existing, self.choice) {
            (Some(existing), _) if existing.login_rules.restricts_access() => {
                role.can_login &= existing.can_login;
                return;
            }
            (Some(existing), _) => existing.can_login,
            (None, Some(choice)) => choice == RestrictedRoles::Unrestricted,
            (None, None) => match self.translate(plan, &role.name, rules) {
                Ok(translated) => {
                    role.login_rules = translated;
                    return;
                }
                Err(reason) if role.can_login => {
                    plan.findings.block(&format!("role {}", role.name), format!(
                        "{restriction} cannot be copied, because {reason}. To go on without it, use --restricted-roles no-login, \
                         or --restricted-roles unrestricted to let it log in from anywhere"
                    ));
                    role.can_login = false;
                    return;
                }
                Err(_) => false,
            },
        };
        role.can_login &= may_log_in;
        let result = if role.can_login {
            "it can log in from anywhere"
        } else {
            "it cannot log in until ALTER ROLE sets LOGIN = true"
        };
        plan.note(
            &role.name,
            &format!("{restriction} is not copied; {result}"),
        );
    }

    /// Returns the restrictions in the target's terms, or the reason why there are none.
    fn translate(
        &self,
        plan: &mut ImportPlan,
        role: &str,
        rules: LoginRules,
    ) -> Result<LoginRules, String> {
        if let Some(problem) = &self.level_problem {
            return Err(format!("{problem}; run `quorate admin finalize` there"));
        }
        for name in &rules.cidr_groups {
            if let Some(problem) = &self.group_problem {
                return Err(problem.clone());
            }
            let mut groups = self.source.cidr_groups.iter();
            if !groups.any(|row| row.text("cidr_group") == name.as_str()) {
                return Err(format!("the source has no CIDR group {name}"));
            }
        }
        let available = plan.metadata.nodes.datacenters();
        let (datacenters, missing): (BTreeSet<String>, BTreeSet<String>) = rules
            .datacenters
            .iter()
            .map(|name| self.replication.renamed(name))
            .partition(|name| available.contains(name));
        if !missing.is_empty() {
            let problem = format!("the target has no datacenter {}", joined(&missing));
            // An empty set would allow all datacenters.
            if datacenters.is_empty() {
                return Err(format!("{problem}; see --rename-datacenter"));
            }
            let allowed = joined(&datacenters);
            plan.note(
                role,
                &format!("{problem}, so the role is restricted to {allowed}"),
            );
        }
        Ok(LoginRules {
            datacenters,
            ..rules
        })
    }

    /// Returns whether a role can log in without a password once its identities are imported.
    pub(super) fn has_identity(&self, role: &str) -> bool {
        let mut identities = self.source.identities.iter();
        self.level_problem.is_none() && identities.any(|row| row.text("role") == role)
    }

    /// Adds the steps for the missing identities of the `imported` roles.
    pub(super) fn add_identities(&self, plan: &mut ImportPlan, imported: &BTreeSet<&str>) {
        let mut has_certificates = false;
        for row in &self.source.identities {
            let identity = row.text("identity");
            let role = row.text("role");
            let stored_identity = LoginDirectory::canonical_identity(identity);
            let reason = match (
                plan.metadata.logins.identities.get(&stored_identity),
                &self.level_problem,
            ) {
                (Some(owner), _) if owner == role => continue,
                (Some(owner), _) => format!("it belongs to role {owner} in the target"),
                (None, Some(problem)) => problem.clone(),
                (None, None) if !imported.contains(role) => "the role is not imported".to_owned(),
                (None, None) => {
                    let cql = format!(
                        "ADD IDENTITY IF NOT EXISTS {} TO ROLE {}",
                        quote_string(identity),
                        quote_string(role)
                    );
                    plan.add_role_step(format!("identity {identity}"), cql);
                    has_certificates |= !identity.starts_with(TOKEN_IDENTITY_PREFIX);
                    continue;
                }
            };
            plan.note(
                role,
                &format!("the identity {identity} is not imported, because {reason}"),
            );
        }
        if has_certificates {
            plan.findings.approximate(
                "identities",
                "certificates log clients in only on nodes with certificate_logins = true",
            );
        }
    }
}
