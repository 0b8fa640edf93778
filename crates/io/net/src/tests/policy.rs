//! Tests the minimum version and the revocation lists.

use super::{Authority, authority, files, handshake, identity, issue};
use crate::{
    Connection, Identity, TlsError, TlsPolicy, TlsVersion, connect, crypto_provider, refusal_of,
};
use rcgen::{
    CertificateParams, CertificateRevocationListParams, KeyIdMethod, KeyPair, RevokedCertParams,
    date_time_ymd,
};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use std::fs;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

const LIST: &str = "revoked.pem";
const WITHIN: Duration = Duration::from_mins(1);

/// Returns a list that revokes `serials`, and is out of date from the start of `year`.
fn list(authority: &Authority, serials: &[u64], year: i32) -> String {
    let revoked = serials.iter().map(|serial| RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: date_time_ymd(2000, 1, 1),
        reason_code: None,
        invalidity_date: None,
    });
    let params = CertificateRevocationListParams {
        this_update: date_time_ymd(2000, 1, 1),
        next_update: date_time_ymd(year, 1, 1),
        crl_number: 1_u64.into(),
        issuing_distribution_point: None,
        revoked_certs: revoked.collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(authority).unwrap().pem().unwrap()
}

/// Issues a certificate with a serial number, and loads it with the revocation lists `lists`.
fn node(authority: &Authority, serial: u64, lists: &str) -> Result<(TempDir, Identity), TlsError> {
    let directory = TempDir::new().unwrap();
    let mut files = files(directory.path());
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.serial_number = Some(serial.into());
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, authority).unwrap();
    fs::write(&files.certificate, certificate.pem()).unwrap();
    fs::write(&files.key, key.serialize_pem()).unwrap();
    fs::write(files.authority.as_ref().unwrap(), authority.pem()).unwrap();
    fs::write(directory.path().join(LIST), lists).unwrap();
    files.policy.revocation_list = Some(directory.path().join(LIST));
    Ok((directory, Identity::load(files, &[])?))
}

/// Returns both ends of a connection, the server's first.
async fn open(server: &Identity, client: &Identity) -> (Connection, Connection) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = ("127.0.0.1", listener.local_addr().unwrap().port());
    let accepting = async { server.accept(listener.accept().await.unwrap().0).await };
    let (accepted, connected) = tokio::join!(accepting, connect(address, Some(client), WITHIN));
    (accepted.unwrap(), connected.unwrap())
}

#[tokio::test]
async fn client_below_the_minimum_version_is_rejected() {
    let ours = authority("ours");
    let directory = TempDir::new().unwrap();
    issue(directory.path(), &ours, "127.0.0.1", false);
    let mut roots = RootCertStore::empty();
    roots.add(ours.der().clone()).unwrap();
    let config = ClientConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS12])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(config));
    for (version_min, expected) in [
        (TlsVersion::Tls12, "TLSv1.2"),
        (TlsVersion::Tls13, "older than this port allows"),
    ] {
        let mut files = files(directory.path());
        files.authority = None;
        files.policy = TlsPolicy {
            version_min,
            revocation_list: None,
        };
        let server = Identity::load(files, &[]).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap());
        let name = ServerName::try_from("127.0.0.1").unwrap();
        let connecting = connector.connect(name, socket.await.unwrap());
        let (socket, _) = listener.accept().await.unwrap();
        let (accepted, _connected) = tokio::join!(server.accept(socket), connecting);
        let outcome = match accepted {
            Ok(connection) => connection.encryption().unwrap().0,
            Err(error) => error.to_string(),
        };
        assert!(outcome.contains(expected), "{outcome}");
    }
}

#[tokio::test(start_paused = true)]
async fn revoked_certificate_is_rejected_by_servers_and_clients() {
    let ours = authority("ours");
    let lists = list(&ours, &[2], 2100);
    let (_a, valid) = node(&ours, 1, &lists).unwrap();
    let (_b, revoked) = node(&ours, 2, &lists).unwrap();
    assert_eq!(handshake(&valid, &valid).await, (Ok(()), Ok(())));
    for refusal in [
        handshake(&valid, &revoked).await.0.unwrap_err(),
        handshake(&revoked, &valid).await.1.unwrap_err(),
        revoked
            .node_certificate_problems("127.0.0.1", None)
            .concat(),
    ] {
        assert!(refusal.contains("has been revoked"), "{refusal}");
    }
    assert!(
        valid
            .node_certificate_problems("127.0.0.1", None)
            .is_empty()
    );
}

