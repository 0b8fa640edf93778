//! Tests of argument parsing, and of the admin commands against a fake server.

use crate::report::Report;
use crate::{AdminArgs, Output, Tables, Verb, connection, rpc, text};
use bytes::Bytes;
use clap::Parser;
use quorate_client::proto;
use quorate_client::proto::admin_server::{Admin, AdminServer};
use std::process::ExitCode;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

#[derive(Debug, Parser)]
struct Line {
    #[command(flatten)]
    args: AdminArgs,
}

pub(crate) fn parse(line: &str) -> Result<AdminArgs, clap::Error> {
    let words = std::iter::once("admin").chain(line.split_whitespace());
    Line::try_parse_from(words).map(|line| line.args)
}

#[test]
fn command_names_match_nodetool() {
    let verb = |line| parse(line).unwrap().verb;
    assert_eq!(verb("status"), Verb::Status { keyspace: None });
    assert_eq!(verb("ring"), Verb::Ring);
    assert_eq!(verb("describecluster"), Verb::DescribeCluster);
    assert_eq!(verb("gossipinfo"), Verb::GossipInfo);
    assert_eq!(verb("drain"), Verb::Drain { force: false });
    assert_eq!(verb("listpendinghints"), Verb::ListPendingHints);
    assert_eq!(verb("flush"), Verb::Flush { tables: None });
    let one = Some(Tables {
        keyspace: "shop".to_owned(),
        table: "carts".to_owned(),
    });
    assert_eq!(
        verb("tablestats shop.carts"),
        Verb::TableStats { tables: one }
    );
    let all = Some(Tables {
        keyspace: "shop".to_owned(),
        table: String::new(),
    });
    assert_eq!(verb("compact shop"), Verb::Compact { tables: all });
    let endpoints = Verb::GetEndpoints {
        keyspace: "shop".to_owned(),
        table: "carts".to_owned(),
        key: "ada:1".to_owned(),
    };
    assert_eq!(verb("getendpoints shop carts ada:1"), endpoints);
}

