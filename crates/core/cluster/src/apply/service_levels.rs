//! CREATE, ALTER, DROP, ATTACH and DETACH of service levels.

use super::invalid;
use crate::{
    Change, Level, Refused, Roles, SERVICE_LEVELS_MAX, ServiceLevel, ServiceLevelChange,
    ServiceLevelId, ServiceLevelOption, ServiceLevels,
};
use std::collections::BTreeMap;

/// The longest name. Names are labels of metrics.
const NAME_BYTES_MAX: usize = 128;

type WrittenOptions = BTreeMap<ServiceLevelOption, Option<u32>>;

impl ServiceLevels {
    pub(super) fn change_service_levels(
        &mut self,
        level: Level,
        roles: &Roles,
        change: &ServiceLevelChange,
    ) -> Result<Change, Refused> {
        level.require_level(Level::SERVICE_LEVELS, "A service level")?;
        let has_changed = match change {
            ServiceLevelChange::Create {
                name,
                options,
                if_not_exists,
            } => self.create(name, options, *if_not_exists)?,
            ServiceLevelChange::Alter { name, options } => {
                let altered = self.levels.get_mut(name).ok_or_else(|| missing(name))?;
                altered.set_options(options)?
            }
            ServiceLevelChange::Drop { name, if_exists } => {
                let is_dropped = self.levels.remove(name).is_some();
                if !is_dropped && !if_exists {
                    return Err(missing(name));
                }
                self.attached.retain(|_, attached| attached != name);
                is_dropped
            }
            ServiceLevelChange::Attach { name, role } => {
                check_role(role, roles)?;
                if !self.levels.contains_key(name) {
                    return Err(missing(name));
                }
                self.attached.insert(role.clone(), name.clone()).as_ref() != Some(name)
            }
            ServiceLevelChange::Detach { role } => {
                check_role(role, roles)?;
                self.attached.remove(role).is_some()
            }
        };
        Ok(if has_changed {
            Change::Roles
        } else {
            Change::None
        })
    }

    /// Returns whether the level is new.
    fn create(
        &mut self,
        name: &str,
        options: &WrittenOptions,
        if_not_exists: bool,
    ) -> Result<bool, Refused> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return invalid(format!(
                "The name of a service level must have 1 to {NAME_BYTES_MAX} bytes"
            ));
        }
        if name == ServiceLevel::DEFAULT_NAME {
            return invalid(format!(
                "The name {name} is reserved for the roles without a service level"
            ));
        }
        if self.levels.contains_key(name) {
            if if_not_exists {
                return Ok(false);
            }
            return invalid(format!("Service level {name} already exists"));
        }
        let Some(id) = self.unused_id() else {
            return invalid(format!(
                "A cluster can have at most {SERVICE_LEVELS_MAX} service levels"
            ));
        };
        let mut created = ServiceLevel {
            id,
            name: name.to_owned(),
            options: BTreeMap::new(),
        };
        created.set_options(options)?;
        self.levels.insert(name.to_owned(), created);
        Ok(true)
    }

    fn unused_id(&self) -> Option<ServiceLevelId> {
        (1..=SERVICE_LEVELS_MAX)
            .map(ServiceLevelId)
            .find(|id| self.by_id(*id).is_none())
    }

    /// Detaches the levels of dropped roles, so that a new role of the same name does not get them.
    pub(super) fn follow_roles(&mut self, roles: &Roles) {
        self.attached.retain(|role, _| roles.contains_key(role));
    }

    /// Adds the missing levels of a restore, as far as there is room, and attaches them to the roles that it creates.
    /// `existing` are the roles before the restore, which keep their present levels.
    pub(crate) fn add_missing(&mut self, saved: &Self, existing: &Roles) {
        for (name, level) in &saved.levels {
            if !self.levels.contains_key(name)
                && let Some(id) = self.unused_id()
            {
                let restored = ServiceLevel {
                    id,
                    ..level.clone()
                };
                self.levels.insert(name.clone(), restored);
            }
        }
        for (role, name) in &saved.attached {
            if !existing.contains_key(role) && self.levels.contains_key(name) {
                self.attached.insert(role.clone(), name.clone());
            }
        }
    }
}

impl ServiceLevel {
    /// Returns whether an option has changed.
    fn set_options(&mut self, options: &WrittenOptions) -> Result<bool, Refused> {
        let mut has_changed = false;
        for (option, value) in options {
            let previous = match value {
                None => self.options.remove(option),
                Some(value) if option.range().contains(value) => {
                    self.options.insert(*option, *value)
                }
                Some(value) => return invalid(format!("Invalid {} {value}", option.name())),
            };
            has_changed |= previous != *value;
        }
        Ok(has_changed)
    }
}

fn missing(name: &str) -> Refused {
    Refused::Invalid(format!("Service level {name} doesn't exist"))
}

