//! Authorizes and audits the calls of the admin services.

use crate::admission::Caller;
use crate::errors;
use crate::login::check_login;
use quorate_cluster::Roles;
use quorate_diagnostics::ReportQuery;
use quorate_diagnostics::audit::{AuditLog, AuditRecord, Category, Outcome};
use quorate_diagnostics::logs::abbreviate;
use quorate_request::{Frontend, Login, TraceParent};
use quorate_types::RequestError;
use std::fmt::Debug;
use tonic::{Request, Response, Status};

/// Longer arguments are truncated in the audit log.
const ARGUMENT_BYTES_MAX: usize = 1 << 10;
const ONLY_SUPERUSERS: &str = "Only superusers are allowed to administer nodes";

/// Controls access to the admin services.
pub struct AdminGuard<F> {
    /// The node, whose metadata has the roles.
    pub frontend: F,
    /// The role whose members may call the read-only methods. All other calls require a superuser.
    pub monitor_role: Option<String>,
    /// The log that records denied calls, and calls of the methods that are not read-only.
    pub audit_log: Option<AuditLog>,
}

impl<F: Frontend> AdminGuard<F> {
    /// Authorizes a read-only method. Returns the caller's login, or `None` if authentication is disabled.
    pub fn admit_monitor<T>(
        &self,
        method: &'static str,
        request: &Request<T>,
    ) -> Result<Option<Login>, Status> {
        let caller = Caller::of(request)?;
        self.authorize(method, &caller, self.monitor_role.as_deref())?;
        Ok(caller.login)
    }

    /// Calls [`AuditLog::note_report`] for the caller of a report.
    pub fn note_report<T>(
        &self,
        request: &Request<T>,
        query: &ReportQuery,
        error: Option<&RequestError>,
    ) -> Result<(), Status> {
        if let Some(log) = &self.audit_log {
            let caller = Caller::of(request)?;
            let role = caller.login.as_ref().map(|login| &*login.role);
            log.note_report(query, role, caller.connection.address.ip(), error);
        }
        Ok(())
    }

    /// Runs a method that requires a superuser, and records it in the audit log. The record includes the request
    /// message, which must not contain secrets or keys.
    pub async fn audited<T: Debug, R, A: Future<Output = Result<R, Status>>>(
        &self,
        method: &'static str,
        request: Request<T>,
        run: impl FnOnce(T) -> A,
    ) -> Result<Response<R>, Status> {
        let caller = Caller::of(&request)?;
        self.authorize(method, &caller, None)?;
        let message = request.into_inner();
        let pending = match &self.audit_log {
            None => None,
            Some(log) => {
                let record = AuditRecord {
                    text: Some(abbreviate(&format!("{message:?}"), ARGUMENT_BYTES_MAX)),
                    ..record_of(method, &caller)
                };
                log.begin(record).map_err(|error| errors::status(&error))?
            }
        };
        let answer = run(message).await;
        if let Some(mut pending) = pending {
            (pending.record.outcome, pending.record.error) = match &answer {
                Ok(_) => (Outcome::Ok, None),
                Err(status) => (Outcome::Error, Some(format!("{:?}", status.code()))),
            };
        }
        answer.map(Response::new)
    }

    /// Returns a check for each message of a stream. It fails once the caller is no longer a superuser who may log in.
    pub fn stream_check<T>(
        &self,
        request: &Request<T>,
    ) -> Result<impl Fn() -> Result<(), Status> + Send + use<F, T>, Status> {
        let frontend = self.frontend.clone();
        let caller = Caller::of(request)?;
        let from = caller.connection.address.ip();
        let login = caller.login;
        Ok(move || {
            check_superuser(&frontend.metadata().roles, login.as_ref())?;
            check_login(&frontend, login.as_ref(), from).map_err(|error| errors::status(&error))
        })
    }

    /// Admits superusers and the members of `other_role`, or all callers if authentication is disabled.
    fn authorize(
        &self,
        method: &'static str,
        caller: &Caller,
        other_role: Option<&str>,
    ) -> Result<(), Status> {
        let Some(login) = &caller.login else {
            return Ok(());
        };
        let metadata = self.frontend.metadata();
        if metadata.roles.is_superuser(&login.role)
            || other_role.is_some_and(|role| metadata.roles.is_member(&login.role, role))
        {
            return Ok(());
        }
        let error = RequestError::Unauthorized(match other_role {
            Some(role) => format!(
                "Only superusers and members of the role {role} are allowed to monitor nodes"
            ),
            None => ONLY_SUPERUSERS.to_owned(),
        });
        if let Some(log) = &self.audit_log {
            log.note(record_of(method, caller), Some(&error));
        }
        Err(errors::status(&error))
    }
}

/// Returns the login of a call without authorizing it, or `None` if authentication is disabled.
pub fn caller_login<T>(request: &Request<T>) -> Result<Option<Login>, Status> {
    Ok(Caller::of(request)?.login)
}

fn check_superuser(roles: &Roles, login: Option<&Login>) -> Result<(), Status> {
    if login.is_none_or(|login| roles.is_valid_login(login) && roles.is_superuser(&login.role)) {
        return Ok(());
    }
    Err(errors::status(&RequestError::Unauthorized(
        ONLY_SUPERUSERS.to_owned(),
    )))
}

fn record_of(method: &'static str, caller: &Caller) -> AuditRecord {
    AuditRecord {
        category: Category::Admin,
        operation: method,
        role: caller.login.as_ref().map(|login| login.role.to_string()),
        client: Some(caller.connection.address.ip()),
        trace_id: caller.traceparent.as_deref().map(TraceParent::trace_id),
        ..AuditRecord::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_cluster::Role;
    use quorate_types::Epoch;
    use std::sync::Arc;

    #[test]
    fn stream_ends_unless_its_caller_is_still_a_superuser_who_may_log_in() {
        let login = Login {
            role: "root".into(),
            created: Epoch(1),
            credential: None,
        };
        let mut roles = Roles::default();
        assert!(check_superuser(&roles, None).is_ok());
        assert!(check_superuser(&roles, Some(&login)).is_err());
        for (created, can_login, is_superuser, goes_on) in [
            (1, true, true, true),
            (2, true, true, false),
            (1, false, true, false),
            (1, true, false, false),
        ] {
            let role = Role {
                name: "root".to_owned(),
                created: Epoch(created),
                can_login,
                is_superuser,
                ..Role::default()
            };
            roles.insert(role.name.clone(), Arc::new(role));
            assert_eq!(check_superuser(&roles, Some(&login)).is_ok(), goes_on);
        }
    }
}
