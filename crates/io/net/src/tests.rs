//! Tests certificate verification on both sides of a connection, and certificate reloading.

mod policy;

use crate::{
    Connection, HandshakeError, Identity, TlsError, TlsFiles, TlsPolicy, connect_channel,
    refusal_of,
};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::{Channel, Endpoint};

type Authority = CertifiedIssuer<'static, KeyPair>;

/// Stops the paused clock from advancing while the test waits for a socket, until the result is
/// dropped. Tokio does not advance it while a blocking task runs. The limit turns a hang into a
/// timeout.
fn hold_clock() -> mpsc::Sender<()> {
    let (release, released) = mpsc::channel();
    tokio::task::spawn_blocking(move || released.recv_timeout(Duration::from_mins(2)));
    release
}

fn authority(name: &str) -> Authority {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// Writes a certificate for `name`, its key and the CA. With `is_expired`, the certificate expired
/// in 2001.
fn issue(directory: &Path, authority: &Authority, name: &str, is_expired: bool) {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    if is_expired {
        params.not_before = date_time_ymd(2000, 1, 1);
        params.not_after = date_time_ymd(2001, 1, 1);
    }
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, authority).unwrap();
    std::fs::write(directory.join("node.pem"), certificate.pem()).unwrap();
    std::fs::write(directory.join("node.key"), key.serialize_pem()).unwrap();
    std::fs::write(directory.join("authority.pem"), authority.pem()).unwrap();
}

fn files(directory: &Path) -> TlsFiles {
    TlsFiles {
        certificate: directory.join("node.pem"),
        key: directory.join("node.key"),
        authority: Some(directory.join("authority.pem")),
        policy: TlsPolicy::default(),
    }
}

/// Issues and loads an identity. Also returns the directory with its files.
fn identity(authority: &Authority, name: &str, is_expired: bool) -> (TempDir, Identity) {
    let directory = TempDir::new().unwrap();
    issue(directory.path(), authority, name, is_expired);
    let identity = Identity::load(files(directory.path()), &["h2"]).unwrap();
    (directory, identity)
}

async fn channel(
    address: SocketAddr,
    client: Identity,
) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let address = ("127.0.0.1", address.port());
    connect_channel(endpoint, address, Some(&client), Duration::from_mins(1)).await
}

/// Connects `client` to `server` and returns the result on the server and on the client.
async fn handshake(
    server: &Identity,
    client: &Identity,
) -> (Result<(), String>, Result<(), String>) {
    let _clock = hold_clock();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let accepting = async {
        let (socket, _) = listener.accept().await.unwrap();
        let accepted = server.accept(socket).await;
        accepted.map(drop).map_err(|error| error.to_string())
    };
    let connecting = async {
        let connected = channel(address, client.clone()).await;
        let failed = |error: tonic::transport::Error| {
            refusal_of(&error).unwrap_or_else(|| error.to_string())
        };
        connected.map(drop).map_err(failed)
    };
    tokio::join!(accepting, connecting)
}

#[tokio::test(start_paused = true)]
async fn nodes_with_same_ca_complete_handshake() {
    let ours = authority("ours");
    let (_a, server) = identity(&ours, "127.0.0.1", false);
    let (_b, client) = identity(&ours, "127.0.0.9", false);
    assert_eq!(handshake(&server, &client).await, (Ok(()), Ok(())));
}

#[tokio::test(start_paused = true)]
async fn invalid_certificates_are_rejected_with_reason() {
    let (ours, theirs) = (authority("ours"), authority("theirs"));
    let (_a, here) = identity(&ours, "127.0.0.1", false);
    let (_b, elsewhere) = identity(&ours, "127.0.0.2", false);
    let (expired_files, expired) = identity(&ours, "127.0.0.1", true);
    let (untrusted_files, untrusted) = identity(&theirs, "127.0.0.1", false);
    for (server, client, reason) in [
        (&untrusted, &here, "UnknownIssuer"),
        (&expired, &here, "expired"),
        (&elsewhere, &here, "not valid for name \"127.0.0.1\""),
    ] {
        let (_, refused) = handshake(server, client).await;
        let refused = refused.unwrap_err();
        assert!(
            refused.starts_with("TLS: ") && refused.contains(reason),
            "{refused}"
        );
    }
    for (shown, reason) in [
        (&expired_files, "expired"),
        (&untrusted_files, "UnknownIssuer"),
    ] {
        // The client must trust the server before it presents its own certificate.
        std::fs::write(shown.path().join("authority.pem"), ours.pem()).unwrap();
        let client = Identity::load(files(shown.path()), &["h2"]).unwrap();
        let (refused, _) = handshake(&here, &client).await;
        let refused = refused.unwrap_err();
        assert!(refused.contains(reason), "{refused}");
    }
}

