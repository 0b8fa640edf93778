//! Posts records to an HTTP endpoint, one request at a time.

use crate::{Attempt, Destination, Page, Record, SinkError};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{StatusCode, Url};
use ring::rand::{SecureRandom, SystemRandom};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use std::error::Error;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

const BODY_START: &[u8] = br#"{"records":["#;
const BODY_END: &[u8] = b"]}";
const KEY_START: &[u8] = br#"{"key":"#;
const VALUE_START: &[u8] = br#","value":"#;

/// The options of a [`Webhook`]. It has no `Debug` output, because it can contain a secret.
pub struct WebhookOptions {
    /// The value of the `Authorization` header.
    pub authorization: Option<String>,
    /// A PEM file with the certificate authorities to trust, instead of the built-in public ones.
    pub authority: Option<PathBuf>,
    /// The time limit of one request.
    pub timeout: Duration,
    /// The size limit of a body with more than one record.
    pub body_bytes_max: usize,
}

/// An HTTP endpoint that receives records.
pub struct Webhook {
    client: reqwest::Client,
    url: Url,
    body_bytes_max: usize,
    /// The number of requests of the unfinished page that have been accepted.
    accepted: u64,
    /// The idempotency key of the request after those, if it has been sent.
    pending_key: Option<String>,
}

fn refused(reason: impl Display) -> SinkError {
    SinkError::Refused(format!("cannot use the webhook: {reason}"))
}

impl Webhook {
    /// Checks the options, without connecting.
    pub fn new(url: Url, options: &WebhookOptions) -> Result<Self, SinkError> {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(text) = &options.authorization {
            let mut value = HeaderValue::from_str(text)
                .map_err(|_| refused("its Authorization header has a control character"))?;
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
        }
        let provider = quorate_net::crypto_provider();
        let tls = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(refused)?
            .with_root_certificates(roots(options.authority.as_deref())?)
            .with_no_client_auth();
        // A redirect or a proxy would send rows to a host that the operator has not named.
        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .default_headers(headers)
            .timeout(options.timeout)
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy()
            .build()
            .map_err(refused)?;
        Ok(Self {
            client,
            url,
            body_bytes_max: options.body_bytes_max,
            accepted: 0,
            pending_key: None,
        })
    }

    async fn post_page(&mut self, page: Page<'_>) -> Result<(), SinkError> {
        let mut body = Body::default();
        let mut index = 0;
        for record in page.records {
            let record = record?;
            if body.bytes_with(&record) > self.body_bytes_max
                && let Some(full) = body.finish()
            {
                // Repeating the accepted requests could use up a rate limit, so that the page would never end.
                if index >= self.accepted {
                    self.post(full, page.fence).await?;
                    self.accepted += 1;
                }
                index += 1;
            }
            body.push(&record);
        }
        if let Some(last) = body.finish() {
            self.post(last, page.fence).await?;
        }
        self.accepted = 0;
        Ok(())
    }

    async fn post(&mut self, body: Vec<u8>, fence: Option<u64>) -> Result<(), SinkError> {
        let key = match self.pending_key.take() {
            Some(key) => key,
            None => new_idempotency_key()?,
        };
        self.pending_key = Some(key.clone());
        let mut request = self
            .client
            .post(self.url.clone())
            .header("idempotency-key", key);
        if let Some(fence) = fence {
            request = request.header("quorate-fence", fence);
        }
        // The other parts of a URL can be secret.
        let origin = self.url.origin().ascii_serialization();
        let response = request.body(body).send().await.map_err(|error| {
            let error = error.without_url();
            let mut cause: &dyn Error = &error;
            while let Some(source) = cause.source() {
                cause = source;
            }
            SinkError::Unavailable(format!("the webhook at {origin} did not answer: {cause}"))
        })?;
        check_status(&origin, response.status())?;
        self.pending_key = None;
        Ok(())
    }
}

