//! Draws a plot as an SVG image.

use super::plot::{DECADES, INTERVALS, Plot, TIME_LABELS, TIME_TITLE};
use std::fmt::Write;

const WIDTH: f64 = 720.0;
/// The edges of the area inside the axes.
const LEFT: f64 = 64.0;
const RIGHT: f64 = 690.0;
const TOP: f64 = 52.0;
const BOTTOM: f64 = 292.0;
const LINE_HEIGHT: f64 = 22.0;
/// The colour (from the Okabe-Ito palette) and dash pattern of each curve. Dashes keep overlapping curves visible.
const STYLES: [(&str, &str); 7] = [
    ("#d55e00", "none"),
    ("#0072b2", "9 6"),
    ("#e69f00", "5 5"),
    ("#009e73", "2 4"),
    ("#cc79a7", "12 4 2 4"),
    ("#56b4e9", "5 10"),
    ("#000000", "2 9"),
];
const GRID: &str = r##"stroke="#dddddd""##;

pub(super) fn draw(plot: &Plot) -> String {
    let legend_top = BOTTOM + 3.3 * LINE_HEIGHT;
    let height = (legend_top + plot.series.len() as f64 * LINE_HEIGHT).round();
    let title = escape(&plot.title);
    let mut svg = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img" font-family="sans-serif" font-size="13">
<title>{title}</title>
<rect width="100%" height="100%" fill="white"/>
<text x="{LEFT}" y="30" font-size="16" font-weight="bold">{title}</text>
"#
    );
    draw_axes(&mut svg, plot);
    for (index, (series, (colour, dashes))) in plot.series.iter().zip(STYLES).enumerate() {
        let style = format!(r#"stroke="{colour}" stroke-width="2.5" stroke-dasharray="{dashes}""#);
        let points: Vec<_> = series
            .points
            .iter()
            .map(|(position, percent)| (x_of(*position), y_of(percent / plot.top)))
            .collect();
        line(&mut svg, &points, &style);
        let y = legend_top + index as f64 * LINE_HEIGHT;
        line(&mut svg, &[(LEFT, y), (LEFT + 40.0, y)], &style);
        label(&mut svg, (LEFT + 50.0, y), "start", &series.name);
    }
    svg + "</svg>\n"
}

fn draw_axes(svg: &mut String, plot: &Plot) {
    for interval in 0..=INTERVALS {
        let y = y_of(interval as f64 / INTERVALS as f64);
        line(svg, &[(LEFT, y), (RIGHT, y)], GRID);
        label(
            svg,
            (LEFT - 8.0, y),
            "end",
            &plot.probability_label(interval),
        );
    }
    for (decade, text) in TIME_LABELS.into_iter().enumerate() {
        let x = x_of(decade as f64 / DECADES as f64);
        line(svg, &[(x, TOP), (x, BOTTOM)], GRID);
        label(svg, (x, BOTTOM + LINE_HEIGHT), "middle", text);
    }
    label(
        svg,
        (x_of(0.5), BOTTOM + 2.0 * LINE_HEIGHT),
        "middle",
        TIME_TITLE,
    );
}

fn x_of(fraction: f64) -> f64 {
    LEFT + fraction * (RIGHT - LEFT)
}

fn y_of(fraction: f64) -> f64 {
    BOTTOM - fraction * (BOTTOM - TOP)
}

fn line(svg: &mut String, points: &[(f64, f64)], style: &str) {
    let points: Vec<_> = points
        .iter()
        .map(|(x, y)| format!("{x:.1},{y:.1}"))
        .collect();
    let _ = writeln!(
        svg,
        r#"<polyline fill="none" {style} points="{}"/>"#,
        points.join(" ")
    );
}

fn label(svg: &mut String, (x, y): (f64, f64), anchor: &str, text: &str) {
    let _ = writeln!(
        svg,
        r#"<text x="{x:.1}" y="{y:.1}" dy="4" text-anchor="{anchor}">{}</text>"#,
        escape(text)
    );
}

/// Escapes the content of an element.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}
