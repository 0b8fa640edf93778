//! `Client::cql`: paging, binding and the statement cache.

use super::{ID, Request, Response, answer, builder, client, column, integer, prepared, rows};
use crate::{FromRow, Operation, Outcome, Params, RequestError, proto};
use futures_util::future::try_join_all;
use quorate_mock::{Action, MockCluster};
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, PartialEq, FromRow)]
struct Key<T> {
    #[quorate(rename = "k")]
    key: T,
    #[quorate(skip)]
    note: String,
}

/// Returns a node whose result has these pages.
fn paging(pages: &'static [&'static [i64]]) -> MockCluster {
    MockCluster::start(1, |_, request| {
        let Request::Execute(request) = request else {
            return prepared();
        };
        let page = request.options.as_ref().unwrap().paging_state.len();
        rows(
            pages[page].iter().copied(),
            &"x".repeat((page + 1) % pages.len()),
        )
    })
}

#[tokio::test]
async fn every_fetch_reads_past_empty_pages() {
    let cluster = paging(&[&[], &[], &[7], &[]]);
    let client = client(&cluster).await;
    let select = || client.cql("SELECT").bind((1, 2));
    assert_eq!(select().fetch_one::<(i32,)>().await.unwrap(), (7,));
    assert_eq!(
        select().fetch_optional().await.unwrap(),
        Some(Key {
            key: 7_i64,
            note: String::new()
        })
    );
    assert_eq!(select().execute().await.unwrap().all(), Ok(vec![(7,)]));
    let mut stream = select().fetch_stream().await.unwrap();
    assert_eq!(stream.try_next().await.unwrap(), Some((7,)));
    assert_eq!(stream.try_next().await.unwrap(), None);
}

#[tokio::test]
async fn rows_that_do_not_fit_are_explained() {
    let cluster = paging(&[&[1], &[2, 300], &[3]]);
    let client = client(&cluster).await;
    let select = || client.cql("SELECT").bind((1, 2));
    for (failure, message) in [
        (
            select().fetch_one::<(i32,)>().await.unwrap_err(),
            "expected one row, got several",
        ),
        (
            select().fetch_all::<(i32, i32)>().await.unwrap_err(),
            "cannot read the columns (k) as a tuple of length 2",
        ),
        (
            select()
                .fetch_all::<Key<Option<String>>>()
                .await
                .unwrap_err(),
            "column 'k': cannot read int as Option<String>",
        ),
    ] {
        assert!(failure.to_string().starts_with(message), "{failure}");
    }
    let mut stream = select().fetch_stream::<(i8,)>().await.unwrap();
    for number in [1, 2] {
        assert_eq!(stream.try_next().await.unwrap(), Some((number,)));
    }
    assert!(
        stream
            .try_next()
            .await
            .unwrap_err()
            .to_string()
            .ends_with("300 is out of range for i8")
    );
    assert_eq!(stream.try_next().await.unwrap(), None);
}

#[tokio::test]
async fn types_are_checked_although_the_result_is_empty() {
    let cluster = paging(&[&[], &[]]);
    let client = client(&cluster).await;
    let select = || client.cql("SELECT").bind((1, 2));
    assert_eq!(select().fetch_optional::<(i64,)>().await.unwrap(), None);
    assert_eq!(select().fetch_optional::<Key<i8>>().await.unwrap(), None);
    let failure = select().fetch_all::<(i32, i32)>().await.unwrap_err();
    assert_eq!(
        failure.to_string(),
        "cannot read the columns (k) as a tuple of length 2"
    );

    let mismatch = "column 'k': cannot read int as String: expected text";
    let failure = select().fetch_optional::<Key<String>>().await.unwrap_err();
    assert_eq!(failure.to_string(), mismatch);
    let mut stream = select().fetch_stream::<(String,)>().await.unwrap();
    assert_eq!(stream.try_next().await.unwrap_err().to_string(), mismatch);
    let response = select().execute().await.unwrap();
    assert_eq!(
        response.all::<(String,)>().unwrap_err().to_string(),
        mismatch
    );
}

#[tokio::test]
async fn result_of_a_write_fits_every_type() {
    let cluster = MockCluster::start(1, |_, request| answer(request));
    let client = client(&cluster).await;
    let insert = client.cql("INSERT").bind((1, 2));
    assert_eq!(insert.fetch_optional::<Key<String>>().await.unwrap(), None);
}

#[tokio::test]
async fn values_that_do_not_fit_are_explained_and_not_sent() {
    #[derive(Params)]
    struct Extra<'a> {
        k: i32,
        v: i32,
        r#type: &'a str,
    }
    #[derive(Params)]
    struct Short {
        k: i32,
    }
    let cluster = MockCluster::start(1, |_, request| answer(request));
    let client = client(&cluster).await;
    let cases: [(&(dyn Params + Sync), &str); 5] = [
        (&(1,), "expected 2 values for the bind markers, got 1"),
        (&(1, "2"), "bind marker 'v': cannot bind str to int"),
        (
            &(1_u64 << 31, 2),
            "bind marker 'k': cannot bind u64 to int: 2147483648 is out of range",
        ),
        (&Short { k: 1 }, "no value was given for bind marker 'v'"),
        (
            &Extra {
                k: 1,
                v: 2,
                r#type: "",
            },
            "the statement has no bind marker 'type'",
        ),
    ];
    for (params, message) in cases {
        let failure = client
            .cql("INSERT")
            .bind(params)
            .execute()
            .await
            .unwrap_err();
        assert_eq!(failure.to_string(), message);
        assert_eq!(failure.outcome(), Outcome::Failed);
    }
    assert_eq!(cluster.executions(), []);
}

