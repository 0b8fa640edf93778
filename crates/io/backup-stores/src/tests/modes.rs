//! The requests of each credentials mode, checked with a transport that opens no socket.

use super::server::{KEY_ID, SECRET};
use super::{TOKEN, assert_fails, settings};
use crate::SettingsError;
use crate::http::{Connector, Endpoint};
use object_store::client::{
    HttpClient, HttpError, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use quorate_repository::Store;
use std::sync::{Arc, Mutex};

const STORE: &str = "https://127.0.0.1:1";
const SERVICE: &str = "https://127.0.0.1:2";
const ROLES: &str = "/latest/meta-data/iam/security-credentials/";
const EXPIRY: &str = "2200-01-01T00:00:00Z";

/// Records requests, and answers as a store, as STS and as an instance metadata service.
#[derive(Debug, Clone, Default)]
struct Recorder {
    requests: Arc<Mutex<Vec<HttpRequest>>>,
    refuses: bool,
}

#[async_trait::async_trait]
impl HttpService for Recorder {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let body = match request.uri().path() {
            _ if self.refuses => format!("<Code>AccessDenied</Code>{}", request.uri()),
            "/" => format!(
                "<Response><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{KEY_ID}</AccessKeyId>\
                 <SecretAccessKey>{SECRET}</SecretAccessKey><SessionToken>{TOKEN}</SessionToken>\
                 <Expiration>{EXPIRY}</Expiration></Credentials></AssumeRoleWithWebIdentityResult></Response>"
            ),
            ROLES => "role".to_owned(),
            path if path.starts_with(ROLES) => format!(
                r#"{{"AccessKeyId":"{KEY_ID}","SecretAccessKey":"{SECRET}","Token":"{TOKEN}","Expiration":"{EXPIRY}"}}"#
            ),
            _ => TOKEN.to_owned(),
        };
        self.requests.lock().unwrap().push(request);
        let mut response = HttpResponse::new(body.into());
        response.headers_mut().insert("etag", 1.into());
        if self.refuses {
            *response.status_mut() = reqwest::StatusCode::FORBIDDEN;
        }
        Ok(response)
    }
}

impl Recorder {
    /// Opens a store in an environment that has the variables of all modes, except `unset`.
    fn open(
        &self,
        keys: &str,
        token: &tempfile::NamedTempFile,
        unset: &str,
    ) -> Result<Arc<dyn Store>, SettingsError> {
        std::fs::write(token, TOKEN).unwrap();
        let environment = |name: &str| {
            let value = match name {
                "AWS_ACCESS_KEY_ID" => "STATIC",
                "AWS_SECRET_ACCESS_KEY" | "AZURE_STORAGE_KEY" => SECRET,
                "AWS_ROLE_ARN" => "role",
                "AWS_WEB_IDENTITY_TOKEN_FILE" => token.path().to_str()?,
                _ => return None,
            };
            (name != unset).then(|| value.to_owned())
        };
        let settings = settings(&format!("{keys}; endpoint = '{STORE}'"));
        Ok(settings
            .access("test", &HttpClient::new(self.clone()), &environment)?
            .store)
    }
}

const S3: &str = "url = 's3://b'; credentials = 'environment'";
const AZURE: &str = "url = 'az://b'; account = 'test'; credentials = 'environment'";

fn temporary(mode: &str) -> String {
    format!("url = 's3://b'; credentials = '{mode}'; credentials_endpoint = '{SERVICE}'")
}

#[tokio::test]
async fn each_mode_uses_only_its_own_credentials_and_caches_them() {
    let token = tempfile::NamedTempFile::new().unwrap();
    for (keys, service_requests, signer) in [
        (S3, 0, "STATIC"),
        (AZURE, 0, "SharedKey test"),
        (&temporary("web-identity"), 1, KEY_ID),
        (&temporary("instance"), 3, KEY_ID),
    ] {
        let recorder = Recorder::default();
        let store = recorder.open(keys, &token, "").unwrap();
        for _ in 0..2 {
            store.put("a", "x".into()).await.unwrap();
        }
        let requests = recorder.requests.lock().unwrap();
        assert_eq!(requests.len(), service_requests + 2, "{keys}");
        for request in &requests[..service_requests] {
            assert!(request.uri().to_string().starts_with(SERVICE), "{keys}");
        }
        for request in &requests[service_requests..] {
            assert_eq!(request.uri().to_string(), format!("{STORE}/b/a"));
            let authorization = request.headers()["authorization"].to_str().unwrap();
            assert!(authorization.contains(signer), "{keys}");
        }
    }
}

#[test]
fn a_missing_variable_does_not_fall_back_to_another_mode() {
    let (token, web) = (
        tempfile::NamedTempFile::new().unwrap(),
        temporary("web-identity"),
    );
    for (keys, unset) in [
        (S3, "AWS_ACCESS_KEY_ID"),
        (S3, "AWS_SECRET_ACCESS_KEY"),
        (AZURE, "AZURE_STORAGE_KEY"),
        (&web, "AWS_ROLE_ARN"),
        (&web, "AWS_WEB_IDENTITY_TOKEN_FILE"),
    ] {
        let error = Recorder::default().open(keys, &token, unset).err().unwrap();
        assert!(error.to_string().contains(unset), "{error}");
    }
}

#[tokio::test]
async fn a_refusal_of_credentials_names_the_service() {
    let token = tempfile::NamedTempFile::new().unwrap();
    for mode in ["web-identity", "instance"] {
        let recorder = Recorder {
            refuses: true,
            ..Recorder::default()
        };
        let store = recorder.open(&temporary(mode), &token, "").unwrap();
        assert_fails(
            store.get("a").await,
            "Refused",
            &format!("cannot get credentials from {SERVICE}"),
        );
        assert_eq!(recorder.requests.lock().unwrap().len(), 1);
    }
}

#[tokio::test]
async fn the_connector_rejects_another_scheme_host_or_port() {
    let recorder = Recorder::default();
    let connector = Connector {
        transport: HttpClient::new(recorder.clone()),
        allowed: Endpoint::parse("endpoint", STORE).unwrap(),
    };
    for url in [
        STORE,
        SERVICE,
        "http://127.0.0.1:1",
        "https://127.0.0.2:1",
        "https://127.0.0.1:1@127.0.0.2",
    ] {
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.uri_mut() = url.parse().unwrap();
        assert_eq!(connector.call(request).await.is_ok(), url == STORE, "{url}");
    }
    assert_eq!(recorder.requests.lock().unwrap().len(), 1);
}
