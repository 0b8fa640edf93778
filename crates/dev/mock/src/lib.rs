//! A mock cluster of scripted gRPC servers for testing clients. Each node has its own runtime, so that
//! a test can kill the node and all its connections at once.
//!
//! Also provides [`hold_clock`] and [`ReservedPort`] for any test that uses real sockets.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails where its mock does"
)]

mod clock;
mod port;

pub use clock::{ClockGuard, HANG_LIMIT, hold_clock};
pub use port::ReservedPort;

use bytes::Bytes;
use proto::cluster_snapshot;
use proto::quorate_server::{Quorate, QuorateServer};
use proto::session_request::Request;
use proto::session_response::Response;
use quorate_proto::v1 as proto;
use quorate_types::RequestError;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Status, Streaming};
use uuid::Uuid;

/// A node's scripted reaction to a request.
#[derive(Debug, Clone)]
pub enum Action {
    /// Answer at once.
    Answer(Response),
    /// Answer after a while.
    AnswerLater(Duration, Response),
    /// Answer with an error.
    Refuse(RequestError),
    /// Never answer.
    Hang,
}

type Script = dyn Fn(usize, &Request) -> Action + Send + Sync;

/// The state shared by all nodes.
struct Shared {
    snapshots: watch::Sender<proto::ClusterSnapshot>,
    script: Box<Script>,
    seen: Mutex<Vec<(usize, Request)>>,
    /// The current and the peak number of in-flight requests.
    in_flight: Mutex<(usize, usize)>,
    /// Notified after each request has been recorded.
    received: watch::Sender<()>,
    /// No answer is sent while this is true.
    holds_answers: watch::Sender<bool>,
    /// The nodes that read no requests.
    paused: watch::Sender<Vec<usize>>,
}

/// A cluster of mock nodes, which stop when it is dropped.
pub struct MockCluster {
    nodes: Vec<MockNode>,
    shared: Arc<Shared>,
}

struct MockNode {
    port: ReservedPort,
    runtime: Option<Runtime>,
}

impl Drop for MockNode {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Returns an action that responds with a void result.
pub fn void() -> Action {
    execute(proto::execute_response::Result::Void(proto::Void {}))
}

/// Returns an action that responds with `result`.
pub fn execute(result: proto::execute_response::Result) -> Action {
    Action::Answer(Response::Execute(proto::ExecuteResponse {
        result: Some(result),
        ..Default::default()
    }))
}

impl MockCluster {
    /// Starts `count` nodes in `dc1`, with one evenly spaced token each. The schema has the keyspace
    /// `shop`, with one replica, and the table `carts (k int PRIMARY KEY, item text, v int)`.
    pub fn start(
        count: usize,
        script: impl Fn(usize, &Request) -> Action + Send + Sync + 'static,
    ) -> Self {
        let ports: Vec<ReservedPort> = (0..count).map(|_| ReservedPort::any()).collect();
        let addresses: Vec<SocketAddr> = ports.iter().map(ReservedPort::address).collect();
        let shared = Arc::new(Shared {
            snapshots: watch::Sender::new(snapshot(&addresses)),
            script: Box::new(script),
            seen: Mutex::default(),
            in_flight: Mutex::default(),
            received: watch::Sender::new(()),
            holds_answers: watch::Sender::new(false),
            paused: watch::Sender::default(),
        });
        let nodes = ports.into_iter().map(|port| MockNode {
            port,
            runtime: None,
        });
        let mut cluster = Self {
            nodes: nodes.collect(),
            shared,
        };
        (0..count).for_each(|index| cluster.restart(index));
        cluster
    }

