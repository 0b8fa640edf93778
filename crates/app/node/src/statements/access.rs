//! Authentication, authorization and role changes.
//!
//! Every protocol uses the same authorizer, [`Prepared::authorize`]. It needs only the local metadata, so it works when
//! other nodes are down. A revocation applies from the next request.

use crate::World;
use crate::context::NodeContext;
use crate::context::world::random_bytes;
use crate::coordinator::recorder::Recorder;
use crate::membership::metadata_log::{CommitError, MetadataService};
use crate::services::prepared::CachedStatement;
use crate::statements::audit::{AuditedStatement, RequestAudit};
use crate::statements::logins::{Logins, wrong_credentials};
use crate::statements::passwords::{Attempt, Passwords};
use quorate_cluster::{Change, Metadata, PasswordPolicy, SaltedHash, Setting, Transformation};
use quorate_diagnostics::audit::AuditLog;
use quorate_query::{Plan, Prepared, RolePlan};
use quorate_request::{Login, Options, Outcome, Response};
use quorate_types::{ConsistencyLevel, RequestError, WriteType};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

/// The pause between attempts to create the initial superuser.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Returns the error for a schema or role change that was not committed. One that may still be committed is a timeout,
/// whose message is fixed, so the cause becomes its explanation.
pub(crate) fn change_failure(error: CommitError, recorder: &Recorder) -> RequestError {
    let (received, block_for) = match error {
        CommitError::NoMajority {
            answered,
            needed,
            is_proposed: true,
            ..
        } => (answered, needed),
        CommitError::Overtaken
        | CommitError::Disk(_)
        | CommitError::Entry(_)
        | CommitError::Disagreement(_)
        | CommitError::Silent { .. } => (0, 1),
        CommitError::Refused(_)
        | CommitError::NoMajority { .. }
        | CommitError::Unconfirmed(_)
        | CommitError::Drain(_)
        | CommitError::Forked(_) => return error.into(),
    };
    recorder.explain(&format!("Cause: {error}."));
    RequestError::WriteTimeout {
        level: ConsistencyLevel::Quorum,
        received,
        block_for,
        write_type: WriteType::Simple,
    }
}

/// Authenticates clients, authorizes statements and changes roles.
pub(crate) struct AccessControl<W: World> {
    context: Arc<NodeContext<W>>,
    metadata_service: Arc<MetadataService<W>>,
    passwords: Passwords,
    pub(crate) logins: Logins<W>,
}

