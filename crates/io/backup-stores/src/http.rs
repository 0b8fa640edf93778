//! The HTTP client of remote stores.
//!
//! Each client contacts only one allowed endpoint, follows no redirects and uses no proxy. It also shortens error
//! responses to their error code, because servers repeat key IDs, signatures and session tokens in them.

use crate::error::{SettingsError, invalid, read};
use crate::transport::Transport;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, RetryConfig};
use reqwest::{Method, StatusCode, Url};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use std::path::Path;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of times that a failed or throttled request is repeated.
const RETRIES_MAX: usize = 6;
/// The time after which a request is no longer repeated. SeaweedFS can take 14 s to report a transient error.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);

/// Parts of the error codes that AWS sends with status 400, although repeating the request may succeed.
const TRANSIENT_CODES: [&str; 7] = [
    "Throttl",
    "SlowDown",
    "TooManyRequests",
    "LimitExceeded",
    "RequestTimeout",
    "IDPCommunicationError",
    "KMSInternal",
];

pub(crate) fn retries() -> RetryConfig {
    RetryConfig {
        max_retries: RETRIES_MAX,
        retry_timeout: RETRY_TIMEOUT,
        ..RetryConfig::default()
    }
}

/// The URL of a service, without user information, query or fragment.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint(Url);

impl Endpoint {
    pub(crate) fn parse(setting: &str, text: &str) -> Result<Self, SettingsError> {
        Url::parse(text)
            .ok()
            .filter(|url| {
                matches!(url.scheme(), "http" | "https") && !text.contains(['@', '?', '#'])
            })
            .map(Self)
            .ok_or_else(|| {
                invalid(format!(
                    "{setting} must be https://HOST[:PORT] or http://HOST[:PORT]"
                ))
            })
    }

    pub(crate) fn as_str(&self) -> &str {
        self.0.as_str().trim_end_matches('/')
    }
}

/// Passes a request to `transport` only if its scheme, host and port are those of the allowed endpoint.
#[derive(Debug, Clone)]
pub(crate) struct Connector {
    pub(crate) transport: HttpClient,
    pub(crate) allowed: Endpoint,
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let origin = Url::parse(&request.uri().to_string())
            .map_err(|error| HttpError::new(HttpErrorKind::InvalidRequest, error))?
            .origin();
        if origin != self.allowed.0.origin() {
            let problem = format!(
                "{} is not an endpoint of the repository",
                origin.ascii_serialization()
            );
            return Err(HttpError::new(
                HttpErrorKind::InvalidRequest,
                invalid(problem),
            ));
        }
        let is_head = request.method() == Method::HEAD;
        let response = self.transport.execute(request).await?;
        if response.status().is_success() {
            return Ok(response);
        }
        let (mut head, body) = response.into_parts();
        let body = body.bytes().await.unwrap_or_default();
        let mut summary = summarize(&String::from_utf8_lossy(&body));
        // The response to HEAD has no error code that could tell throttling from a refusal.
        if head.status == StatusCode::BAD_REQUEST
            && (is_head || TRANSIENT_CODES.iter().any(|code| summary.contains(code)))
        {
            // `object_store` decides by the status whether to repeat a request.
            head.status = StatusCode::SERVICE_UNAVAILABLE;
            summary.push_str(" (sent with status 400)");
        }
        Ok(HttpResponse::from_parts(head, summary.into()))
    }
}

/// Returns the code of an XML error response, and the region that the server expects if it names one.
fn summarize(body: &str) -> String {
    let element = |tag| Some(body.split_once(tag)?.1.split_once('<')?.0);
    let code = element("<Code>").unwrap_or("no error code");
    match element("<Region>") {
        Some(region) => format!("{code} (the bucket's region is {region})"),
        None => code.to_owned(),
    }
}

/// Trusts `authority`, or else the built-in public authorities. The container image has no CA bundle.
pub(crate) fn transport(authority: Option<&Path>) -> Result<HttpClient, SettingsError> {
    let mut roots = RootCertStore::empty();
    if let Some(path) = authority {
        roots.add_parsable_certificates(
            CertificateDer::pem_slice_iter(&read(path)?).map_while(Result::ok),
        );
        if roots.is_empty() {
            return Err(invalid(format!(
                "{} has no PEM certificate",
                path.display()
            )));
        }
    } else {
        roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    }
    let tls = ClientConfig::builder_with_provider(quorate_net::crypto_provider());
    let tls = tls
        .with_safe_default_protocol_versions()
        .map_err(invalid)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .connect_timeout(CONNECT_TIMEOUT);
    client
        .redirect(reqwest::redirect::Policy::none())
        .no_proxy()
        .build()
        .map(|client| HttpClient::new(Transport(client)))
        .map_err(invalid)
}
