//! A webhook on a loopback port, which records its requests.

use anyhow::Context;
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// A request that the webhook has received.
#[derive(Debug, Clone)]
pub struct Post {
    /// The headers, with their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: String,
    /// The status code of the response.
    pub status: u16,
}

#[derive(Debug)]
struct State {
    /// The status codes of the responses, which repeat in this order.
    statuses: Vec<u16>,
    posts: Vec<Post>,
}

/// A running webhook. It serves one connection at a time, and stops when it is dropped.
#[derive(Debug)]
pub struct Webhook {
    url: String,
    state: Arc<Mutex<State>>,
    task: JoinHandle<()>,
}

impl Webhook {
    /// Starts a webhook that answers 200.
    pub async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}/rows", listener.local_addr()?);
        let state = Arc::new(Mutex::new(State {
            statuses: vec![200],
            posts: Vec::new(),
        }));
        let shared = Arc::clone(&state);
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // The sender may have been killed.
                let _ = answer(stream, &shared).await;
            }
        });
        Ok(Self { url, state, task })
    }

    /// Returns its URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Sets the status code of later responses.
    pub fn answer_with(&self, status: u16) {
        self.answer_in_turn(&[status]);
    }

    /// Makes later responses have each of these status codes in turn.
    pub fn answer_in_turn(&self, statuses: &[u16]) {
        lock(&self.state).statuses = statuses.to_vec();
    }

    /// Returns all requests so far.
    pub fn posts(&self) -> Vec<Post> {
        lock(&self.state).posts.clone()
    }
}

impl Drop for Webhook {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn answer(stream: TcpStream, state: &Mutex<State>) -> anyhow::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut headers = BTreeMap::new();
    let mut line = String::new();
    while stream.read_line(&mut line).await? > "\r\n".len() {
        if let Some((name, value)) = line.trim_end().split_once(": ") {
            headers.insert(name.to_lowercase(), value.to_owned());
        }
        line.clear();
    }
    let length: usize = headers
        .get("content-length")
        .context("no length")?
        .parse()?;
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    let body = String::from_utf8(body)?;
    let status = {
        let mut state = lock(state);
        let status = *state.statuses.first().context("no status")?;
        state.statuses.rotate_left(1);
        state.posts.push(Post {
            headers,
            body,
            status,
        });
        status
    };
    let response =
        format!("HTTP/1.1 {status} Test\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
    stream.write_all(response.as_bytes()).await?;
    Ok(())
}