    /// Starts a node that was killed, at its old address.
    pub fn restart(&mut self, index: usize) {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let service = MockService {
            index,
            shared: Arc::clone(&self.shared),
        };
        let node = &mut self.nodes[index];
        let listener = node.port.listen();
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            tonic::transport::Server::builder()
                .add_service(QuorateServer::new(service).max_decoding_message_size(64 << 20))
                .serve_with_incoming(TcpListenerStream::new(listener))
                .await
        });
        node.runtime = Some(runtime);
    }

    /// Stops a node and closes its connections.
    pub fn kill(&mut self, index: usize) {
        let runtime = self.nodes[index].runtime.take().unwrap();
        // Dropping the runtime blocks until the port is free. Async code may not block, so use a
        // thread.
        std::thread::spawn(move || drop(runtime)).join().unwrap();
    }

    /// Returns a node's listen address.
    pub fn address(&self, index: usize) -> String {
        self.nodes[index].port.address().to_string()
    }

    /// Modifies the cluster snapshot that all nodes publish, and increments its epoch.
    pub fn change(&self, change: impl FnOnce(&mut proto::ClusterSnapshot)) {
        self.shared.snapshots.send_modify(|snapshot| {
            snapshot.epoch += 1;
            change(snapshot);
        });
    }

    /// Holds back all answers, or releases them.
    pub fn hold_answers(&self, hold: bool) {
        self.shared.holds_answers.send_replace(hold);
    }

    /// Stops these nodes from reading requests and probes, and resumes all others.
    pub fn pause(&self, nodes: &[usize]) {
        self.shared.paused.send_replace(nodes.to_vec());
    }

    /// Waits until `condition` is true, checking it again after each request that a node receives.
    pub async fn wait_until(&self, what: &str, condition: impl Fn() -> bool) {
        let mut received = self.shared.received.subscribe();
        let waiting = async {
            while !condition() {
                received.changed().await.unwrap();
            }
        };
        let outcome = tokio::time::timeout(HANG_LIMIT, waiting).await;
        assert!(outcome.is_ok(), "timed out waiting until {what}");
    }

    /// Returns all requests so far, each with the node that received it.
    pub fn seen(&self) -> Vec<(usize, Request)> {
        self.shared.seen.lock().unwrap().clone()
    }

    /// Returns the peak number of in-flight requests.
    pub fn in_flight_max(&self) -> usize {
        self.shared.in_flight.lock().unwrap().1
    }

    /// Returns the node that received each execute request, in order.
    pub fn executed_on(&self) -> Vec<usize> {
        self.executions()
            .into_iter()
            .map(|(node, _)| node)
            .collect()
    }

    /// Returns all execute requests so far, each with the node that received it.
    pub fn executions(&self) -> Vec<(usize, proto::ExecuteRequest)> {
        let seen = self.seen().into_iter();
        seen.filter_map(|(node, request)| match request {
            Request::Execute(request) => Some((node, request)),
            Request::Prepare(_) | Request::Batch(_) | Request::Load(_) => None,
        })
        .collect()
    }
}

/// Returns the host ID of a node.
pub fn node_id(index: usize) -> Bytes {
    Bytes::copy_from_slice(Uuid::from_u128(index as u128 + 1).as_bytes())
}

fn snapshot(addresses: &[SocketAddr]) -> proto::ClusterSnapshot {
    let ends_at = |index: usize| {
        let share = (1_i128 << 64) / addresses.len() as i128;
        i64::try_from(i128::from(i64::MIN) + (index as i128 + 1) * share - 1).unwrap()
    };
    let nodes = addresses.iter().enumerate();
    let nodes = nodes.map(|(index, address)| cluster_snapshot::Node {
        host_id: node_id(index),
        client_address: address.to_string(),
        datacenter: "dc1".to_owned(),
        rack: "r1".to_owned(),
        tokens: vec![ends_at(index)],
        up: true,
        state: "Normal".to_owned(),
        ..Default::default()
    });
    let replication = [("class", "SimpleStrategy"), ("replication_factor", "1")];
    let column = |name: &str, type_name: &str, kind: &str| cluster_snapshot::TableColumn {
        name: name.to_owned(),
        r#type: type_name.to_owned(),
        kind: kind.to_owned(),
    };
    let table = cluster_snapshot::Table {
        name: "carts".to_owned(),
        columns: vec![
            column("k", "int", "partition_key"),
            column("item", "text", "regular"),
            column("v", "int", "regular"),
        ],
        id: node_id(99),
        transactional: false,
    };
    proto::ClusterSnapshot {
        epoch: 1,
        cluster_name: "mock".to_owned(),
        nodes: nodes.collect(),
        keyspaces: vec![cluster_snapshot::Keyspace {
            name: "shop".to_owned(),
            replication: replication
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
            tables: vec![table],
            user_types: Vec::new(),
        }],
        build: "9.9".to_owned(),
        host_id: Bytes::new(),
    }
}

struct MockService {
    index: usize,
    shared: Arc<Shared>,
}

#[tonic::async_trait]
impl Quorate for MockService {
    type ExecuteStreamStream = ReceiverStream<Result<proto::ExecuteResponse, Status>>;
    type SessionStream = ReceiverStream<Result<proto::SessionResponse, Status>>;
    type ChangesStream = ReceiverStream<Result<proto::ChangesResponse, Status>>;
    type WatchStream = ReceiverStream<Result<proto::ClusterSnapshot, Status>>;

    async fn execute(
        &self,
        _request: tonic::Request<proto::ExecuteRequest>,
    ) -> Result<tonic::Response<proto::ExecuteResponse>, Status> {
        Err(Status::unimplemented("the driver uses sessions"))
    }

    async fn execute_stream(
        &self,
        _request: tonic::Request<proto::ExecuteRequest>,
    ) -> Result<tonic::Response<Self::ExecuteStreamStream>, Status> {
        Err(Status::unimplemented("the driver uses sessions"))
    }

