//! Tests of the number and names of the exported series.

use super::*;
use crate::testing::with_nodes;

#[test]
fn hundreds_of_tables_make_fewer_than_ten_thousand_series() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, 0);
        for number in 0..2 * NAMED_MAX {
            cluster.publish(
                &cluster.changed(&format!("CREATE TABLE ks.t{number} (k int PRIMARY KEY)")),
            );
        }
        let mut samples = Samples::default();
        cluster.node(1).read_metrics(&mut samples);
        let text = samples.text();
        assert!(text.lines().count() < 10_000, "{}", text.lines().count());
        let of_others = "quorate_table_duration_seconds_bucket{keyspace=\"_others\",table=\"_others\",operation=\"read\"";
        assert_eq!(text.matches(of_others).count(), 9);
    });
}

#[test]
fn ranges_at_risk_is_exported_under_both_names() {
    with_nodes(1, async |cluster| {
        cluster.create_table(1, 0);
        let mut samples = Samples::default();
        cluster.node(1).read_metrics(&mut samples);
        let text = samples.text();
        for name in [
            "quorate_ranges_at_risk",
            "quorate_ranges_one_failure_from_it",
        ] {
            let series = format!("\n{name}{{keyspace=\"ks\"}} 0\n");
            assert!(text.contains(&series), "{text}");
        }
    });
}