#[test]
fn certificate_expiry_time_is_reported() {
    let ours = authority("ours");
    let (_a, expired) = identity(&ours, "127.0.0.1", true);
    // 2001-01-01.
    let expiry = expired.expiry().unwrap();
    assert_eq!(expiry.chain.as_secs(), 978_307_200);
    assert!(expiry.authority > Some(expiry.chain));
}

#[tokio::test(start_paused = true)]
async fn plaintext_is_handed_back_unread() {
    let _clock = hold_clock();
    let (_a, server) = identity(&authority("ours"), "127.0.0.1", false);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    client.write_all(b"hello").await.unwrap();
    let (socket, _) = listener.accept().await.unwrap();
    let Err(HandshakeError::Plaintext(mut socket)) = server.accept(socket).await else {
        panic!("plaintext was taken for TLS");
    };
    let mut received = [0; 5];
    socket.read_exact(&mut received).await.unwrap();
    assert_eq!(&received, b"hello");
    // A port probe is reported as a disconnect, which is not logged.
    drop(
        TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap(),
    );
    let (socket, _) = listener.accept().await.unwrap();
    assert!(matches!(
        server.accept(socket).await,
        Err(HandshakeError::Gone)
    ));
}

/// **ID1**, **ID2**.
#[tokio::test(start_paused = true)]
async fn changed_files_are_used_by_new_connections_only() {
    let clock = hold_clock();
    let (ours, theirs) = (authority("ours"), authority("theirs"));
    let (directory, server) = identity(&ours, "127.0.0.1", false);
    let (_b, trusted) = identity(&ours, "127.0.0.1", false);
    let (_c, untrusted) = identity(&theirs, "127.0.0.1", false);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let connecting = tokio::spawn(channel(address, trusted.clone()));
    let (socket, _) = listener.accept().await.unwrap();
    let mut before: Connection = server.accept(socket).await.unwrap();
    let _client = connecting.await.unwrap().unwrap();
    let (version, suite) = before.encryption().unwrap();
    assert_eq!(version, "TLSv1.3");
    assert!(suite.starts_with("TLS_"), "{suite}");

    drop(clock);
    tokio::spawn(server.clone().reload_on_change());
    // Longer than the reload interval. The paused clock does not advance while files are being read.
    let reload = || tokio::time::sleep(Duration::from_millis(2_500));
    // An invalid change is ignored.
    std::fs::write(directory.path().join("node.pem"), "nothing").unwrap();
    reload().await;
    assert_eq!(handshake(&server, &trusted).await, (Ok(()), Ok(())));
    issue(directory.path(), &theirs, "127.0.0.1", false);
    reload().await;
    assert_eq!(handshake(&server, &untrusted).await, (Ok(()), Ok(())));
    let refused = handshake(&server, &trusted).await.1.unwrap_err();
    assert!(refused.contains("UnknownIssuer"), "{refused}");
    // The existing connection still works: the HTTP/2 preface arrives.
    let mut preface = [0; 24];
    before.read_exact(&mut preface).await.unwrap();
    assert_eq!(&preface[..3], b"PRI");
}

#[test]
fn load_errors_name_the_invalid_file() {
    let ours = authority("ours");
    let directory = TempDir::new().unwrap();
    let load = || Identity::load(files(directory.path()), &[]);
    assert!(matches!(load(), Err(TlsError::Read { path, .. }) if path.ends_with("node.pem")));
    issue(directory.path(), &ours, "127.0.0.1", false);
    assert!(load().is_ok());
    // The key of another certificate.
    let other = KeyPair::generate().unwrap().serialize_pem();
    std::fs::write(directory.path().join("node.key"), &other).unwrap();
    let error = load().unwrap_err();
    assert!(matches!(error, TlsError::Unusable { .. }), "{error}");
    std::fs::write(directory.path().join("node.key"), "canary").unwrap();
    let error = load().unwrap_err();
    let shown = format!("{error} {error:?}");
    assert!(
        shown.contains("node.key") && !shown.contains("canary"),
        "{shown}"
    );
    std::fs::write(directory.path().join("authority.pem"), "").unwrap();
    std::fs::write(directory.path().join("node.key"), other).unwrap();
    assert!(load().is_err());
}