impl<W: World> AccessControl<W> {
    pub(crate) fn new(
        context: &Arc<NodeContext<W>>,
        metadata_service: &Arc<MetadataService<W>>,
        passwords: Passwords,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            metadata_service: metadata_service.clone(),
            passwords,
            logins: Logins::new(context),
        })
    }

    /// Checks that the request's role may execute a statement, and reserves the statement's audit record.
    #[inline]
    pub(crate) fn authorize(
        &self,
        metadata: &Metadata,
        options: &Options,
        cached: &CachedStatement,
        audit: &mut RequestAudit,
    ) -> Result<(), RequestError> {
        let Some(log) = self.context.world.audit_log() else {
            return self.authorize_login(metadata, options, &cached.prepared);
        };
        let statement = AuditedStatement {
            options,
            prepared: &cached.prepared,
            text: &cached.text,
            keyspace: cached.keyspace.as_deref(),
        };
        self.authorize_audited(metadata, log, statement)?;
        audit.begin(metadata, log, statement)
    }

    /// Checks that the request has a valid login. Permissions are checked at each execution, because applications
    /// prepare all of their statements at startup, including those that their role never runs.
    pub(crate) fn authorize_prepare(
        &self,
        metadata: &Metadata,
        options: &Options,
        text: &str,
        prepared: &Prepared,
    ) -> Result<(), RequestError> {
        if let Some(login) = &options.login
            && let Some(role) = metadata.roles.role_of(login)
            && role.can_login
            && self
                .logins
                .check_rules(metadata, role, login, options.client)
                .is_ok()
        {
            return Ok(());
        }
        let Some(log) = self.context.world.audit_log() else {
            return self.authorize_login(metadata, options, prepared);
        };
        let statement = AuditedStatement {
            options,
            prepared,
            text,
            keyspace: options.keyspace.as_deref(),
        };
        self.authorize_audited(metadata, log, statement)
    }

    /// Like [`Self::authorize_login`], and records a denial.
    #[inline(never)]
    fn authorize_audited(
        &self,
        metadata: &Metadata,
        log: &AuditLog,
        statement: AuditedStatement<'_>,
    ) -> Result<(), RequestError> {
        self.authorize_login(metadata, statement.options, statement.prepared)
            .inspect_err(|error| log.note(statement.record(), Some(error)))
    }

    /// Checks that the logged-in role may execute the plan. Without authentication, everything is allowed. A
    /// dropped role is rejected on existing connections too, even if a new role has its name.
    pub(crate) fn authorize_login(
        &self,
        metadata: &Metadata,
        options: &Options,
        prepared: &Prepared,
    ) -> Result<(), RequestError> {
        match &options.login {
            Some(login) if let Some(role) = metadata.roles.role_of(login) => {
                self.logins
                    .check_rules(metadata, role, login, options.client)?;
                prepared.authorize(metadata, &login.role)
            }
            None if !self.context.config.authentication => Ok(()),
            Some(login) => Err(RequestError::Unauthorized(format!(
                "The role {} that you logged in as has been dropped",
                login.role
            ))),
            None => {
                let message = "You have not logged in".to_owned();
                Err(RequestError::Unauthorized(message))
            }
        }
    }

    /// Authenticates a role by its password or a token. The error does not reveal whether the name or the password is
    /// wrong.
    ///
    /// # Errors
    /// If the credentials are wrong, or if too many logins are in progress.
    pub(crate) async fn log_in(
        &self,
        name: String,
        password: String,
        from: IpAddr,
        is_repeated: bool,
    ) -> Result<Login, RequestError> {
        if let Some(verifier) = &self.context.config.token_verifier
            && quorate_jwt::is_token(&password)
        {
            return self
                .logins
                .log_in_with_token(verifier, &name, &password, from);
        }
        let metadata = self.context.current_metadata();
        let role = metadata.roles.get(&name);
        let hash = role.and_then(|role| role.salted_hash.as_ref());
        let old_hash = role.and_then(|role| role.login_rules.old_hash.as_ref());
        let attempt = Attempt {
            name: &name,
            from,
            is_repeated,
        };
        // An unknown name is not recorded, because it may be a password that was typed into the wrong field.
        let audited_name = role.map(|role| role.name.as_str());
        let log = self.context.world.audit_log();
        let minute = || self.context.clock.unix_millis() / 60_000;
        let pending = log.map(|log| log.watch_login(audited_name, from, minute()));
        let is_right = self
            .passwords
            .is_of_either(attempt, &password, hash, old_hash)
            .await?;
        let login = if is_right {
            // Use the metadata that the hash came from. The next request sees any later change.
            self.logins.admit(&metadata, &name, None, from)
        } else {
            Err(wrong_credentials(&name))
        };
        if let Some(pending) = pending {
            pending.finish(login.as_ref().err(), minute());
        }
        login
    }

    /// Executes `CREATE`, `ALTER`, `DROP`, `GRANT` or `REVOKE` for roles. Warnings are based on the metadata
    /// before the change, so they may miss a concurrent grant.
    pub(crate) async fn change_roles(
        &self,
        options: &Options,
        recorder: &Recorder,
        plan: &RolePlan,
    ) -> Result<Response, RequestError> {
        if let Some(login) = &options.login {
            plan.authorize_own_password(&self.context.current_metadata(), login)?;
        }
        let policy = PasswordPolicy {
            length_min: self.context.live.get(Setting::PasswordLengthMin) as usize,
            classes_min: self.context.live.get(Setting::PasswordClassesMin) as usize,
        };
        let is_superuser = options
            .login
            .as_ref()
            .is_none_or(|login| self.context.peek().roles.is_superuser(&login.role));
        plan.check_password(policy, is_superuser)?;
        let generated = plan
            .generates_password()
            .then(|| policy.generate(|| self.context.world.random()));
        let hash = match plan.password().or(generated.as_deref()) {
            Some(password) => Some(self.hash(options, password.to_owned()).await?),
            None => None,
        };
        let before = self.context.current_metadata();
        let transformation = plan.transformation_at(before.level, hash);
        let (change, _) = self
            .metadata_service
            .commit(authored(options, transformation))
            .await
            .map_err(|error| change_failure(error, recorder))?;
        let outcome = match &generated {
            None => Outcome::Void,
            // IF [NOT] EXISTS may have left the role as it was.
            Some(_) if change == Change::None => Outcome::Rows(plan.generated(None)),
            Some(password) => Outcome::Rows(plan.generated(Some(password))),
        };
        Ok(Response {
            warnings: plan.warning(&before).into_iter().collect(),
            ..Response::from(outcome)
        })
    }

    async fn hash(&self, options: &Options, password: String) -> Result<SaltedHash, RequestError> {
        let salt = random_bytes(&self.context.world);
        let attempt = Attempt {
            name: options.login.as_ref().map_or("", |login| &login.role),
            from: options.client.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
            is_repeated: false,
        };
        self.passwords.hash(attempt, password, salt).await
    }

    /// Creates the configured superuser if the cluster has no roles.
    pub(crate) async fn create_initial_superuser(self: Arc<Self>) {
        let Some(initial) = self.context.config.initial_superuser.clone() else {
            return;
        };
        let mut last_logged = None;
        while self.context.current_metadata().roles.is_empty() {
            let made = self.commit_superuser(&initial.name, &initial.password);
            match made.await {
                Ok(()) => {
                    tracing::info!(name = initial.name, "created the initial superuser");
                    return;
                }
                Err(error) => {
                    let what = format!("cannot create the initial superuser yet: {error}");
                    self.context.status.log_wait(&mut last_logged, what);
                }
            }
            self.context.world.sleep(RETRY_PAUSE).await;
        }
    }

    async fn commit_superuser(&self, name: &str, password: &str) -> Result<(), RequestError> {
        let first = Transformation::CreateFirstSuperuser {
            name: name.to_owned(),
            salted_hash: self.hash(&Options::default(), password.to_owned()).await?,
        };
        let committed: Result<_, CommitError> = self.metadata_service.commit(first).await;
        committed?;
        Ok(())
    }
}