#[tokio::test]
async fn statement_is_prepared_once_for_each_keyspace_and_schema_and_routed_by_token() {
    let cluster = MockCluster::start(3, |_, request| answer(request));
    let client = client(&cluster).await;
    let insert = || client.cql("INSERT").bind((1, 2));
    try_join_all((0..20).map(|_| insert().execute()))
        .await
        .unwrap();
    assert_eq!(client.metrics().prepares, 1);
    assert_eq!(cluster.executed_on(), [cluster.executed_on()[0]; 20]);
    insert().keyspace("other").execute().await.unwrap();
    assert_eq!(client.metrics().prepares, 2);
    cluster.change(|snapshot| snapshot.keyspaces[0].tables[0].columns.truncate(2));
    client
        .cluster_changes()
        .wait_for(|view| view.epoch == 2)
        .await
        .unwrap();
    insert().execute().await.unwrap();
    assert_eq!(client.metrics().prepares, 3);
}

#[tokio::test]
async fn full_cache_keeps_the_statement_in_use() {
    let cluster = MockCluster::start(1, |_, request| answer(request));
    let client = builder(&cluster)
        .cached_statements_max(8)
        .build()
        .await
        .unwrap();
    for number in (0..30).chain([0]) {
        client.cql("INSERT").bind((1, 2)).execute().await.unwrap();
        client
            .cql(format!("INSERT {number}"))
            .bind((1, 2))
            .execute()
            .await
            .unwrap();
    }
    assert_eq!(client.metrics().prepares, 32);
}

#[tokio::test]
async fn every_call_binds_again_after_an_unannounced_change_of_a_type() {
    #[derive(crate::UserType)]
    struct Point {
        x: i32,
    }
    // The field x is the first one in even versions, and the second one in odd versions.
    static VERSION: AtomicU64 = AtomicU64::new(1);
    let cluster = MockCluster::start(1, |_, request| {
        let version = VERSION.load(Ordering::SeqCst);
        let (options, values) = match request {
            Request::Execute(request) => (&request.options, &request.values),
            Request::Batch(batch) => (&batch.options, &batch.statements[0].values),
            _ => {
                let mut fields = ["x", "y"].map(|name| proto::user_type::Field {
                    name: name.to_owned(),
                    r#type: "int".to_owned(),
                });
                fields.rotate_left(version as usize % 2);
                let mut marker = column("p");
                marker.r#type = "point".to_owned();
                marker.user_types.push(proto::UserType {
                    keyspace: "shop".to_owned(),
                    name: "point".to_owned(),
                    fields: fields.into(),
                });
                return Action::Answer(Response::Prepare(proto::PrepareResponse {
                    id: ID.into(),
                    markers: vec![marker],
                    marker_digest: version,
                    ..Default::default()
                }));
            }
        };
        let options = options.as_ref().unwrap();
        if ![0, version].contains(&options.marker_digest) {
            return Action::Refuse(RequestError::Unprepared(ID.into()));
        }
        let Some(proto::value::Kind::Parts(point)) = &values[0].kind else {
            panic!("{values:?}")
        };
        VERSION.fetch_add(1, Ordering::SeqCst);
        let is_right = point.parts[version as usize % 2] == integer(7)
            && options.timestamp == Some(5)
            && !options.operation_repeated;
        rows([is_right.into()], "")
    });
    let client = client(&cluster).await;
    let call = || client.cql("INSERT").bind((Point { x: 7 },)).timestamp(5);
    assert_eq!(call().execute().await.unwrap().one(), Ok((1,)));
    assert_eq!(call().fetch_page().await.unwrap().one(), Ok((1,)));
    assert_eq!(call().fetch_one::<(i32,)>().await.unwrap(), (1,));
    let mut stream = call().fetch_stream().await.unwrap();
    assert_eq!(stream.try_next().await.unwrap(), Some((1,)));
    let batch = client
        .cql_batch()
        .statement("INSERT", (Point { x: 7 },))
        .timestamp(5);
    assert_eq!(batch.execute().await.unwrap().one(), Ok((1,)));

    client
        .cql("UPDATE")
        .bind((Point { x: 7 },))
        .execute()
        .await
        .unwrap();
    let key = Operation::new();
    let keyed = || call().idempotency_key(key.clone()).execute();
    assert_eq!(keyed().await.unwrap().one(), Ok((1,)));
    assert!(client.inner.statements.get("", "UPDATE").is_some());
    // The first call may have taken effect, so the second must not be sent as a new one.
    assert_ne!(keyed().await.unwrap_err().outcome(), Outcome::Failed);
}
