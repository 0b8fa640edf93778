//! Grammar rules for roles, users, identities and permissions.

use super::service_level::ServiceLevelRules;
use super::{Parsed, Parser};
use crate::ast::{
    AddIdentity, AlterRole, AlterUser, CidrGroup, CidrGroupVerb, CreateRole, CreateUser,
    DropIdentity, DropRole, Grant, GrantRole, ListPermissions, ListRoles, MetadataQuery,
    Permissions, Resource, RoleOption, RoleStatement, UserPassword,
};
use crate::lexer::TokenKind;
use quorate_types::Permission;

/// Roles, users, identities.
impl Parser<'_> {
    pub(super) fn create_role(&mut self) -> Parsed<RoleStatement> {
        self.expect("ROLE")?;
        let if_not_exists = self.if_not_exists()?;
        let name = self.role_name()?;
        let options = self.role_options()?;
        Ok(RoleStatement::CreateRole(CreateRole {
            name,
            if_not_exists,
            options,
        }))
    }

    pub(super) fn alter_role(&mut self) -> Parsed<RoleStatement> {
        self.expect("ROLE")?;
        let if_exists = self.if_exists()?;
        let name = self.role_name()?;
        let options = self.role_options()?;
        Ok(RoleStatement::AlterRole(AlterRole {
            name,
            if_exists,
            options,
        }))
    }

    pub(super) fn drop_role(&mut self) -> Parsed<RoleStatement> {
        self.expect("ROLE")?;
        let if_exists = self.if_exists()?;
        let name = self.role_name()?;
        Ok(RoleStatement::DropRole(DropRole { name, if_exists }))
    }

    fn role_options(&mut self) -> Parsed<Vec<RoleOption>> {
        if !self.accept("WITH") {
            return Ok(Vec::new());
        }
        let start = self.position;
        let options = self.conjunction(Self::role_option)?;
        let passwords = options.iter().filter(|option| {
            matches!(
                option,
                RoleOption::Password(_)
                    | RoleOption::HashedPassword(_)
                    | RoleOption::GeneratedPassword
            )
        });
        if passwords.count() > 1 {
            let message = "Options for passwords are mutually exclusive";
            return Err(Self::reject_at(start, message));
        }
        let has_all_datacenters = options.contains(&RoleOption::AccessToAllDatacenters);
        let has_all_cidrs = options.contains(&RoleOption::AccessFromAllCidrs);
        let contradicts_all = options.iter().any(|option| match option {
            RoleOption::AccessToDatacenters(_) => has_all_datacenters,
            RoleOption::AccessFromCidrs(_) => has_all_cidrs,
            _ => false,
        });
        if contradicts_all {
            let message = "ACCESS with ALL cannot be combined with a list of the same kind";
            return Err(Self::reject_at(start, message));
        }
        Ok(options)
    }

    fn role_option(&mut self) -> Parsed<RoleOption> {
        if self.accept_all(&["PASSWORD", "="]) {
            self.string().map(RoleOption::Password)
        } else if self.accept_all(&["HASHED", "PASSWORD", "="]) {
            self.string().map(RoleOption::HashedPassword)
        } else if self.accept_all(&["GENERATED", "PASSWORD"]) {
            Ok(RoleOption::GeneratedPassword)
        } else if self.accept_all(&["RETAIN", "CURRENT", "PASSWORD"]) {
            Ok(RoleOption::RetainCurrentPassword)
        } else if self.accept_all(&["DISCARD", "OLD", "PASSWORD"]) {
            Ok(RoleOption::DiscardOldPassword)
        } else if self.accept_all(&["OPTIONS", "="]) {
            self.literal_map().map(RoleOption::Options)
        } else if self.accept_all(&["SUPERUSER", "="]) {
            self.boolean().map(RoleOption::Superuser)
        } else if self.accept_all(&["LOGIN", "="]) {
            self.boolean().map(RoleOption::Login)
        } else if self.accept_all(&["ACCESS", "TO", "ALL", "DATACENTERS"]) {
            Ok(RoleOption::AccessToAllDatacenters)
        } else if self.accept_all(&["ACCESS", "TO", "DATACENTERS"]) {
            self.string_set().map(RoleOption::AccessToDatacenters)
        } else if self.accept_all(&["ACCESS", "FROM", "ALL", "CIDRS"]) {
            Ok(RoleOption::AccessFromAllCidrs)
        } else if self.accept_all(&["ACCESS", "FROM", "CIDRS"]) {
            self.string_set().map(RoleOption::AccessFromCidrs)
        } else {
            self.no_viable()
        }
    }

    fn boolean(&mut self) -> Parsed<bool> {
        if self.kind(0) != Some(TokenKind::Boolean) {
            self.note_words(0, "TRUE FALSE");
            return Err(self.mismatch("BOOLEAN"));
        }
        let value = self.word(0).eq_ignore_ascii_case("true");
        self.position += 1;
        Ok(value)
    }

    /// `{'a', 'b'}`, not empty.
    fn string_set(&mut self) -> Parsed<Vec<String>> {
        self.expect("{")?;
        let strings = self.list(Self::string)?;
        self.expect("}")?;
        Ok(strings)
    }

    pub(super) fn create_user(&mut self) -> Parsed<RoleStatement> {
        self.expect("USER")?;
        let if_not_exists = self.if_not_exists()?;
        let name = self.user_name()?;
        let (password, superuser) = (self.user_password()?, self.accept_superuser());
        Ok(RoleStatement::CreateUser(CreateUser {
            name,
            if_not_exists,
            password,
            superuser,
        }))
    }

    pub(super) fn alter_user(&mut self) -> Parsed<RoleStatement> {
        self.expect("USER")?;
        let if_exists = self.if_exists()?;
        let name = self.user_name()?;
        let (password, superuser) = (self.user_password()?, self.accept_superuser());
        Ok(RoleStatement::AlterUser(AlterUser {
            name,
            if_exists,
            password,
            superuser,
        }))
    }

    pub(super) fn drop_user(&mut self) -> Parsed<RoleStatement> {
        self.expect("USER")?;
        let if_exists = self.if_exists()?;
        let name = self.user_name()?;
        Ok(RoleStatement::DropUser(DropRole { name, if_exists }))
    }

    fn user_password(&mut self) -> Parsed<Option<UserPassword>> {
        if !self.accept("WITH") {
            return Ok(None);
        }
        if self.accept("PASSWORD") {
            self.string()
                .map(|password| Some(UserPassword::Plain(password)))
        } else if self.accept_all(&["HASHED", "PASSWORD"]) {
            self.string().map(|hash| Some(UserPassword::Hashed(hash)))
        } else if self.accept_all(&["GENERATED", "PASSWORD"]) {
            Ok(Some(UserPassword::Generated))
        } else {
            self.no_viable()
        }
    }

    fn accept_superuser(&mut self) -> Option<bool> {
        if self.accept("SUPERUSER") {
            Some(true)
        } else if self.accept("NOSUPERUSER") {
            Some(false)
        } else {
            None
        }
    }

    /// `ADD IDENTITY …`, or the rest of `DROP IDENTITY …`.
    pub(super) fn identity(&mut self) -> Parsed<RoleStatement> {
        if self.accept("IDENTITY") {
            let if_exists = self.if_exists()?;
            let identity = self.user_name()?;
            return Ok(RoleStatement::DropIdentity(DropIdentity {
                identity,
                if_exists,
            }));
        }
        self.expect_all(&["ADD", "IDENTITY"])?;
        let if_not_exists = self.if_not_exists()?;
        let identity = self.user_name()?;
        self.expect_all(&["TO", "ROLE"])?;
        let role = self.user_name()?;
        Ok(RoleStatement::AddIdentity(AddIdentity {
            identity,
            role,
            if_not_exists,
        }))
    }

    pub(super) fn cidr_group(&mut self, verb: CidrGroupVerb) -> Parsed<RoleStatement> {
        self.expect_all(&["CIDR", "GROUP"])?;
        let is_conditional = if verb == CidrGroupVerb::Create {
            self.if_not_exists()?
        } else {
            self.if_exists()?
        };
        let name = self.role_name()?;
        let ranges = if verb == CidrGroupVerb::Drop {
            Vec::new()
        } else {
            self.expect_all(&["WITH", "CIDRS"])?;
            self.string_set()?
        };
        Ok(RoleStatement::CidrGroup(CidrGroup {
            verb,
            name,
            is_conditional,
            ranges,
        }))
    }
}