/// Attributes a transformation to the request's role, which gets all permissions on the objects that it
/// creates.
pub(crate) fn authored(options: &Options, asked: Transformation) -> Transformation {
    match &options.login {
        None => asked,
        Some(login) => Transformation::Authored {
            author: login.role.to_string(),
            asked: Box::new(asked),
        },
    }
}

/// Returns whether a statement's text contains a secret and must not be shown.
pub(crate) fn has_secret(plan: &Plan) -> bool {
    matches!(plan, Plan::Roles(plan) if plan.has_secret())
}

/// Returns a statement's text as shown in traces and system tables.
pub(crate) fn shown_text<'a>(plan: &Plan, text: &'a str) -> &'a str {
    if has_secret(plan) {
        "(statement hidden because it contains a password)"
    } else {
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn no_majority(is_proposed: bool) -> CommitError {
        CommitError::NoMajority {
            answered: 1,
            needed: 2,
            missing: String::new(),
            awaited: "10.0.0.2:7000".to_owned(),
            is_proposed,
        }
    }

    #[test]
    fn change_behind_slow_replicas_names_them_and_not_a_lost_majority() {
        let message = no_majority(false).to_string();
        assert!(message.contains("waited for 10.0.0.2:7000"), "{message}");
        assert!(!message.contains("no majority"), "{message}");
    }

    #[test]
    fn change_that_may_still_be_committed_times_out_with_its_cause() {
        let disk = CommitError::Disk(crate::LogWriteError::ShuttingDown);
        for cause in [CommitError::Overtaken, no_majority(true), disk] {
            let recorder = Recorder::enabled();
            let error = change_failure(cause.clone(), &recorder);
            assert_eq!(error.name(), "WriteTimeout");
            assert!(error.is_indeterminate());
            let explanation = recorder.take().explanation.unwrap().text;
            assert!(explanation.contains(&cause.to_string()), "{explanation}");
        }
        for cause in [no_majority(false), CommitError::Forked(String::new())] {
            let error = change_failure(cause, &Recorder::enabled());
            assert!(matches!(error, RequestError::Overloaded(_)), "{error:?}");
        }
    }
}