    async fn prepare(
        &self,
        _request: tonic::Request<proto::PrepareRequest>,
    ) -> Result<tonic::Response<proto::PrepareResponse>, Status> {
        Err(Status::unimplemented("the driver uses sessions"))
    }

    async fn execute_batch(
        &self,
        _request: tonic::Request<proto::BatchRequest>,
    ) -> Result<tonic::Response<proto::ExecuteResponse>, Status> {
        Err(Status::unimplemented("the driver uses sessions"))
    }

    async fn load(
        &self,
        _request: tonic::Request<proto::LoadRequest>,
    ) -> Result<tonic::Response<proto::LoadResponse>, Status> {
        Err(Status::unimplemented("the driver uses sessions"))
    }

    async fn session(
        &self,
        request: tonic::Request<Streaming<proto::SessionRequest>>,
    ) -> Result<tonic::Response<Self::SessionStream>, Status> {
        let (answers, outgoing) = mpsc::channel(64);
        let (index, shared) = (self.index, Arc::clone(&self.shared));
        let mut requests = request.into_inner();
        tokio::spawn(async move {
            while let Some(Ok(message)) = requests.next().await {
                shared
                    .paused
                    .subscribe()
                    .wait_for(|paused| !paused.contains(&index))
                    .await
                    .unwrap();
                let Some(request) = message.request else {
                    // This is a probe.
                    let _ = answers
                        .send(Ok(proto::SessionResponse {
                            id: message.id,
                            response: None,
                        }))
                        .await;
                    continue;
                };
                shared.seen.lock().unwrap().push((index, request.clone()));
                {
                    let (now, most) = &mut *shared.in_flight.lock().unwrap();
                    *now += 1;
                    *most = (*now).max(*most);
                }
                let action = (shared.script)(index, &request);
                shared.received.send_replace(());
                let (shared, answers) = (Arc::clone(&shared), answers.clone());
                tokio::spawn(async move {
                    let Some(response) = response(action, &answers).await else {
                        return;
                    };
                    let mut holds_answers = shared.holds_answers.subscribe();
                    holds_answers.wait_for(|holds| !holds).await.unwrap();
                    shared.in_flight.lock().unwrap().0 -= 1;
                    let (id, response) = (message.id, Some(response));
                    let _ = answers
                        .send(Ok(proto::SessionResponse { id, response }))
                        .await;
                });
            }
        });
        Ok(tonic::Response::new(ReceiverStream::new(outgoing)))
    }

    async fn changes(
        &self,
        _: tonic::Request<proto::ChangesRequest>,
    ) -> Result<tonic::Response<Self::ChangesStream>, Status> {
        Err(Status::unimplemented("the mock has no change feed"))
    }

    async fn sync_consumer(
        &self,
        _: tonic::Request<proto::SyncConsumerRequest>,
    ) -> Result<tonic::Response<proto::SyncConsumerResponse>, Status> {
        Err(Status::unimplemented("the mock has no change feed"))
    }

    async fn list_consumers(
        &self,
        _: tonic::Request<proto::ListConsumersRequest>,
    ) -> Result<tonic::Response<proto::ListConsumersResponse>, Status> {
        Err(Status::unimplemented("the mock has no change feed"))
    }

    async fn alter_consumer(
        &self,
        _: tonic::Request<proto::AlterConsumerRequest>,
    ) -> Result<tonic::Response<proto::Void>, Status> {
        Err(Status::unimplemented("the mock has no change feed"))
    }

    async fn watch(
        &self,
        _request: tonic::Request<proto::WatchRequest>,
    ) -> Result<tonic::Response<Self::WatchStream>, Status> {
        let (snapshot_tx, outgoing) = mpsc::channel(1);
        let (index, mut snapshots) = (self.index, self.shared.snapshots.subscribe());
        tokio::spawn(async move {
            loop {
                let mut snapshot = snapshots.borrow_and_update().clone();
                snapshot.host_id = node_id(index);
                let gone = snapshot_tx.send(Ok(snapshot)).await.is_err();
                if gone || snapshots.changed().await.is_err() {
                    return;
                }
            }
        });
        Ok(tonic::Response::new(ReceiverStream::new(outgoing)))
    }
}

type Answers = mpsc::Sender<Result<proto::SessionResponse, Status>>;

async fn response(action: Action, answers: &Answers) -> Option<Response> {
    match action {
        Action::Answer(response) => Some(response),
        Action::AnswerLater(delay, response) => {
            tokio::time::sleep(delay).await;
            Some(response)
        }
        Action::Refuse(error) => Some(Response::Error(proto::Error::from(&error))),
        Action::Hang => {
            // Keep the stream open, like a stalled node.
            answers.closed().await;
            None
        }
    }
}
