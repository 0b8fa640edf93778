//! Authentication and admission. Browsers log in once and then send a cookie; scripts use Basic authentication.
//!
//! Every request is checked against the current roles, so a revocation applies at once.

use crate::error::ApiError;
use crate::sessions::{LIFETIME, Session, Sessions, passwords_of};
use crate::{json_page, origin};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use quorate_cluster::Login;
use quorate_diagnostics::audit::{AuditRecord, Category};
use quorate_http::{HttpRequest, Method, Page, StatusCode, header};
use quorate_node::{Node, World};
use quorate_request::Frontend;
use quorate_types::RequestError;
use quorate_types::sync::lock;
use ring::rand::{SecureRandom, SystemRandom};
use serde::Deserialize;
use serde_json::json;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Identifies the role behind each request.
pub(crate) struct Authenticator {
    allows_plaintext: bool,
    proxies: Vec<IpAddr>,
    sessions: Mutex<Sessions>,
}

#[derive(Deserialize)]
struct Credentials {
    role: String,
    password: String,
}

impl Authenticator {
    pub(crate) fn new(allows_plaintext: bool, proxies: Vec<IpAddr>) -> Self {
        Self {
            allows_plaintext,
            proxies,
            sessions: Mutex::default(),
        }
    }

    /// Applies the checks that do not depend on the role.
    pub(crate) fn check_source<W: World>(
        &self,
        node: &Node<W>,
        request: &HttpRequest,
    ) -> Result<(), ApiError> {
        if !node.config().authentication {
            origin::check_host(request, &node.identity().client.host)?;
        } else if !self.allows_plaintext {
            origin::check_transport(request)?;
        }
        if request.method == Method::POST {
            origin::check_origin(request)?;
        }
        Ok(())
    }

    /// Returns the address of the request's client, also behind a trusted proxy.
    pub(crate) fn client_address(&self, request: &HttpRequest) -> IpAddr {
        origin::client_address(request, &self.proxies)
    }

    /// Returns the admitted role, or `None` if authentication is off.
    pub(crate) async fn viewer<W: World>(
        &self,
        node: &Node<W>,
        request: &HttpRequest,
    ) -> Result<Option<Login>, ApiError> {
        if !node.config().authentication {
            return Ok(None);
        }
        let client = origin::client_address(request, &self.proxies);
        let login = if let Some(login) = self.resume(node, request, client) {
            login
        } else {
            let basic = request
                .header(header::AUTHORIZATION)
                .and_then(quorate_grpc::credentials);
            let why = "authentication required: log in, or send a role name and password with Basic authentication";
            let (role, password) =
                basic.ok_or_else(|| ApiError::new(StatusCode::UNAUTHORIZED, why))?;
            node.log_in(role, password, client).await?
        };
        // Ending the session brings the login form back.
        admit(node, &login, client).inspect_err(|_| self.end_session(node, request))?;
        Ok(Some(login))
    }

    /// Checks the credentials in the body and begins a session.
    pub(crate) async fn log_in<W: World>(
        &self,
        node: &Node<W>,
        request: &HttpRequest,
    ) -> Result<Page, ApiError> {
        if !node.config().authentication {
            return Err(ApiError::invalid(
                "authentication is off, so no login is needed",
            ));
        }
        // The parser's own message could quote the password.
        let given: Credentials = serde_json::from_slice(&request.body).map_err(|_| {
            ApiError::invalid("expected a JSON object with the strings role and password")
        })?;
        // Read the hash first, so that a change during the check invalidates the session.
        let passwords = passwords_of(&node.current_metadata(), &given.role);
        let client = origin::client_address(request, &self.proxies);
        let login = node.log_in(given.role, given.password, client).await?;
        admit(node, &login, client)?;
        let (id, began) = (random_id()?, Instant::now());
        let page = json_page(StatusCode::OK, describe(node, Some(&login)));
        self.end_session(node, request);
        lock(&self.sessions).insert(
            &id,
            Session {
                login,
                passwords,
                began,
            },
        );
        Ok(page.with_header(header::SET_COOKIE, &cookie(node, request, &id, LIFETIME)))
    }

