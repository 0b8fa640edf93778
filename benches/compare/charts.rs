//! Draws results as SVG charts for the documentation.

use anyhow::Context;
use std::fmt::Write;
use std::path::{Path, PathBuf};

/// The colours of Quorate and Cassandra.
const COLOURS: [&str; 2] = ["#2a7f62", "#c0783c"];
const WIDTH: f64 = 820.0;
/// The x coordinate at which bars begin.
const LEFT: f64 = 300.0;
const BAR: f64 = 11.0;

/// A labelled group of bars.
pub(crate) struct Bar {
    pub(crate) name: String,
    /// One value for each series.
    pub(crate) values: Vec<f64>,
}

/// Creates the output directory for charts in the build directory.
pub(crate) fn folder() -> anyhow::Result<PathBuf> {
    let profile = quorate_benches::nodes::profile_directory()?;
    let build = profile.parent().context("no build folder")?;
    let folder = build.join("pictures");
    std::fs::create_dir_all(&folder)?;
    eprintln!("    pictures are put into {}", folder.display());
    Ok(folder)
}

/// Draws a horizontal bar chart. The scale is logarithmic, because the values differ widely.
pub(crate) fn bars(
    folder: &Path,
    file: &str,
    title: &str,
    series: &[&str],
    bars: &[Bar],
) -> anyhow::Result<()> {
    let values = || bars.iter().flat_map(|bar| &bar.values).copied();
    let least = values().fold(f64::MAX, f64::min).max(0.01);
    let most = values().fold(least, f64::max);
    let length = |value: f64| {
        let share = (value.max(least) / least).ln() / (most / least).ln().max(1e-9);
        20.0 + share * (WIDTH - LEFT - 110.0)
    };
    let title = format!("{title} (logarithmic scale)");
    let group = BAR * series.len() as f64 + 8.0;
    let mut drawn = String::new();
    for (number, bar) in bars.iter().enumerate() {
        let top = 58.0 + group * number as f64;
        let middle = top + BAR * series.len() as f64 / 2.0 + 4.0;
        text(&mut drawn, LEFT - 8.0, middle, "end", &bar.name)?;
        for (place, (value, colour)) in bar.values.iter().zip(COLOURS).enumerate() {
            let (top, length) = (top + BAR * place as f64, length(*value));
            writeln!(
                drawn,
                r#"<rect x="{LEFT}" y="{top:.1}" width="{length:.1}" height="{:.1}" fill="{colour}"/>"#,
                BAR - 1.0
            )?;
            text(
                &mut drawn,
                LEFT + length + 5.0,
                top + 9.0,
                "start",
                &short(*value),
            )?;
        }
    }
    save(
        folder,
        file,
        &title,
        series,
        66.0 + group * bars.len() as f64,
        &drawn,
    )
}

/// Draws a line chart whose y axis starts at zero.
pub(crate) fn lines(
    folder: &Path,
    file: &str,
    title: &str,
    series: &[&str],
    lines: &[Vec<f64>],
) -> anyhow::Result<()> {
    let most = lines.iter().flatten().copied().fold(0.1, f64::max);
    let (left, right, top, bottom) = (50.0, WIDTH - 20.0, 62.0, 262.0);
    let mut drawn = String::new();
    for share in [0.0, 0.5, 1.0] {
        let y = bottom - share * (bottom - top);
        writeln!(
            drawn,
            r##"<path d="M{left} {y:.1}H{right}" stroke="#ccc"/>"##
        )?;
        text(&mut drawn, left - 6.0, y + 4.0, "end", &short(share * most))?;
    }
    for (line, colour) in lines.iter().zip(COLOURS) {
        let step = (right - left) / (line.len().max(2) - 1) as f64;
        let points = line.iter().enumerate().map(|(number, value)| {
            let y = bottom - value / most * (bottom - top);
            format!("{:.1},{y:.1}", left + step * number as f64)
        });
        let points: Vec<String> = points.collect();
        writeln!(
            drawn,
            r#"<polyline points="{}" fill="none" stroke="{colour}" stroke-width="2.5"/>"#,
            points.join(" ")
        )?;
    }
    save(folder, file, title, series, bottom + 16.0, &drawn)
}

fn text(out: &mut String, x: f64, y: f64, anchor: &str, label: &str) -> std::fmt::Result {
    writeln!(
        out,
        r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{label}</text>"#
    )
}

fn short(value: f64) -> String {
    if value >= 100.0 {
        format!("{value:.0}")
    } else if value >= 10.0 {
        format!("{value:.1}")
    } else {
        format!("{value:.2}")
    }
}

fn save(
    folder: &Path,
    file: &str,
    title: &str,
    series: &[&str],
    height: f64,
    drawn: &str,
) -> anyhow::Result<()> {
    let mut whole = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height:.0}" font-family="sans-serif" font-size="11" fill="#222">
<rect width="100%" height="100%" fill="#fff"/>
<text x="16" y="22" font-size="14" font-weight="bold">{title}</text>
"##
    );
    for (number, (name, colour)) in series.iter().zip(COLOURS).enumerate() {
        let x = 16.0 + 100.0 * number as f64;
        writeln!(
            whole,
            r#"<rect x="{x}" y="33" width="11" height="11" fill="{colour}"/>"#
        )?;
        text(&mut whole, x + 16.0, 43.0, "start", name)?;
    }
    whole += drawn;
    whole += "</svg>\n";
    std::fs::write(folder.join(format!("{file}.svg")), whole)?;
    Ok(())
}
