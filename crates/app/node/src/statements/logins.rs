//! Logins with certificates and tokens, and the restrictions that apply to every kind of login.
//!
//! A client that has not proved who it is gets the answer for a wrong password. The cause goes to the node's log.

use crate::World;
use crate::context::NodeContext;
use quorate_cluster::{Credential, LoginPlace, Metadata, Role};
use quorate_diagnostics::audit::{AuditRecord, Category};
use quorate_diagnostics::logs::abbreviate;
use quorate_jwt::{Claims, TokenError, Verifier};
use quorate_request::Login;
use quorate_types::RequestError;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A cause is logged once in this interval, because any client can provoke refusals.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The longest text from a certificate or token in a log.
const DETAIL_BYTES_MAX: usize = 256;
/// A later expiry could overflow a timer.
const TIME_LEFT_MAX: Duration = Duration::from_hours(365 * 24);

/// Returns the error for credentials that are not valid. It does not reveal which part of them is wrong.
pub(crate) fn wrong_credentials(name: &str) -> RequestError {
    // One text for both causes, so that it does not reveal whether the node accepts tokens.
    if name.is_empty() {
        let message = "Provided token is incorrect, or a password was given without a username";
        return RequestError::Authentication(message.to_owned());
    }
    RequestError::Authentication(format!(
        "Provided username {name} and/or password are incorrect"
    ))
}

/// Turns verified certificates and tokens into logins, and checks the rules of logins.
pub(crate) struct Logins<W: World> {
    context: Arc<NodeContext<W>>,
    /// The time at which each cause was last logged, in milliseconds. Causes are fixed texts, so the map stays small.
    logged_at: Mutex<BTreeMap<String, u64>>,
}

impl<W: World> Logins<W> {
    pub(crate) fn new(context: &Arc<NodeContext<W>>) -> Self {
        Self {
            context: context.clone(),
            logged_at: Mutex::default(),
        }
    }

    /// Checks that a login as `role` is still valid for `client`. A password login of an unrestricted role needs no work.
    #[inline]
    pub(crate) fn check_rules(
        &self,
        metadata: &Metadata,
        role: &Role,
        login: &Login,
        client: Option<IpAddr>,
    ) -> Result<(), RequestError> {
        if login.credential.is_none() && !role.login_rules.restricts_access() {
            return Ok(());
        }
        self.check_conditions(metadata, role, login, client)
    }

    #[inline(never)]
    fn check_conditions(
        &self,
        metadata: &Metadata,
        role: &Role,
        login: &Login,
        client: Option<IpAddr>,
    ) -> Result<(), RequestError> {
        let place = LoginPlace {
            client,
            datacenter: &self.context.identity().datacenter,
        };
        let now_ms = || self.context.clock.unix_millis();
        let credential = login.credential.as_deref();
        metadata
            .logins
            .check(&metadata.roles, role, credential, place, now_ms)
            .map_err(|refusal| RequestError::Unauthorized(refusal.to_string()))
    }

    /// Like [`Self::check_rules`], with the current metadata. A dropped role has no rules.
    pub(crate) fn check_current_rules(
        &self,
        login: &Login,
        from: IpAddr,
    ) -> Result<(), RequestError> {
        let metadata = self.context.current_metadata();
        match metadata.roles.role_of(login) {
            Some(role) => self.check_rules(&metadata, role, login, Some(from)),
            None => Ok(()),
        }
    }

    /// Returns the time until the token of a login expires.
    pub(crate) fn time_left(&self, login: &Login) -> Option<Duration> {
        let expires_ms = login.credential.as_ref()?.expires_ms?;
        let left_ms = expires_ms.saturating_sub(self.context.clock.unix_millis());
        Some(Duration::from_millis(left_ms).min(TIME_LEFT_MAX))
    }

    /// Returns the login of a client that has proved its right to the role `name`.
    pub(crate) fn admit(
        &self,
        metadata: &Metadata,
        name: &str,
        credential: Option<Credential>,
        from: IpAddr,
    ) -> Result<Login, RequestError> {
        let (Some(role), Some(mut login)) = (metadata.roles.get(name), metadata.roles.login(name))
        else {
            let message = format!("{name} is not permitted to log in");
            return Err(RequestError::Authentication(message));
        };
        login.credential = credential.map(Arc::new);
        if let Err(error) = self.check_rules(metadata, role, &login, Some(from)) {
            let cause = "the role is restricted to other datacenters or CIDR groups";
            self.log_refusal(cause, from, &format!("role {name}: {error}"));
            return Err(error);
        }
        Ok(login)
    }