fn check_role(role: &str, roles: &Roles) -> Result<(), Refused> {
    if roles.contains_key(role) {
        return Ok(());
    }
    invalid(format!("Role {role} doesn't exist"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster_of, node};
    use crate::{Metadata, Node, RoleChange, Selection, Transformation};
    use ServiceLevelOption::{Shares, Timeout, WorkloadType};
    use std::collections::BTreeSet;

    fn apply(metadata: &mut Metadata, change: RoleChange) -> Result<Change, Refused> {
        let entry = Transformation::Role(change);
        assert_eq!(Transformation::decode(&entry.encode()).unwrap(), entry);
        let (next, change) = metadata.apply(&entry)?;
        assert_eq!(Metadata::decode(&next.encode()).unwrap(), next);
        *metadata = next;
        Ok(change)
    }

    fn create_role(name: &str) -> RoleChange {
        RoleChange::Create {
            name: name.to_owned(),
            can_login: true,
            is_superuser: false,
            salted_hash: None,
            if_not_exists: false,
        }
    }

    fn create(name: &str, options: &[(ServiceLevelOption, u32)]) -> RoleChange {
        RoleChange::ServiceLevel(ServiceLevelChange::Create {
            name: name.to_owned(),
            options: options.iter().map(|set| (set.0, Some(set.1))).collect(),
            if_not_exists: false,
        })
    }

    fn attach(name: &str, role: &str) -> RoleChange {
        RoleChange::ServiceLevel(ServiceLevelChange::Attach {
            name: name.to_owned(),
            role: role.to_owned(),
        })
    }

    fn drop_level(name: &str) -> RoleChange {
        RoleChange::ServiceLevel(ServiceLevelChange::Drop {
            name: name.to_owned(),
            if_exists: false,
        })
    }

    /// Returns a cluster in which `ann` has the level `web`, and `bob` the level `jobs`.
    fn two_teams() -> Metadata {
        let founder = Node {
            build: Level::NEWEST.build("0.6.0"),
            ..node(1, "dc1", "r1")
        };
        let mut metadata = cluster_of("c", vec![founder]);
        for change in [
            create_role("ann"),
            create_role("bob"),
            create("web", &[(WorkloadType, 2), (Timeout, 50)]),
            create("jobs", &[(WorkloadType, 1), (Timeout, 900), (Shares, 10)]),
            attach("web", "ann"),
            attach("jobs", "bob"),
        ] {
            assert_eq!(apply(&mut metadata, change), Ok(Change::Roles));
        }
        metadata
    }

    #[test]
    fn member_of_a_role_gets_the_smallest_value_of_each_option() {
        let mut metadata = two_teams();
        let grant = RoleChange::GrantRole {
            role: "bob".to_owned(),
            grantee: "ann".to_owned(),
        };
        apply(&mut metadata, grant).unwrap();
        let effective = metadata.service_levels.of_role(&metadata.roles, "ann");
        let values = [WorkloadType, Timeout, Shares].map(|option| effective.get(option));
        assert_eq!(values, [Some(1), Some(50), Some(10)]);
        assert_eq!(effective.id(), metadata.service_levels.levels["jobs"].id);
    }

    #[test]
    fn dropping_a_role_or_a_level_detaches_it() {
        let mut metadata = two_teams();
        let drop_ann = RoleChange::Drop {
            name: "ann".to_owned(),
            if_exists: false,
        };
        for change in [drop_ann, create_role("ann"), drop_level("jobs")] {
            apply(&mut metadata, change).unwrap();
        }
        assert!(metadata.service_levels.attached.is_empty());
        let effective = metadata.service_levels.of_role(&metadata.roles, "bob");
        assert_eq!(effective.id(), ServiceLevelId::DEFAULT);
    }

    #[test]
    fn null_removes_an_option_and_a_repetition_changes_nothing() {
        let mut metadata = two_teams();
        let alter = RoleChange::ServiceLevel(ServiceLevelChange::Alter {
            name: "jobs".to_owned(),
            options: [(Shares, None)].into(),
        });
        assert_eq!(apply(&mut metadata, alter.clone()), Ok(Change::Roles));
        assert_eq!(apply(&mut metadata, alter), Ok(Change::None));
        let jobs = &metadata.service_levels.levels["jobs"];
        assert_eq!((jobs.shares(), jobs.get(Timeout)), (1_000, Some(900)));
    }

    #[test]
    fn invalid_changes_are_refused_with_their_cause() {
        let mut metadata = two_teams();
        for number in 2..SERVICE_LEVELS_MAX {
            let refused = apply(&mut metadata, create("zero", &[(Shares, 0)]));
            assert_eq!(refused, invalid("Invalid shares 0"));
            apply(&mut metadata, create(&format!("level{number}"), &[])).unwrap();
        }
        for (change, cause) in [
            (create("web", &[]), "already exists"),
            (create("default", &[]), "is reserved"),
            (create("", &[]), "1 to 128 bytes"),
            (create("more", &[]), "at most 32"),
            (attach("web", "eve"), "Role eve doesn't exist"),
            (attach("other", "ann"), "level other doesn't exist"),
            (drop_level("other"), "level other doesn't exist"),
        ] {
            let error = apply(&mut metadata, change).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
        let mut old = cluster_of("c", vec![node(1, "dc1", "r1")]);
        let error = apply(&mut old, create("web", &[])).unwrap_err();
        assert!(error.to_string().contains("requires format level 6"));
    }

    #[test]
    fn role_from_an_older_backup_keeps_its_level() {
        let mut newer = two_teams();
        let older = newer.catalog(&Selection::default(), |_| false);
        let drop_bob = RoleChange::Drop {
            name: "bob".to_owned(),
            if_exists: false,
        };
        for change in [drop_bob, drop_level("jobs")] {
            apply(&mut newer, change).unwrap();
        }
        let merged = newer.with_older(&older, &BTreeSet::new(), true).unwrap();
        assert_eq!(merged.service_levels, older.service_levels);
    }

    #[test]
    fn restore_attaches_levels_only_to_the_roles_that_it_creates() {
        let saved = two_teams();
        let mut existing = saved.roles.clone();
        existing.remove("bob");
        let mut restored = ServiceLevels::default();
        restored.add_missing(&saved.service_levels, &existing);
        assert_eq!(restored.levels["jobs"].shares(), 10);
        assert_ne!(restored.levels["jobs"].id, restored.levels["web"].id);
        assert_eq!(restored.attached.keys().collect::<Vec<_>>(), ["bob"]);
    }
}
