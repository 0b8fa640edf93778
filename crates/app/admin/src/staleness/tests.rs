//! Tests of the formats of measurements and plots.

use super::*;
use proto::staleness_curve::Point;
use proto::staleness_response::Table;

/// Returns a table in which 30% of the reads at ONE are stale for more than 100 ms, and none at QUORUM.
fn table(name: &str) -> Table {
    let curve = |level: &str, share: f64| proto::StalenessCurve {
        write_level: "QUORUM".to_owned(),
        read_level: level.to_owned(),
        points: [0, 100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000]
            .map(|delay_micros| Point {
                delay_micros,
                probability: if delay_micros <= 100_000 { share } else { 0.0 },
            })
            .into(),
        detection_limit: 0.03,
        is_measured: true,
        staleness: None,
    };
    Table {
        keyspace: "shop".to_owned(),
        table: name.to_owned(),
        write_samples: 100,
        staleness: Some(proto::DurationSummary {
            p50_micros: 300_400.0,
            p99_micros: 1_500_000.0,
            max_micros: f64::INFINITY,
        }),
        levels: vec![curve("ONE", 0.3), curve("QUORUM", 0.0)],
        ..Table::default()
    }
}

#[test]
fn staleness_report_has_figures_and_a_plot_within_80_columns() {
    let response = proto::StalenessResponse {
        tables: vec![table("items")],
        unreachable: vec!["10.0.0.2:7000".to_owned()],
    };
    let text = text::staleness(&response, 900);
    for part in [
        "p50 300 ms, p99 1.50 s, max unbounded",
        "30%   < 3.0%  measured",
        "30% |*****",
        " 0% |ooooo",
        "*o*o",
        "missing: 10.0.0.2:7000",
    ] {
        assert!(text.contains(part), "{part}:\n{text}");
    }
    assert!(
        text.lines()
            .all(|line| line.len() <= 80 && !line.ends_with(' ')),
        "{text}"
    );
    let json = json::staleness(&response);
    assert_eq!(
        json.pointer("/tables/0/staleness/max_micros"),
        Some(&serde_json::Value::Null)
    );
}

#[test]
fn names_stay_text_in_a_plot() {
    let image = svg::draw(&Plot::of_levels(&table("</text><script>&\u{1b}")).unwrap());
    assert!(
        image.contains("shop.&lt;/text&gt;&lt;script&gt;&amp;\\u001b</title>"),
        "{image}"
    );
    assert!(!image.contains("<script"), "{image}");
    assert!(Plot::of_levels(&Table::default()).is_none());
}

#[test]
fn rounding_keeps_small_differences_visible() {
    for (share, expected) in [
        (0.0, "0%"),
        (0.000_42, "0.042%"),
        (1.0 / 3.0, "33%"),
        (0.999_702, "99.970%"),
        (1.0, "100%"),
    ] {
        assert_eq!(text::probability(share, None), expected);
    }
    assert_eq!(text::probability(0.0, Some(1.0)), "none seen");
    assert_eq!(text::duration(250.0), "0.25 ms");
}
