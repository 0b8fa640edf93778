//! The web console: its files under `/console/`, and the read-only JSON API under `/api/v1/`.
//!
//! The node builds the reports and hides the keys that a viewer may not see. This crate routes requests and decides who
//! is admitted.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `assets` | The embedded files of the web client, and the runbooks |
//! | `origin` | Checks of the transport and of the `Host` and `Origin` headers |
//! | `login`, `sessions` | Authentication by cookie or password, and the sessions in memory |
//! | `consistency` | The routes `staleness` and `whatif` |
//! | `error` | Error responses |

mod assets;
mod consistency;
mod error;
mod login;
mod origin;
mod sessions;

use error::ApiError;
use login::Authenticator;
use quorate_diagnostics::ReportQuery;
use quorate_http::{HttpRequest, Method, Page, StatusCode, header};
use quorate_node::{Node, World};
use quorate_request::Frontend;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

const API_PREFIX: &str = "/api/v1/";
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
/// The number of reports that are assembled at once. Further requests wait.
const REPORTS_MAX: usize = 16;
/// Shorter than the HTTP server's time limit, which closes the connection without a response.
const API_TIMEOUT: Duration = Duration::from_secs(9);

/// The console of one node.
pub struct Console {
    authenticator: Authenticator,
    runtime: Handle,
    reports: Arc<Semaphore>,
    /// A replay of samples occupies a core, so only one runs at a time.
    replays: Arc<Semaphore>,
}

impl Console {
    /// Creates a console that builds reports on the current runtime. `allows_plaintext` permits logins from other hosts
    /// without TLS. The `X-Forwarded-For` header is believed only from `proxies`.
    pub fn new(allows_plaintext: bool, proxies: Vec<IpAddr>) -> Self {
        Self {
            authenticator: Authenticator::new(allows_plaintext, proxies),
            runtime: Handle::current(),
            reports: Arc::new(Semaphore::new(REPORTS_MAX)),
            replays: Arc::new(Semaphore::new(1)),
        }
    }

    /// Returns whether a path belongs to the console.
    pub fn serves(path: &str) -> bool {
        path == "/console" || path.starts_with(assets::PREFIX) || path.starts_with(API_PREFIX)
    }

    /// Answers a request. While the process starts or stops, `node` is the reason why there is no node.
    pub async fn respond<W: World>(
        &self,
        request: &HttpRequest,
        node: Result<Node<W>, String>,
    ) -> Page {
        let page = if let Some(route) = request.path.strip_prefix(API_PREFIX) {
            let answer = tokio::time::timeout(API_TIMEOUT, self.api(route, request, node)).await;
            answer
                .unwrap_or_else(|_| {
                    Err(ApiError::unavailable(
                        "the node is too busy to answer in time",
                    ))
                })
                .unwrap_or_else(|error| error.into_page(request))
                .with_header(header::CACHE_CONTROL, "no-store")
        } else {
            assets::page(request)
        };
        page.with_header(header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY)
            .with_header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
            .with_header(header::REFERRER_POLICY, "same-origin")
    }

    async fn api<W: World>(
        &self,
        route: &str,
        request: &HttpRequest,
        node: Result<Node<W>, String>,
    ) -> Result<Page, ApiError> {
        // This covers logins too, or a client without a certificate could test passwords.
        if request.lacks_certificate {
            return Err(ApiError::new(
                StatusCode::FORBIDDEN,
                "the console requires a client certificate, because client_tls_authority is set",
            ));
        }
        let (allowed, is_allowed) = match route {
            "login" | "logout" => ("POST", request.method == Method::POST),
            _ => ("GET, HEAD", request.require_get().is_ok()),
        };
        if !is_allowed {
            let error = ApiError::new(
                StatusCode::METHOD_NOT_ALLOWED,
                format!("method not allowed: use {allowed}"),
            );
            return Ok(error.into_page(request).with_header(header::ALLOW, allowed));
        }
        let node = node.map_err(ApiError::unavailable)?;
        self.authenticator.check_source(&node, request)?;
        // The roles of a starting node may be missing or outdated.
        if let Some(what) = node.waits_for()
            && !node.answers_operators()
        {
            return Err(ApiError::unavailable(format!(
                "this node cannot serve requests yet: {what}"
            )));
        }
        match route {
            "login" => self.authenticator.log_in(&node, request).await,
            "logout" => Ok(self.authenticator.log_out(&node, request)),
            _ => self.report(route, request, node).await,
        }
    }

    async fn report<W: World>(
        &self,
        route: &str,
        request: &HttpRequest,
        node: Node<W>,
    ) -> Result<Page, ApiError> {
        let viewer = self.authenticator.viewer(&node, request).await?;
        let json = match route {
            "session" => login::describe(&node, viewer.as_ref()),
            "staleness" => {
                self.build(
                    &self.replays,
                    consistency::staleness(node, request.query.clone()),
                )
                .await?
            }
            "whatif" => {
                self.build(
                    &self.replays,
                    consistency::what_if(node, request.query.clone()),
                )
                .await?
            }
            names => {
                let query =
                    ReportQuery::parse(names, form_urlencoded::parse(request.query.as_bytes()))?;
                let client = self.authenticator.client_address(request);
                let report = async move {
                    let json = node.reports().collect_json(&query, viewer.as_ref()).await;
                    if let Some(log) = node.world().audit_log() {
                        let role = viewer.as_ref().map(|login| &*login.role);
                        log.note_report(&query, role, client, json.as_ref().err());
                    }
                    Ok(json?)
                };
                self.build(&self.reports, report).await?
            }
        };
        Ok(json_page(StatusCode::OK, json))
    }

    /// Runs `work` on the node's runtime, so that it cannot delay the probes. It keeps its permit if the client leaves.
    async fn build(
        &self,
        permits: &Arc<Semaphore>,
        work: impl Future<Output = Result<String, ApiError>> + Send + 'static,
    ) -> Result<String, ApiError> {
        let permit = Arc::clone(permits).acquire_owned().await;
        let task = self.runtime.spawn(async move {
            let _permit = permit;
            work.await
        });
        task.await
            .map_err(|_| ApiError::unavailable("the report was aborted; see the node's log"))?
    }
}

fn json_page(status: StatusCode, json: String) -> Page {
    Page::new(status, "application/json", json)
}