#[tokio::test(start_paused = true)]
async fn certificate_without_a_genuine_list_is_rejected() {
    let ours = authority("ours");
    let (_a, client) = identity(&ours, "127.0.0.1", false);
    // The file is loaded because it has the list of another trusted CA.
    let other = authority("other");
    // The second CA has the name of the client's, but another key.
    for (issuer, expected) in [("theirs", "has no list"), ("ours", "no valid signature")] {
        let lists = [list(&authority(issuer), &[], 2100), list(&other, &[], 2100)].concat();
        let (directory, _) = node(&other, 1, &lists).unwrap();
        issue(directory.path(), &ours, "127.0.0.1", false);
        let mut files = files(directory.path());
        let authorities = [ours.pem(), other.pem()].concat();
        fs::write(files.authority.as_ref().unwrap(), authorities).unwrap();
        files.policy.revocation_list = Some(directory.path().join(LIST));
        let server = Identity::load(files, &[]).unwrap();
        let refusal = handshake(&server, &client).await.0.unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn outdated_list_stays_in_use_and_is_reported() {
    let ours = authority("ours");
    let (_a, current) = node(&ours, 1, &list(&ours, &[], 2100)).unwrap();
    let (directory, outdated) = node(&ours, 2, &list(&ours, &[], 2001)).unwrap();
    assert_eq!(handshake(&outdated, &current).await, (Ok(()), Ok(())));
    assert_eq!(current.outdated_revocation_list(), None);
    let path = directory.path().join(LIST);
    assert_eq!(outdated.outdated_revocation_list(), Some(path.as_path()));
}

#[test]
fn file_that_would_miss_revocations_is_not_loaded() {
    let ours = authority("ours");
    let appended = [list(&ours, &[], 2100), list(&ours, &[2], 2100)].concat();
    let malformed = "-----BEGIN X509 CRL-----\nMAA=\n-----END X509 CRL-----\n";
    for (lists, expected) in [
        ("", "no usable certificate revocation list"),
        (ours.pem().as_str(), "no usable certificate revocation list"),
        (appended.as_str(), "keep only the newest"),
        (malformed, "version 2"),
    ] {
        let error = node(&ours, 1, lists).unwrap_err().to_string();
        assert!(error.contains(LIST) && error.contains(expected), "{error}");
    }
}

#[test]
fn file_that_would_reject_every_certificate_is_not_loaded() {
    let ours = authority("ours");
    // The second CA has the name of the trusted one, but another key.
    for issuer in ["theirs", "ours"] {
        let lists = list(&authority(issuer), &[], 2100);
        let error = node(&ours, 1, &lists).unwrap_err().to_string();
        assert!(
            error.contains(LIST) && error.contains("no list is signed by a trusted CA"),
            "{error}"
        );
    }
}

/// **ID2**.
#[tokio::test]
async fn reloaded_list_ends_only_the_connections_of_the_revoked_peer() {
    let ours = authority("ours");
    let lists = list(&ours, &[], 2100);
    let (directory, here) = node(&ours, 1, &lists).unwrap();
    let (_b, revoked) = node(&ours, 2, &lists).unwrap();
    let (_c, valid) = node(&ours, 3, &lists).unwrap();
    let (mut inbound, mut revoked_client) = open(&here, &revoked).await;
    let (_revoked_server, mut outbound) = open(&revoked, &here).await;
    let (mut kept, mut valid_client) = open(&here, &valid).await;

    fs::write(directory.path().join(LIST), list(&ours, &[2], 2100)).unwrap();
    tokio::spawn(here.clone().reload_on_change());
    here.reload();
    let until_revoked = async {
        loop {
            revoked_client.write_all(b"x").await.unwrap();
            revoked_client.flush().await.unwrap();
            if let Err(error) = inbound.read_u8().await {
                return error;
            }
        }
    };
    let read_error = tokio::time::timeout(WITHIN, until_revoked).await.unwrap();
    let write_error = outbound.write_all(b"row").await.unwrap_err();
    for error in [read_error, write_error] {
        let refusal = refusal_of(&error).unwrap();
        assert!(refusal.contains("has been revoked"), "{refusal}");
    }
    valid_client.write_all(b"y").await.unwrap();
    valid_client.flush().await.unwrap();
    assert_eq!(kept.read_u8().await.unwrap(), b'y');
}