#[test]
fn global_options_parse_before_or_after_command() {
    for line in [
        "--host 10.0.0.1 --output json status shop",
        "status shop --host 10.0.0.1 --output json",
    ] {
        let args = parse(line).unwrap();
        assert_eq!(
            (args.host.as_str(), args.output),
            ("10.0.0.1", Output::Json)
        );
    }
    for wrong in [
        "",
        "stats",
        "flush shop.",
        "flush .t",
        "flush a.b.c",
        "getendpoints a b",
    ] {
        assert!(parse(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn plan_quotes_names_in_the_suggested_command() {
    let rack = "it's $(one); rack";
    let change = crate::LayoutChange::Rack {
        rack: rack.to_owned(),
        node: Some("db 1".to_owned()),
    };
    let output = text::of(&Report::plan(
        proto::PlanResponse::default(),
        "127.0.0.1:9160",
        &change,
    ));
    let (_, arguments) = output.split_once("--host 127.0.0.1:9160 apply ").unwrap();
    assert_eq!(
        shlex::split(arguments).unwrap(),
        ["rack", rack, "--node", "db 1", "--epoch", "0"]
    );
}

struct Node;

#[tonic::async_trait]
impl Admin for Node {
    async fn status(
        &self,
        request: Request<proto::StatusRequest>,
    ) -> Result<Response<proto::StatusResponse>, Status> {
        if request.get_ref().keyspace == "none" {
            return Err(Status::invalid_argument("Keyspace 'none' does not exist"));
        }
        let node = |n: u8| proto::status_response::Node {
            up: true,
            state: "Normal".to_owned(),
            address: format!("127.0.0.{n}:7000"),
            client_address: format!("127.0.0.{n}:9160"),
            load_bytes: 10,
            tokens: 16,
            owns: 0.5,
            host_id: host_id(n),
            datacenter: "dc1".to_owned(),
            rack: "r1".to_owned(),
            full: false,
            conditions: Vec::new(),
            build: "0.1.0".to_owned(),
            ready: true,
        };
        Ok(Response::new(proto::StatusResponse {
            nodes: vec![node(2), node(1)],
            epoch: 7,
            cluster_name: "quorate".to_owned(),
            not_ready: String::new(),
            level: 2,
            build_level: 2,
            stop_obstacle: None,
            drain_obstacle: String::new(),
        }))
    }

    async fn ring(
        &self,
        _request: Request<proto::RingRequest>,
    ) -> Result<Response<proto::RingResponse>, Status> {
        let token = |token| proto::ring_response::Token {
            token,
            address: "127.0.0.1:7000".to_owned(),
            host_id: host_id(1),
            datacenter: "dc1".to_owned(),
            rack: "r1".to_owned(),
            up: true,
            state: "Normal".to_owned(),
            owns: 0.5,
        };
        let tokens = vec![token(i64::MAX), token(-3)];
        Ok(Response::new(proto::RingResponse { tokens }))
    }

    async fn describe_cluster(
        &self,
        _request: Request<proto::DescribeClusterRequest>,
    ) -> Result<Response<proto::DescribeClusterResponse>, Status> {
        let entry = |epoch| proto::describe_cluster_response::EpochNodes {
            epoch,
            addresses: vec!["b".to_owned(), "a".to_owned()],
        };
        Ok(Response::new(proto::DescribeClusterResponse {
            name: "quorate".to_owned(),
            partitioner: "Murmur3".to_owned(),
            epoch: 7,
            schema_version: "v".to_owned(),
            metadata_replicas: vec!["a".to_owned()],
            epochs: vec![entry(6), entry(7)],
            unreachable: vec!["c".to_owned()],
            keyspaces: [("shop".to_owned(), "{}".to_owned())].into(),
        }))
    }

    async fn gossip_info(
        &self,
        _request: Request<proto::GossipInfoRequest>,
    ) -> Result<Response<proto::GossipInfoResponse>, Status> {
        let endpoint = proto::gossip_info_response::Endpoint {
            host_id: host_id(1),
            generation: 5,
            heartbeat: 6,
            up: true,
            phi: 0.25,
            states: [("LOAD".to_owned(), "10".to_owned())].into(),
        };
        Ok(Response::new(proto::GossipInfoResponse {
            endpoints: vec![endpoint],
        }))
    }

    async fn get_endpoints(
        &self,
        request: Request<proto::GetEndpointsRequest>,
    ) -> Result<Response<proto::GetEndpointsResponse>, Status> {
        Ok(Response::new(proto::GetEndpointsResponse {
            token: -9,
            addresses: vec![request.into_inner().key],
            host_ids: vec![host_id(1)],
        }))
    }

    async fn table_stats(
        &self,
        request: Request<proto::TableStatsRequest>,
    ) -> Result<Response<proto::TableStatsResponse>, Status> {
        let proto::TableStatsRequest { keyspace, table } = request.into_inner();
        let table = proto::table_stats_response::Table {
            keyspace,
            table,
            keys_estimated: 1,
            rows_estimated: 9,
            bytes_on_disk: 2,
            memtable_bytes: 3,
            files: 4,
            reads: 5,
            writes: 6,
            sweeps: 7,
            swept_entries: 8,
            indexes: Vec::new(),
        };
        let tables = vec![table];
        Ok(Response::new(proto::TableStatsResponse { tables }))
    }

    async fn flush(
        &self,
        _request: Request<proto::FlushRequest>,
    ) -> Result<Response<proto::FlushResponse>, Status> {
        Ok(Response::new(proto::FlushResponse { tables: 3 }))
    }

    async fn compact(
        &self,
        _request: Request<proto::CompactRequest>,
    ) -> Result<Response<proto::CompactResponse>, Status> {
        Ok(Response::new(proto::CompactResponse {
            tables: 1,
            entries_read: 10,
            entries_purged: 4,
            bytes_before: 100,
            bytes_after: 60,
        }))
    }

    async fn drain(
        &self,
        _request: Request<proto::DrainRequest>,
    ) -> Result<Response<proto::DrainResponse>, Status> {
        Ok(Response::new(proto::DrainResponse {}))
    }

    async fn finalize(
        &self,
        _request: Request<proto::FinalizeRequest>,
    ) -> Result<Response<proto::FinalizeResponse>, Status> {
        Ok(Response::new(proto::FinalizeResponse { level: 2 }))
    }

    async fn restart(
        &self,
        _request: Request<proto::RestartRequest>,
    ) -> Result<Response<proto::RestartResponse>, Status> {
        Ok(Response::new(proto::RestartResponse {}))
    }

    async fn list_pending_hints(
        &self,
        _request: Request<proto::ListPendingHintsRequest>,
    ) -> Result<Response<proto::ListPendingHintsResponse>, Status> {
        let target = proto::list_pending_hints_response::Target {
            host_id: host_id(2),
            address: "127.0.0.2:7000".to_owned(),
            up: false,
            files: 1,
            hints: 2,
            bytes: 3,
            oldest: 0,
        };
        let targets = vec![target];
        Ok(Response::new(proto::ListPendingHintsResponse { targets }))
    }

    type RepairStream =
        tokio_stream::Iter<std::vec::IntoIter<Result<proto::RepairResponse, Status>>>;

    async fn repair(
        &self,
        request: Request<proto::RepairRequest>,
    ) -> Result<Response<Self::RepairStream>, Status> {
        let after = |ranges| {
            Ok(proto::RepairResponse {
                tables: 1,
                ranges,
                incomplete: 0,
                failed: 0,
                partitions: 2,
                ranges_total: 48,
            })
        };
        let mut responses = vec![after(0), after(1)];
        if request.get_ref().keyspace != "stopped" {
            responses.push(after(48));
        }
        Ok(Response::new(tokio_stream::iter(responses)))
    }

    async fn repair_status(
        &self,
        _request: Request<proto::RepairRequest>,
    ) -> Result<Response<proto::RepairStatusResponse>, Status> {
        let table = proto::repair_status_response::Table {
            keyspace: "shop".to_owned(),
            table: "carts".to_owned(),
            ranges: 48,
            unproved: 1,
            oldest_secs: Some(60),
            why: vec!["10.0.0.3:7000 is down".to_owned()],
        };
        let tables = vec![table];
        Ok(Response::new(proto::RepairStatusResponse { tables }))
    }

    async fn movement(
        &self,
        _request: Request<proto::MovementRequest>,
    ) -> Result<Response<proto::MovementResponse>, Status> {
        Ok(movement(0, "Retired"))
    }

    async fn apply(
        &self,
        request: Request<proto::ApplyRequest>,
    ) -> Result<Response<proto::MovementResponse>, Status> {
        use proto::layout_change::Change;
        let request = request.into_inner();
        match request.change.unwrap().change.unwrap() {
            Change::TakeOut(out) => assert_eq!(out.are_dead, !out.host_ids.is_empty()),
            Change::Replicate(wanted) => {
                assert_eq!(wanted.factors["dc1"], 3);
                assert_eq!(request.epoch, Some(7));
            }
            // Simulates a movement that gets aborted.
            _ => return Ok(movement(8, "Normal")),
        }
        Ok(movement(9, "Leaving"))
    }

    async fn plan(
        &self,
        _request: Request<proto::LayoutChange>,
    ) -> Result<Response<proto::PlanResponse>, Status> {
        let node = proto::plan_response::Node {
            address: "a".to_owned(),
            gained: 7,
            lost: 0,
            free: Some(9),
        };
        Ok(Response::new(proto::PlanResponse {
            epoch: 7,
            ranges: 64,
            moving: 38,
            partial_snapshots: vec!["nightly".to_owned()],
            nodes: vec![node],
        }))
    }

    async fn recover(
        &self,
        request: Request<proto::RecoverRequest>,
    ) -> Result<Response<proto::DescribeClusterResponse>, Status> {
        assert_eq!(request.into_inner().host_ids, [host_id(9)]);
        self.describe_cluster(Request::new(proto::DescribeClusterRequest {}))
            .await
    }

    async fn accept_data_loss(
        &self,
        _: Request<proto::AcceptDataLossRequest>,
    ) -> Result<Response<proto::AcceptDataLossResponse>, Status> {
        Ok(Response::new(proto::AcceptDataLossResponse {}))
    }

    async fn pause_movement(
        &self,
        request: Request<proto::PauseMovementRequest>,
    ) -> Result<Response<proto::MovementResponse>, Status> {
        let progress = proto::movement_response::Progress {
            obstacle: String::new(),
            address: "a".to_owned(),
            bytes: 1,
            bytes_total: 2,
            bytes_per_second: 3,
        };
        Ok(Response::new(proto::MovementResponse {
            is_paused: request.get_ref().is_paused,
            progress: vec![progress],
            ..movement(9, "Normal").into_inner()
        }))
    }

    async fn abort_movement(
        &self,
        _request: Request<proto::AbortMovementRequest>,
    ) -> Result<Response<proto::MovementResponse>, Status> {
        Ok(movement(9, "Normal"))
    }
}

fn movement(id: u64, state: &str) -> Response<proto::MovementResponse> {
    let step = if id == 0 { "" } else { "settling" };
    Response::new(proto::MovementResponse {
        id,
        step: step.to_owned(),
        joining: vec!["b".to_owned(), "a".to_owned()],
        state: state.to_owned(),
        aborted: 8,
        ..Default::default()
    })
}

fn host_id(n: u8) -> Bytes {
    Bytes::copy_from_slice(uuid::Uuid::from_u128(n.into()).as_bytes())
}

async fn serve() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serving = tonic::transport::Server::builder()
        .add_service(AdminServer::new(Node))
        .serve_with_incoming(TcpListenerStream::new(listener));
    tokio::spawn(serving);
    address
}

/// Runs a command line and returns its JSON output.
async fn json(address: &str, line: &str) -> String {
    let mut service = connection::connect(address, quorate_client::Access::default())
        .await
        .unwrap();
    let report = rpc::execute(&mut service, address, &parse(line).unwrap().verb).await;
    serde_json::to_string(&report.unwrap()).unwrap()
}

#[tokio::test]
async fn the_json_of_each_verb_is_as_documented() {
    let address = serve().await;
    let node = |n: u8| {
        format!(
            r#"{{"up":true,"state":"Normal","address":"127.0.0.{n}:7000","client_address":"127.0.0.{n}:9160","load_bytes":10,"tokens":16,"owns":0.5,"host_id":"00000000-0000-0000-0000-00000000000{n}","datacenter":"dc1","rack":"r1","build":"0.1.0","full":false,"conditions":[]}}"#
        )
    };
    let status = format!(
        r#"{{"cluster":"quorate","epoch":7,"level":2,"build_level":2,"keyspace":"shop","nodes":[{},{}]}}"#,
        node(1),
        node(2)
    );
    let token = |token: &str| {
        format!(
            r#"{{"token":"{token}","address":"127.0.0.1:7000","host_id":"00000000-0000-0000-0000-000000000001","datacenter":"dc1","rack":"r1","up":true,"state":"Normal","owns":0.5}}"#
        )
    };
    let ring = format!(
        r#"{{"tokens":[{},{}]}}"#,
        token("-3"),
        token("9223372036854775807")
    );
    for (line, expected) in [
        ("status shop", status.as_str()),
        ("ring", &ring),
        (
            "describecluster",
            r#"{"name":"quorate","partitioner":"Murmur3","epoch":7,"schema_version":"v","metadata_replicas":["a"],"epochs":[{"epoch":7,"addresses":["a","b"]},{"epoch":6,"addresses":["a","b"]}],"unreachable":["c"],"keyspaces":{"shop":"{}"}}"#,
        ),
        (
            "gossipinfo",
            r#"{"endpoints":[{"host_id":"00000000-0000-0000-0000-000000000001","generation":5,"heartbeat":6,"up":true,"phi":0.25,"states":{"LOAD":"10"}}]}"#,
        ),
        (
            "getendpoints shop carts ada:1",
            r#"{"token":"-9","endpoints":[{"address":"ada:1","host_id":"00000000-0000-0000-0000-000000000001"}]}"#,
        ),
        (
            "tablestats shop.carts",
            r#"{"tables":[{"keyspace":"shop","table":"carts","keys_estimated":1,"rows_estimated":9,"bytes_on_disk":2,"memtable_bytes":3,"files":4,"reads":5,"writes":6,"sweeps":7,"swept_entries":8,"indexes":[]}]}"#,
        ),
        ("flush", r#"{"tables":3}"#),
        (
            "compact shop",
            r#"{"tables":1,"entries_read":10,"entries_purged":4,"bytes_before":100,"bytes_after":60}"#,
        ),
        ("drain", r#"{"drained":true}"#),
        (
            "repair shop",
            r#"{"tables":1,"ranges":48,"incomplete":0,"failed":0,"partitions":2}"#,
        ),
        (
            "repair --why",
            r#"{"tables":[{"keyspace":"shop","table":"carts","ranges":48,"unproved":1,"oldest_secs":60,"why":["10.0.0.3:7000 is down"]}]}"#,
        ),
        (
            "leave",
            r#"{"id":null,"step":null,"joining":["a","b"],"leaving":[],"placed":[],"waits_for":[],"down":[],"keyspaces":[],"tables":[],"state":"Retired","is_paused":false,"progress":[]}"#,
        ),
        (
            "apply replication shop dc1=3 dc2=1 --epoch 7",
            r#"{"id":null,"step":null,"joining":["a","b"],"leaving":[],"placed":[],"waits_for":[],"down":[],"keyspaces":[],"tables":[],"state":"Retired","is_paused":false,"progress":[]}"#,
        ),
        (
            "remove 00000000-0000-0000-0000-000000000009",
            r#"{"removed":["00000000-0000-0000-0000-000000000009"]}"#,
        ),
        (
            "recover 00000000-0000-0000-0000-000000000009",
            r#"{"name":"quorate","partitioner":"Murmur3","epoch":7,"schema_version":"v","metadata_replicas":["a"],"epochs":[{"epoch":7,"addresses":["a","b"]},{"epoch":6,"addresses":["a","b"]}],"unreachable":["c"],"keyspaces":{"shop":"{}"}}"#,
        ),
        (
            "plan rebalance",
            r#"{"epoch":7,"ranges":64,"moving":38,"nodes":[{"address":"a","gained":7,"lost":0,"free":9}],"partial_snapshots":["nightly"]}"#,
        ),
        (
            "movement pause",
            r#"{"id":9,"step":"settling","joining":["a","b"],"leaving":[],"placed":[],"waits_for":[],"down":[],"keyspaces":[],"tables":[],"state":"Normal","is_paused":true,"progress":[{"address":"a","bytes":1,"bytes_total":2,"bytes_per_second":3,"obstacle":null}]}"#,
        ),
        (
            "movement abort",
            r#"{"id":9,"step":"settling","joining":["a","b"],"leaving":[],"placed":[],"waits_for":[],"down":[],"keyspaces":[],"tables":[],"state":"Normal","is_paused":false,"progress":[]}"#,
        ),
        (
            "listpendinghints",
            r#"{"targets":[{"host_id":"00000000-0000-0000-0000-000000000002","address":"127.0.0.2:7000","up":false,"files":1,"hints":2,"bytes":3,"oldest_millis":null}]}"#,
        ),
    ] {
        assert_eq!(json(&address, line).await, expected, "{line}");
    }
}

#[tokio::test]
async fn finalize_reports_whether_an_upgrade_was_in_progress() {
    let address = serve().await;
    let mut service = connection::connect(&address, quorate_client::Access::default())
        .await
        .unwrap();
    let report = rpc::execute(&mut service, &address, &Verb::Finalize).await;
    assert_eq!(
        text::of(&report.unwrap()),
        "No upgrade was in progress: the cluster is already at format level 2"
    );
    assert_eq!(json(&address, "finalize").await, r#"{"level":2}"#);
    let raised = Report::Finalized {
        level: 3,
        is_raised: true,
    };
    assert!(text::of(&raised).starts_with("Finalized the upgrade"));
}

#[tokio::test]
async fn a_refusal_has_its_own_exit_code() {
    let address = serve().await;
    let code = |line: &str| crate::run(parse(&format!("{line} --host {address}")).unwrap());
    let shown = |code: ExitCode| format!("{code:?}");
    let stopped = code("repair stopped").await.unwrap();
    assert_eq!(shown(stopped), shown(ExitCode::from(2)));
    let aborted = code("apply rebalance").await.unwrap();
    assert_eq!(shown(aborted), shown(ExitCode::from(2)));
    let refused = code("status none").await.unwrap();
    assert_eq!(shown(refused), shown(ExitCode::from(2)));
    let answered = code("status").await.unwrap();
    assert_eq!(shown(answered), shown(ExitCode::SUCCESS));
}

#[tokio::test]
async fn unreachable_node_error_names_address() {
    // Bound but not listening: connections are refused, and no other test gets the port.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let args = parse(&format!("status --host {address}")).unwrap();
    let error = crate::run(args).await.unwrap_err();
    assert_eq!(error.to_string(), format!("cannot reach {address}"));
}

#[test]
fn movement_names_the_repair_of_a_mode_and_what_an_abort_leaves() {
    for (id, repair, expected) in [
        (9, 2, "ks.t: repair 2 of 2"),
        (0, 0, "ks.t is only partly enabled; repeat the ALTER TABLE"),
    ] {
        let table = "ks.t".to_owned();
        let report = Report::movement(proto::MovementResponse {
            pending_modes: vec![proto::movement_response::PendingMode { table, repair }],
            ..movement(id, "Normal").into_inner()
        });
        let text = text::of(&report.with_final_message("Aborted".to_owned()));
        assert!(text.contains(expected), "{text}");
    }
}
