//! Compares internode round trips in one process: the batched stream of `quorate-internode` against one
//! unary gRPC call per request. Each request carries a mutation of 300 bytes and is acknowledged at
//! once. The CPU time covers both ends.

use anyhow::Context;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_benches::{Run, Table, cpu, micros, per_second, unary};
use quorate_internode::{
    AdmissionError, Certificate, Destination, Handler, Introduction, MessageHeader, PeerReply,
    PeerRequest, Peers, PeersConfig,
};
use quorate_net::Cores;
use quorate_random::Random;
use quorate_types::{ClusterId, Endpoint, Epoch, HostId, WriteTimestamp};
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};
use unary::unary_client::UnaryClient;
use unary::unary_server::{Unary, UnaryServer};
use uuid::Uuid;

const IN_FLIGHT: [usize; 3] = [1, 16, 256];
const MUTATION_BYTES: usize = 300;
const TIME: Duration = Duration::from_millis(1_500);
const TIMEOUT: Duration = Duration::from_secs(10);
const CLUSTER: &str = "bench";
const HEADER: MessageHeader = MessageHeader {
    history: 0,
    epoch: Epoch(7),
    clock: WriteTimestamp::MIN,
    service_level: None,
};

fn main() -> anyhow::Result<()> {
    let Some(_run) = Run::begin("internode") else {
        return Ok(());
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    runtime.block_on(compare())
}

async fn compare() -> anyhow::Result<()> {
    let mut table = Table::new(
        "Round trips of 300-byte mutations, both ends",
        &[
            "in flight",
            "unary, per core-second",
            "stream, per core-second",
            "unary µs",
            "stream µs",
            "stream : unary",
        ],
    );
    let mutation = Bytes::from(Random::new(5).bytes(MUTATION_BYTES));
    let stream = stream_call(mutation.clone()).await?;
    let unary = unary_call(mutation).await?;
    for in_flight in IN_FLIGHT {
        // Warm up, to open connections and grow buffers.
        drive(&unary, in_flight, TIME / 5).await?;
        let (unary_count, unary_cpu) = drive(&unary, in_flight, TIME).await?;
        drive(&stream, in_flight, TIME / 5).await?;
        let (stream_count, stream_cpu) = drive(&stream, in_flight, TIME).await?;
        let unary_each = micros(unary_cpu, unary_count);
        let stream_each = micros(stream_cpu, stream_count);
        table.row([
            in_flight.to_string(),
            per_second(unary_count, unary_cpu),
            per_second(stream_count, stream_cpu),
            format!("{unary_each:.1}"),
            format!("{stream_each:.1}"),
            format!("{:.1}", unary_each / stream_each),
        ]);
    }
    table.print();
    Ok(())
}

type Call = Box<dyn Fn() -> BoxFuture<'static, anyhow::Result<()>>>;

/// Keeps `in_flight` calls running for `time`. Returns the number completed and the process's CPU time.
async fn drive(call: &Call, in_flight: usize, time: Duration) -> anyhow::Result<(u64, Duration)> {
    let before = cpu::of_this_process()?;
    let ends = Instant::now() + time;
    let mut waiting: FuturesUnordered<_> = (0..in_flight).map(|_| call()).collect();
    let mut answered = 0;
    while let Some(answer) = waiting.next().await {
        answer?;
        answered += 1;
        if Instant::now() < ends {
            waiting.push(call());
        }
    }
    Ok((answered, cpu::of_this_process()?.saturating_sub(before)))
}

#[derive(Clone)]
struct AckHandler;

impl Handler for AckHandler {
    fn admit(&self, _: &Introduction, _: Option<&Certificate>) -> Result<(), AdmissionError> {
        Ok(())
    }

    fn cluster(&self) -> ClusterId {
        ClusterId::NONE
    }

    async fn handle(
        &self,
        _: HostId,
        _: MessageHeader,
        _: Duration,
        request: PeerRequest,
    ) -> PeerReply {
        std::hint::black_box(request);
        PeerReply::Done
    }

    fn header(&self) -> MessageHeader {
        HEADER
    }
}

async fn stream_call(mutation: Bytes) -> anyhow::Result<Call> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let to = Destination {
        address: Endpoint {
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr()?.port(),
        },
        host: None,
        cluster: ClusterId::NONE,
    };
    let listener = quorate_internode::Listener {
        socket: listener,
        identity: None,
        secret: None,
        connections_max: 10,
        cores: Cores::here(),
    };
    tokio::spawn(quorate_internode::serve(
        listener,
        AckHandler,
        std::future::pending(),
    ));
    let peers = Peers::new(PeersConfig {
        me: HostId(Uuid::from_u128(1)),
        address: to.address.clone(),
        cluster_name: CLUSTER.to_owned(),
        connect_timeout: Duration::from_secs(5),
        queue_count_max: 65_536,
        queue_bytes_max: 64 << 20,
        secret: None,
        identity: None,
    });
    Ok(Box::new(move || {
        let request = PeerRequest::Mutate(mutation.clone());
        let answered = peers.call(&to, HEADER, TIMEOUT, request);
        answered.map(|answer| Ok(answer.map(drop)?)).boxed()
    }))
}

#[tonic::async_trait]
impl Unary for AckHandler {
    async fn mutate(
        &self,
        request: Request<unary::MutateRequest>,
    ) -> Result<Response<unary::MutateReply>, Status> {
        std::hint::black_box(request.into_inner());
        Ok(Response::new(unary::MutateReply { epoch: 7 }))
    }
}

async fn unary_call(mutation: Bytes) -> anyhow::Result<Call> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = format!("http://{}", listener.local_addr()?);
    let connections = TcpListenerStream::new(listener).inspect(|connection| {
        if let Ok(connection) = connection {
            // Disable Nagle's algorithm, as the stream does. Otherwise every call would wait for a
            // timer.
            let _ = connection.set_nodelay(true);
        }
    });
    tokio::spawn(
        tonic::transport::Server::builder()
            .add_service(UnaryServer::new(AckHandler))
            .serve_with_incoming(connections),
    );
    let channel = tonic::transport::Endpoint::from_shared(address)?
        .tcp_nodelay(true)
        .connect()
        .await
        .context("the unary service cannot be reached")?;
    let client = UnaryClient::new(channel);
    Ok(Box::new(move || {
        let mut client = client.clone();
        let request = unary::MutateRequest {
            epoch: 7,
            timeout_micros: 10_000_000,
            mutation: mutation.clone(),
        };
        async move {
            client.mutate(request).await?;
            Ok(())
        }
        .boxed()
    }))
}