    pub(crate) fn log_out<W: World>(&self, node: &Node<W>, request: &HttpRequest) -> Page {
        self.end_session(node, request);
        let expired = cookie(node, request, "", Duration::ZERO);
        json_page(StatusCode::OK, "{}".to_owned()).with_header(header::SET_COOKIE, &expired)
    }

    fn resume<W: World>(
        &self,
        node: &Node<W>,
        request: &HttpRequest,
        client: IpAddr,
    ) -> Option<Login> {
        let id = session_id(node, request)?;
        let mut sessions = lock(&self.sessions);
        let session = sessions.get(id, Instant::now())?;
        if session.is_valid(&node.current_metadata())
            && node.check_login_rules(&session.login, client).is_ok()
        {
            return Some(session.login.clone());
        }
        sessions.remove(id);
        None
    }

    fn end_session<W: World>(&self, node: &Node<W>, request: &HttpRequest) {
        if let Some(id) = session_id(node, request) {
            lock(&self.sessions).remove(id);
        }
    }
}

/// Returns the JSON that describes the viewer and the node.
pub(crate) fn describe<W: World>(node: &Node<W>, viewer: Option<&Login>) -> String {
    let description = json!({
        "role": viewer.map(|login| &*login.role),
        "authentication": node.config().authentication,
        "cluster": node.config().cluster_name,
        "node": node.identity().internode.to_string(),
    });
    description.to_string()
}

/// Admits superusers and the members of `monitor_role`, and records a denial in the audit log.
fn admit<W: World>(node: &Node<W>, login: &Login, client: IpAddr) -> Result<(), ApiError> {
    let (metadata, monitors) = (
        node.current_metadata(),
        node.config().monitor_role.as_deref(),
    );
    if metadata.roles.is_superuser(&login.role)
        || monitors.is_some_and(|role| metadata.roles.is_member(&login.role, role))
    {
        return Ok(());
    }
    let error = RequestError::Unauthorized(match monitors {
        Some(role) => format!("Only superusers and members of the role {role} may use the console"),
        None => "Only superusers may use the console, because monitor_role is not set".to_owned(),
    });
    if let Some(log) = node.world().audit_log() {
        let record = AuditRecord {
            category: Category::Admin,
            operation: "Console",
            role: Some(login.role.to_string()),
            client: Some(client),
            ..AuditRecord::default()
        };
        log.note(record, Some(&error));
    }
    Err(error.into())
}

fn random_id() -> Result<String, ApiError> {
    let mut bytes = [0; 32];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| ApiError::unavailable("the operating system provided no random numbers"))?;
    Ok(URL_SAFE_NO_PAD.encode(bytes))
}

/// Returns the cookie's name and the equals sign. Cookies ignore ports, so nodes on one host need different names.
fn cookie_prefix<W: World>(node: &Node<W>) -> String {
    format!("quorate-{}=", node.identity().host_id.0)
}

/// Returns a `Set-Cookie` value. Without a path, the cookie applies to the API's directory, wherever a proxy puts it.
fn cookie<W: World>(node: &Node<W>, request: &HttpRequest, id: &str, lifetime: Duration) -> String {
    let (prefix, secs) = (cookie_prefix(node), lifetime.as_secs());
    let secure = if origin::is_secure(request) {
        "; Secure"
    } else {
        ""
    };
    format!("{prefix}{id}; Max-Age={secs}; HttpOnly; SameSite=Strict{secure}")
}

fn session_id<'a, W: World>(node: &Node<W>, request: &'a HttpRequest) -> Option<&'a str> {
    let prefix = cookie_prefix(node);
    // The cookies of other applications on this host may contain any bytes.
    let headers = request.headers.get_all(header::COOKIE).into_iter();
    let mut cookies = headers.flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
    let id = cookies.find_map(|cookie| cookie.trim_ascii().strip_prefix(prefix.as_bytes()))?;
    str::from_utf8(id).ok()
}
