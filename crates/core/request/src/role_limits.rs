//! Finds the service level of a role, and enforces its limits on connections and on requests per second on one node.

use quorate_cluster::{Login, Metadata, ServiceLevelId, ServiceLevelOption};
use quorate_types::{Epoch, Monotonic, RequestError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The service level and the timeout of a role's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Assignment {
    /// The level in which the requests are scheduled and counted.
    pub level: ServiceLevelId,
    /// The timeout, if a level sets one.
    pub timeout: Option<Duration>,
}

impl Assignment {
    /// The assignment of a client without a service level.
    pub const DEFAULT: Self = Self {
        level: ServiceLevelId::DEFAULT,
        timeout: None,
    };
}

/// Counts a connection for its role until it is dropped. The default value counts for no role.
#[derive(Debug, Default)]
pub struct RoleConnection {
    _count: Arc<()>,
}

/// The error for a connection or a request that its role's service level does not allow now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Role {role} has reached the limit {} = {limit} of service level {origin} on this node; retry later", .option.name())]
pub struct LimitReached {
    /// The level in which the refusal is counted.
    pub level: ServiceLevelId,
    role: Arc<str>,
    option: ServiceLevelOption,
    limit: u32,
    /// The level that sets the limit, and the role from which it is inherited.
    origin: String,
}

impl From<LimitReached> for RequestError {
    fn from(refusal: LimitReached) -> Self {
        Self::Overloaded(refusal.to_string())
    }
}

/// The state of the roles that have used this node, by name and epoch of creation.
#[derive(Debug, Default)]
pub struct RoleLimits(BTreeMap<(Arc<str>, Epoch), RoleState>);

#[derive(Debug)]
struct RoleState {
    options: RoleOptions,
    /// Each connection holds a clone.
    connections: Arc<()>,
    /// The time, in nanoseconds, by which the admitted requests would have been sent at exactly the allowed rate.
    paid_until: u64,
}

/// The effective options of a role at one epoch.
#[derive(Debug)]
struct RoleOptions {
    epoch: Epoch,
    assignment: Assignment,
    connections_max: Option<u32>,
    requests_per_second_max: Option<u32>,
}

impl RoleOptions {
    fn of(metadata: &Metadata, role: &str) -> Self {
        let effective = metadata.service_levels.of_role(&metadata.roles, role);
        Self {
            epoch: metadata.epoch,
            assignment: Assignment {
                level: effective.id(),
                timeout: effective.timeout(),
            },
            connections_max: effective.get(ServiceLevelOption::MaxConnections),
            requests_per_second_max: effective.get(ServiceLevelOption::MaxRequestsPerSecond),
        }
    }

    #[cold]
    fn refusal(
        &self,
        metadata: &Metadata,
        login: &Login,
        option: ServiceLevelOption,
        limit: u32,
    ) -> LimitReached {
        let levels = &metadata.service_levels;
        let source = levels
            .of_role(&metadata.roles, &login.role)
            .source_of(option);
        let name = source.map_or("", |level| &level.name);
        let is_attached = |role: &str| levels.attached.get(role).is_some_and(|level| level == name);
        let roles = metadata.roles.roles_of(&login.role);
        let origin = match roles.iter().find(|role| is_attached(&role.name)) {
            Some(role) if !is_attached(&login.role) => {
                format!("{name} (inherited from {})", role.name)
            }
            _ => name.to_owned(),
        };
        LimitReached {
            level: self.assignment.level,
            role: Arc::clone(&login.role),
            option,
            limit,
            origin,
        }
    }
}

impl RoleLimits {
    fn state(&mut self, metadata: &Metadata, login: &Login) -> &mut RoleState {
        let key = (Arc::clone(&login.role), login.created);
        if !self.0.contains_key(&key) {
            self.0
                .retain(|(role, _), _| metadata.roles.contains_key(&**role));
        }
        let state = self.0.entry(key).or_insert_with(|| RoleState {
            options: RoleOptions::of(metadata, &login.role),
            connections: Arc::default(),
            paid_until: 0,
        });
        if state.options.epoch < metadata.epoch {
            state.options = RoleOptions::of(metadata, &login.role);
        }
        state
    }

    /// Admits a connection that has logged in. Those of roles without a limit are counted too, because the role may get
    /// one later. A superuser is always admitted, so that a wrong limit can be corrected.
    pub fn admit_connection(
        &mut self,
        metadata: &Metadata,
        login: &Login,
    ) -> Result<RoleConnection, LimitReached> {
        let state = self.state(metadata, login);
        let open = Arc::strong_count(&state.connections) - 1;
        match state.options.connections_max {
            Some(limit) if open >= limit as usize && !metadata.roles.is_superuser(&login.role) => {
                let option = ServiceLevelOption::MaxConnections;
                Err(state.options.refusal(metadata, login, option, limit))
            }
            _ => Ok(RoleConnection {
                _count: Arc::clone(&state.connections),
            }),
        }
    }

    /// Admits a request. A role that has been idle may send the requests of one second at once.
    pub fn admit_request(
        &mut self,
        metadata: &Metadata,
        login: &Login,
        now: Monotonic,
    ) -> Result<Assignment, LimitReached> {
        let state = self.state(metadata, login);
        if let Some(limit) = state.options.requests_per_second_max {
            let now_nanos = now.0 * 1_000;
            let paid_until = state.paid_until.max(now_nanos) + NANOS_PER_SECOND / u64::from(limit);
            if paid_until > now_nanos + NANOS_PER_SECOND {
                let option = ServiceLevelOption::MaxRequestsPerSecond;
                return Err(state.options.refusal(metadata, login, option, limit));
            }
            state.paid_until = paid_until;
        }
        Ok(state.options.assignment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_cluster::ServiceLevel;

    /// Returns the state of a role whose level has one option. The cached options are those of the current epoch.
    fn limited(option: ServiceLevelOption, limit: u32) -> (RoleLimits, Metadata, Login) {
        let metadata = Metadata::empty("c");
        let login = Login {
            role: "ann".into(),
            created: metadata.epoch,
            credential: None,
        };
        let level = ServiceLevel {
            id: ServiceLevelId(1),
            name: "web".to_owned(),
            options: [(option, limit)].into(),
        };
        let mut limits = RoleLimits::default();
        let options = &mut limits.state(&metadata, &login).options;
        options.connections_max = level.get(ServiceLevelOption::MaxConnections);
        options.requests_per_second_max = level.get(ServiceLevelOption::MaxRequestsPerSecond);
        (limits, metadata, login)
    }

    #[test]
    fn request_limit_allows_a_burst_of_one_second_and_then_its_rate() {
        let (mut limits, metadata, login) = limited(ServiceLevelOption::MaxRequestsPerSecond, 100);
        let admitted = [0, 0, 250, 60_000].map(|millis| {
            let now = Monotonic(millis * 1_000);
            (0..500)
                .filter(|_| limits.admit_request(&metadata, &login, now).is_ok())
                .count()
        });
        assert_eq!(admitted, [100, 0, 25, 100]);
    }

    #[test]
    fn closed_connection_frees_its_place() {
        let (mut limits, metadata, login) = limited(ServiceLevelOption::MaxConnections, 1);
        let first = limits.admit_connection(&metadata, &login).unwrap();
        let refusal = limits.admit_connection(&metadata, &login).unwrap_err();
        assert!(refusal.to_string().contains("max_connections = 1"));
        drop(first);
        limits.admit_connection(&metadata, &login).unwrap();
    }
}