impl Destination for Webhook {
    fn open(&mut self) -> Attempt<'_, Option<String>> {
        self.accepted = 0;
        self.pending_key = None;
        Box::pin(std::future::ready(Ok(None)))
    }

    fn deliver<'a>(&'a mut self, page: Page<'a>) -> Attempt<'a, ()> {
        Box::pin(self.post_page(page))
    }
}

fn roots(authority: Option<&Path>) -> Result<RootCertStore, SinkError> {
    let mut roots = RootCertStore::empty();
    let Some(path) = authority else {
        roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        return Ok(roots);
    };
    let name = path.display();
    let pem =
        std::fs::read(path).map_err(|error| refused(format!("cannot read {name}: {error}")))?;
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).map_while(Result::ok));
    if roots.is_empty() {
        return Err(refused(format!("{name} has no PEM certificate")));
    }
    Ok(roots)
}

fn check_status(origin: &str, status: StatusCode) -> Result<(), SinkError> {
    let message = format!("the webhook at {origin} answered {status}");
    match status.as_u16() {
        200..=299 => Ok(()),
        // A receiver answers 409 while it is processing an earlier request with the same key.
        408 | 409 | 425 | 429 | 500..=599 => Err(SinkError::Unavailable(message)),
        413 => Err(SinkError::Refused(format!(
            "{message}; lower --max-record-bytes"
        ))),
        _ => Err(SinkError::Refused(message)),
    }
}

/// Returns a random key. One that follows from the position or the body would recur when changes are delivered again. A
/// receiver could then apply regrouped older records, and skip the newer ones that it has seen before.
fn new_idempotency_key() -> Result<String, SinkError> {
    let mut bytes = [0; 16];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| refused("the system has no source of random numbers"))?;
    Ok(URL_SAFE_NO_PAD.encode(bytes))
}

/// The unfinished body of a request.
#[derive(Default)]
struct Body(Vec<u8>);

impl Body {
    fn separator(&self) -> &'static [u8] {
        if self.0.is_empty() { BODY_START } else { b"," }
    }

    /// Returns the size of the finished body, if a record were added.
    fn bytes_with(&self, record: &Record) -> usize {
        let frame = KEY_START.len() + VALUE_START.len() + 1;
        self.0.len() + self.separator().len() + frame + record.bytes() + BODY_END.len()
    }

    fn push(&mut self, record: &Record) {
        let separator = self.separator();
        self.0.extend_from_slice(separator);
        self.0.extend_from_slice(KEY_START);
        self.0.extend_from_slice(&record.key);
        self.0.extend_from_slice(VALUE_START);
        self.0.extend_from_slice(&record.value);
        self.0.push(b'}');
    }

    /// Returns the body unless it has no record, and begins a new one.
    fn finish(&mut self) -> Option<Vec<u8>> {
        if self.0.is_empty() {
            return None;
        }
        self.0.extend_from_slice(BODY_END);
        Some(std::mem::take(&mut self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RecordKind;

    #[test]
    fn body_has_the_predicted_size() {
        let record = Record {
            key: b"1".to_vec(),
            value: b"{}".to_vec(),
            kind: RecordKind::Row,
        };
        let mut body = Body::default();
        body.push(&record);
        let bytes = body.bytes_with(&record);
        body.push(&record);
        let text = String::from_utf8(body.finish().unwrap()).unwrap();
        assert_eq!(
            text,
            r#"{"records":[{"key":1,"value":{}},{"key":1,"value":{}}]}"#
        );
        assert_eq!(text.len(), bytes);
        assert_eq!(body.finish(), None);
    }

    #[test]
    fn only_temporary_statuses_are_retried() {
        let check = |code| check_status("origin", StatusCode::from_u16(code).unwrap());
        assert_eq!(check(204), Ok(()));
        for code in [408, 409, 429, 503] {
            assert!(
                matches!(check(code), Err(SinkError::Unavailable(_))),
                "{code}"
            );
        }
        for code in [307, 400, 401, 413] {
            assert!(matches!(check(code), Err(SinkError::Refused(_))), "{code}");
        }
    }
}
