//! Whoever comes over a real socket: what it may ask, and that nobody keeps others out.

use super::*;
use std::io::Read;
use std::io::Write;
use std::net::SocketAddr;

/// A port whose pages are the paths themselves.
fn echo() -> SocketAddr {
    let socket = net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    let listener = Listener {
        socket,
        identity: None,
    };
    start(listener, async |asked: Asked| {
        Page::plain(StatusCode::OK, asked.path)
    })
    .unwrap();
    address
}

fn ask(address: SocketAddr, request: &str) -> String {
    let mut stream = net::TcpStream::connect(address).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    // Whoever is refused may find the connection reset.
    let _ = stream.read_to_string(&mut answer);
    answer
}

#[test]
fn a_page_is_shown_and_the_connection_closed() {
    let answer = ask(echo(), "GET /live?why HTTP/1.1\r\nhost: a\r\n\r\n");
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    assert!(answer.ends_with("\r\n\r\n/live"), "{answer}");
}

#[test]
fn nothing_but_reading_is_allowed() {
    let answer = ask(
        echo(),
        "POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 0\r\n\r\n",
    );
    assert!(answer.starts_with("HTTP/1.1 405 "), "{answer}");
}

#[test]
fn whoever_says_nothing_keeps_nobody_out() {
    let address = echo();
    let silent: Vec<_> = (0..ASKING_MAX / 4 + 50)
        .map(|_| net::TcpStream::connect(address).unwrap())
        .collect();
    let answer = ask(address, "GET /live HTTP/1.1\r\nhost: a\r\n\r\n");
    assert!(answer.ends_with("/live"), "{answer}");
    drop(silent);
}

#[test]
fn headers_without_end_are_refused() {
    let endless = format!("GET / HTTP/1.1\r\na: {}", "b".repeat(2 * REQUEST_BYTES_MAX));
    let answer = ask(echo(), &endless);
    assert!(!answer.contains("200 OK"), "{answer}");
}
