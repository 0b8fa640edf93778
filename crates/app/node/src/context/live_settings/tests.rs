//! Tests that live settings take effect on running nodes, and leave internal work intact.

use crate::testing::{Faults, TestCluster, host, with_config, with_nodes};
use crate::{NodeConfig, World};
use quorate_cluster::{ClusterValue, Setting, Transformation};
use quorate_diagnostics::settings::SettingSource;
use quorate_types::ConsistencyLevel::{All, One};
use quorate_types::RequestError;
use std::time::Duration;

const INSERT: &str = "INSERT INTO ks.t (k, v) VALUES (1, 1)";

/// Publishes the cluster's value of a setting on all nodes, or removes it.
pub(crate) fn set(cluster: &TestCluster, name: &str, text: Option<&str>) {
    cluster.finalize();
    let change = Transformation::ChangeSetting {
        name: name.to_owned(),
        value: text.map(|text| ClusterValue {
            value: Setting::named(name).unwrap().parse(text).unwrap(),
            author: None,
            changed_at_ms: 1,
        }),
    };
    cluster.publish(&cluster.node(1).current_metadata().apply(&change).unwrap().0);
}

#[test]
fn catalogue_and_configuration_have_the_same_defaults() {
    for setting in Setting::ALL {
        assert_eq!(
            NodeConfig::default().local_value(setting),
            setting.default_value(),
            "{setting:?}"
        );
    }
}

#[test]
fn cluster_timeout_overrides_the_local_one_up_to_half_the_purge_delay() {
    let config = NodeConfig {
        read_timeout: Duration::from_secs(1),
        purge_delay: Duration::from_secs(8),
        ..NodeConfig::default()
    };
    with_config(1, 0, &config, async |cluster| {
        let node = cluster.node(1);
        for (text, millis, source) in [
            (Some("3s"), 3_000, SettingSource::Cluster),
            (Some("30s"), 4_000, SettingSource::Cluster),
            (None, 1_000, SettingSource::Local),
        ] {
            set(cluster, "read_timeout_ms", text);
            assert_eq!(node.context().live.get(Setting::ReadTimeout), millis);
            let report = node
                .context()
                .live
                .setting_report(Setting::ReadTimeout, &node.current_metadata());
            assert_eq!((report.value, report.source), (millis.to_string(), source));
        }
    });
}

#[test]
fn live_timeouts_set_the_deadlines_of_client_requests() {
    for (name, statement) in [
        ("write_timeout_ms", INSERT),
        ("read_timeout_ms", "SELECT * FROM ks.t WHERE k = 1"),
        ("range_timeout_ms", "SELECT * FROM ks.t"),
    ] {
        with_nodes(2, async |cluster| {
            cluster.create_table(2, 0);
            cluster.node(2).engine().set_faults(Faults {
                writes_stall: true,
                read_delay: Some((cluster.clone(), Duration::from_mins(1))),
                ..Faults::default()
            });
            for seconds in [20, 1] {
                set(cluster, name, Some(&format!("{seconds}s")));
                let started = cluster.node(1).now();
                let error = cluster.execute(1, statement, All).await.unwrap_err();
                assert!(
                    matches!(
                        error,
                        RequestError::ReadTimeout { .. } | RequestError::WriteTimeout { .. }
                    ),
                    "{name}: {error}"
                );
                assert_eq!(
                    cluster.node(1).now().since(started).as_secs(),
                    seconds,
                    "{name}"
                );
            }
        });
    }
}

#[test]
fn recovery_outlasts_a_write_timeout_that_has_been_reset() {
    with_nodes(2, async |cluster| {
        set(cluster, "write_timeout_ms", Some("20s"));
        set(cluster, "write_timeout_ms", None);
        let node = cluster.node(2);
        let started = node.now();
        node.context().live.outlast_live_write_timeout().await;
        assert_eq!(
            node.now().since(started) + node.config().write_timeout,
            Duration::from_secs(20),
            "LS2"
        );
    });
}

#[test]
fn hints_follow_the_live_rate_and_ignore_the_live_timeout() {
    const HINTS: usize = 12;
    with_nodes(2, async |cluster| {
        cluster.create_table(2, 864_000);
        cluster.publish(&cluster.changed("ALTER TABLE ks.t ADD s text"));
        cluster.set_up(2, false);
        for key in 0..HINTS {
            let text = format!(
                "INSERT INTO ks.t (k, s) VALUES ({key}, '{}')",
                "x".repeat(300_000)
            );
            cluster.execute(1, &text, One).await.unwrap();
        }
        set(cluster, "write_timeout_ms", Some("10"));
        set(cluster, "hint_bytes_per_second", Some("64KiB"));
        cluster.set_latency(Duration::from_millis(20));
        cluster.set_up(2, true);
        let node = cluster.node(1);
        cluster.sleep(Duration::from_secs(1)).await;
        node.world()
            .spawn(node.hint_dispatcher().clone().dispatch_hints());
        cluster.sleep(Duration::from_secs(2)).await;
        let left = node.engine().hints_for(host(2));
        assert!((1..HINTS).contains(&left), "{left}");
        set(cluster, "hint_bytes_per_second", None);
        cluster.sleep(Duration::from_secs(2)).await;
        assert_eq!(node.engine().hints_for(host(2)), 0);
    });
}

#[test]
fn repair_follows_a_new_interval_without_finishing_its_pause() {
    for first in ["0", "365d"] {
        with_nodes(3, async |cluster| {
            let table = cluster.create_table(3, 864_000);
            set(cluster, "repair_interval_ms", Some(first));
            for node in cluster.nodes() {
                node.world().spawn(node.repairer().clone().repair_rounds());
            }
            cluster.sleep(Duration::from_hours(25)).await;
            assert!(
                cluster.node(1).repairer().status(&table).unproved > 0,
                "{first}"
            );
            set(cluster, "repair_interval_ms", Some("1h"));
            cluster.sleep(Duration::from_hours(2)).await;
            assert_eq!(
                cluster.node(1).repairer().status(&table).unproved,
                0,
                "{first}"
            );
        });
    }
}