    /// Authenticates a client by the names in its verified certificate. Returns `None` if they are no identities.
    pub(crate) fn log_in_with_certificate(
        &self,
        names: &[String],
        from: IpAddr,
    ) -> Result<Option<Login>, RequestError> {
        if !self.context.config.certificate_logins {
            return Ok(None);
        }
        let metadata = self.context.current_metadata();
        let roles = metadata.logins.roles_of_certificate(names);
        let Some((name, identity)) = roles.first_key_value() else {
            let cause = "a client certificate has no identity of a role, so its client needs a password or a token";
            if self.should_log(cause) {
                let names = abbreviate(&names.join(", "), DETAIL_BYTES_MAX);
                tracing::info!(client = %from, names, "{cause}");
            }
            return Ok(None);
        };
        let login = if roles.len() == 1 {
            let credential = Credential {
                identity: (*identity).to_owned(),
                expires_ms: None,
            };
            self.admit(&metadata, name, Some(credential), from)
        } else {
            let cause = "the certificate has identities of several roles";
            self.log_refusal(cause, from, &names.join(", "));
            Err(RequestError::Authentication(format!(
                "Cannot log in: {cause}"
            )))
        };
        self.audit(Some(*name), from, login.as_ref().err());
        login.map(Some)
    }

    /// Authenticates a client by a token. `name` is one of the token's roles, or empty if it has only one.
    pub(crate) fn log_in_with_token(
        &self,
        verifier: &Verifier,
        name: &str,
        token: &str,
        from: IpAddr,
    ) -> Result<Login, RequestError> {
        let metadata = self.context.current_metadata();
        let verified = verifier.verify(token, self.context.clock.unix_millis());
        let login = match &verified {
            Ok(verified) => self.admit_claims(&metadata, name, &verified.claims, from),
            Err(error) => {
                self.log_refusal(&error.to_string(), from, "");
                Err(match error {
                    // The provider has issued this token for this cluster, so its holder may know.
                    TokenError::Expired => {
                        RequestError::Authentication("The token has expired".to_owned())
                    }
                    _ => wrong_credentials(name),
                })
            }
        };
        // An unknown name is not recorded, because it may be a secret that was typed into the wrong field.
        let role = match &login {
            Ok(login) => Some(&*login.role),
            Err(_) => metadata.roles.contains_key(name).then_some(name),
        };
        self.audit(role, from, login.as_ref().err());
        // Many people may share a role, so only this record shows who has used it.
        if let Ok(verified) = &verified
            && verified.is_new
            && let Some(log) = self.context.world.audit_log()
        {
            let subject = verified.claims.subject.as_deref();
            let record = AuditRecord {
                category: Category::Login,
                operation: "TOKEN",
                role: role.map(str::to_owned),
                client: Some(from),
                text: subject.map(|subject| abbreviate(subject, DETAIL_BYTES_MAX)),
                ..AuditRecord::default()
            };
            log.note(record, login.as_ref().err());
        }
        login
    }

    fn admit_claims(
        &self,
        metadata: &Metadata,
        name: &str,
        claims: &Claims,
        from: IpAddr,
    ) -> Result<Login, RequestError> {
        let roles = metadata.logins.roles_of_claim(&claims.values);
        let chosen = match name {
            "" if roles.len() > 1 => {
                return Err(RequestError::Authentication(
                    "The token allows several roles; give one of them as the user name".to_owned(),
                ));
            }
            "" => roles.first_key_value(),
            _ => roles.get_key_value(name),
        };
        let Some((role, identity)) = chosen else {
            let cause = "no value of the token's claim is an identity of the requested role";
            self.log_refusal(cause, from, &claims.values.join(", "));
            return Err(wrong_credentials(name));
        };
        let credential = Credential {
            identity: (*identity).to_owned(),
            expires_ms: Some(claims.expires_ms),
        };
        self.admit(metadata, role, Some(credential), from)
    }

    fn audit(&self, role: Option<&str>, from: IpAddr, error: Option<&RequestError>) {
        if let Some(log) = self.context.world.audit_log() {
            let minute = self.context.clock.unix_millis() / 60_000;
            log.watch_login(role, from, minute).finish(error, minute);
        }
    }

    fn log_refusal(&self, cause: &str, from: IpAddr, detail: &str) {
        if self.should_log(cause) {
            let detail = abbreviate(detail, DETAIL_BYTES_MAX);
            tracing::warn!(client = %from, detail, "refused a login: {cause}");
        }
    }

    fn should_log(&self, cause: &str) -> bool {
        let now_ms = self.context.clock.unix_millis();
        let mut logged_at = lock(&self.logged_at);
        let is_due = logged_at
            .get(cause)
            .is_none_or(|last_ms| Duration::from_millis(now_ms.abs_diff(*last_ms)) >= LOG_INTERVAL);
        if is_due {
            logged_at.insert(cause.to_owned(), now_ms);
        }
        is_due
    }
}