/// Permissions.
impl Parser<'_> {
    pub(super) fn grant(&mut self) -> Parsed<RoleStatement> {
        self.expect("GRANT")?;
        if self.at_permission("TO") {
            return self
                .permission_change("TO")
                .map(|grant| RoleStatement::Grant(Box::new(grant)));
        }
        self.role_change("TO").map(RoleStatement::GrantRole)
    }

    pub(super) fn revoke(&mut self) -> Parsed<RoleStatement> {
        self.expect("REVOKE")?;
        if self.at_permission("FROM") {
            return self
                .permission_change("FROM")
                .map(|grant| RoleStatement::Revoke(Box::new(grant)));
        }
        self.role_change("FROM").map(RoleStatement::RevokeRole)
    }

    /// Whether a permission comes next, rather than a role of the same name followed by `word`.
    fn at_permission(&self, word: &str) -> bool {
        let permission = Permission::ALL
            .into_iter()
            .any(|known| self.at(known.name()));
        (permission || self.at("ALL")) && !self.at_ahead(1, word)
    }

    fn permission_change(&mut self, word: &str) -> Parsed<Grant> {
        let permissions = self.permissions()?;
        self.expect("ON")?;
        let resource = self.resource()?;
        self.expect(word)?;
        Ok(Grant {
            permissions,
            resource,
            role: self.role_name()?,
        })
    }

    fn role_change(&mut self, word: &str) -> Parsed<GrantRole> {
        let role = self.role_name()?;
        self.expect(word)?;
        Ok(GrantRole {
            role,
            grantee: self.role_name()?,
        })
    }

    fn permissions(&mut self) -> Parsed<Permissions> {
        if self.accept("ALL") {
            self.accept("PERMISSIONS");
            return Ok(Permissions::All);
        }
        self.list(Self::permission).map(Permissions::Listed)
    }

    fn permission(&mut self) -> Parsed<Permission> {
        let found = Permission::ALL
            .into_iter()
            .find(|known| self.accept(known.name()));
        let Some(permission) = found else {
            return self.no_viable();
        };
        self.accept("PERMISSION");
        Ok(permission)
    }

    fn resource(&mut self) -> Parsed<Resource> {
        if self.at("ALL") && !self.at_ahead(1, ".") {
            self.expect("ALL")?;
            return self.wildcard_resource();
        }
        if self.accept_keyspace() {
            return self.keyspace_name().map(Resource::Keyspace);
        }
        if self.at("ROLE") && (self.at_name(1) || self.kind(1) == Some(TokenKind::String)) {
            self.expect("ROLE")?;
            return self.role_name().map(Resource::Role);
        }
        if self.at("FUNCTION") && self.at_name(1) {
            self.expect("FUNCTION")?;
            let name = self.function_name()?;
            return Ok(Resource::Function {
                name,
                arguments: self.argument_types()?,
            });
        }
        if self.kind(1) == Some(TokenKind::String) && self.accept("MBEAN") {
            return self.string().map(Resource::Mbean);
        }
        if self.kind(1) == Some(TokenKind::String) && self.accept("MBEANS") {
            return self.string().map(Resource::Mbeans);
        }
        self.accept_table();
        self.table_name().map(Resource::Table)
    }

    fn wildcard_resource(&mut self) -> Parsed<Resource> {
        if self.accept("KEYSPACES") {
            return Ok(Resource::AllKeyspaces);
        }
        if self.accept("TABLES") || self.accept("COLUMNFAMILIES") {
            self.expect("IN")?;
            return self.keyword_and_keyspace_name().map(Resource::AllTables);
        }
        if self.accept("ROLES") {
            return Ok(Resource::AllRoles);
        }
        if self.accept("MBEANS") {
            return Ok(Resource::AllMbeans);
        }
        self.expect("FUNCTIONS")?;
        if self.accept("IN") {
            return self
                .keyword_and_keyspace_name()
                .map(Resource::AllFunctionsIn);
        }
        Ok(Resource::AllFunctions)
    }

    fn keyword_and_keyspace_name(&mut self) -> Parsed<String> {
        if !self.accept_keyspace() {
            return Err(self.mismatch("KEYSPACE"));
        }
        self.keyspace_name()
    }

    pub(super) fn list_statement(&mut self) -> Parsed<MetadataQuery> {
        self.expect("LIST")?;
        if self.accept("USERS") {
            return Ok(MetadataQuery::ListUsers);
        }
        if self.accept("ROLES") {
            let role = if self.accept("OF") {
                Some(self.role_name()?)
            } else {
                None
            };
            let recursive = !self.accept("NORECURSIVE");
            return Ok(MetadataQuery::ListRoles(ListRoles { role, recursive }));
        }
        if let Some(query) = ServiceLevelRules(self).list()? {
            return Ok(query);
        }
        let permissions = self.permissions()?;
        let resource = if self.accept("ON") {
            Some(self.resource()?)
        } else {
            None
        };
        let role = if self.accept("OF") {
            Some(self.role_name()?)
        } else {
            None
        };
        let recursive = !self.accept("NORECURSIVE");
        let list = ListPermissions {
            permissions,
            resource,
            role,
            recursive,
        };
        Ok(MetadataQuery::ListPermissions(Box::new(list)))
    }
}
