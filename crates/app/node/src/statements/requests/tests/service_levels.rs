//! Tests of service levels and `USING TIMEOUT`, in virtual time.

use crate::testing::{TestCluster, with_nodes};
use futures_util::future::{join, join_all};
use quorate_cluster::{RoleChange, ServiceLevelChange, ServiceLevelOption, Transformation};
use quorate_query::{BoundValue, Plan};
use quorate_request::{Execute, Frontend, Login, Options, Statement};
use quorate_types::{ConsistencyLevel, RequestError};
use std::time::Duration;

const WRITE: &str = "INSERT INTO ks.t (k, v) VALUES (1, 1)";
const BATCH: [(ServiceLevelOption, u32); 2] = [
    (ServiceLevelOption::WorkloadType, 1),
    (ServiceLevelOption::Shares, 100),
];

/// Creates a role with a level of the same name.
fn create_role(cluster: &TestCluster, name: &str, options: &[(ServiceLevelOption, u32)]) -> Login {
    for change in [
        RoleChange::Create {
            name: name.to_owned(),
            can_login: true,
            is_superuser: true,
            salted_hash: None,
            if_not_exists: false,
        },
        RoleChange::ServiceLevel(ServiceLevelChange::Create {
            name: name.to_owned(),
            options: options.iter().map(|set| (set.0, Some(set.1))).collect(),
            if_not_exists: false,
        }),
        RoleChange::ServiceLevel(ServiceLevelChange::Attach {
            name: name.to_owned(),
            role: name.to_owned(),
        }),
    ] {
        let metadata = cluster.node(1).current_metadata();
        cluster.publish(&metadata.apply(&Transformation::Role(change)).unwrap().0);
    }
    let metadata = cluster.node(1).current_metadata();
    metadata.roles.login(name).unwrap()
}

/// Returns the result of a statement on node 1, and the time that it took.
async fn execute(
    cluster: &TestCluster,
    login: &Login,
    text: &str,
) -> (Result<(), RequestError>, Duration) {
    let request = Execute {
        statement: Statement::Text(text.to_owned()),
        values: Vec::new(),
        names: None,
        options: Options {
            consistency: Some(ConsistencyLevel::All),
            login: Some(login.clone()),
            ..Options::default()
        },
    };
    let node = cluster.node(1);
    let started = node.now();
    let result = node.execute(request).await.map(drop);
    (result, node.now().since(started))
}

fn with_table(test: impl AsyncFnOnce(&TestCluster)) {
    with_nodes(2, async |cluster| {
        cluster.finalize();
        cluster.create_table(2, 60);
        test(cluster).await;
    });
}

#[test]
fn using_timeout_replaces_the_timeout_of_the_level() {
    with_table(async |cluster| {
        let ann = create_role(cluster, "ann", &[(ServiceLevelOption::Timeout, 100)]);
        cluster.set_latency(Duration::from_millis(500));
        let (result, took) = execute(cluster, &ann, WRITE).await;
        assert!(matches!(result, Err(RequestError::WriteTimeout { .. })));
        assert!((100..150).contains(&took.as_millis()), "{took:?}");
        let longer = format!("{WRITE} USING TIMEOUT 1500ms");
        execute(cluster, &ann, &longer).await.0.unwrap();
        let shorter = "SELECT v FROM ks.t WHERE k = 1 USING TIMEOUT 40ms";
        let (result, took) = execute(cluster, &ann, shorter).await;
        assert!(matches!(result, Err(RequestError::ReadTimeout { .. })));
        assert!(took < Duration::from_millis(100), "{took:?}");
    });
}

#[test]
fn request_limit_exempts_system_tables_and_other_roles() {
    with_table(async |cluster| {
        let limit = [(ServiceLevelOption::MaxRequestsPerSecond, 1)];
        let ann = create_role(cluster, "ann", &limit);
        let bob = create_role(cluster, "bob", &limit);
        execute(cluster, &ann, WRITE).await.0.unwrap();
        let error = execute(cluster, &ann, WRITE).await.0.unwrap_err();
        assert!(error.to_string().contains("max_requests_per_second = 1"));
        execute(cluster, &bob, WRITE).await.0.unwrap();
        let local = "SELECT key FROM system.local";
        execute(cluster, &ann, local).await.0.unwrap();
        cluster.sleep(Duration::from_secs(1)).await;
        execute(cluster, &ann, WRITE).await.0.unwrap();
    });
}

#[test]
fn batch_level_waits_while_another_level_starts_at_once() {
    with_table(async |cluster| {
        let web = create_role(cluster, "web", &[(ServiceLevelOption::WorkloadType, 2)]);
        let jobs = create_role(cluster, "jobs", &BATCH);
        cluster.set_latency(Duration::from_millis(10));
        let (_, usual) = execute(cluster, &web, WRITE).await;
        let flood = join_all((0..100).map(|_| execute(cluster, &jobs, WRITE)));
        let (flood, (result, took)) = join(flood, async {
            cluster.sleep(usual).await;
            execute(cluster, &web, WRITE).await
        })
        .await;
        result.unwrap();
        assert!(took < usual * 2, "{took:?}");
        assert!(flood.iter().all(|(result, _)| result.is_ok()));
        assert!(flood.iter().any(|(_, took)| *took > usual * 3));
    });
}

#[test]
fn timeout_marker_takes_a_duration_or_stays_unset() {
    with_table(async |cluster| {
        let metadata = cluster.node(1).current_metadata();
        let text = "UPDATE ks.t USING TIMEOUT ? SET v = 1 WHERE k = ?";
        let prepared = quorate_query::prepare(text, &metadata, None).unwrap();
        assert_eq!(prepared.markers[0].name, "[timeout]");
        let timeout = |value| prepared.timeout(&[value, BoundValue::Integer(1)], None);
        let written = BoundValue::Text("2s".to_owned());
        assert_eq!(timeout(written), Ok(Some(Duration::from_secs(2))));
        assert_eq!(timeout(BoundValue::Unset), Ok(None));
        let error = timeout(BoundValue::Null).unwrap_err();
        assert!(error.to_string().contains("null value of timeout"));
    });
}

#[test]
fn effective_level_lists_each_option_with_its_source() {
    with_table(async |cluster| {
        create_role(cluster, "jobs", &BATCH);
        let metadata = cluster.node(1).current_metadata();
        let text = "LIST EFFECTIVE SERVICE LEVEL OF jobs";
        let prepared = quorate_query::prepare(text, &metadata, None).unwrap();
        let Plan::MetadataQuery(query) = prepared.plan else {
            panic!("not a list");
        };
        let rows = query.execute(&metadata, None).unwrap().rows;
        let cells = |texts: [&'static str; 3]| texts.map(|text| Some(bytes::Bytes::from(text)));
        assert_eq!(rows[0], cells(["workload_type", "jobs", "batch"]));
        assert_eq!(rows[1][2], None);
        assert_eq!(rows[2], cells(["shares", "jobs", "100"]));
    });
}
