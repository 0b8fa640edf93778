//! The files of the web client and the runbooks, which are embedded in the binary. They contain no data, so they need
//! no login.

use quorate_cli::runbooks;
use quorate_http::{HttpRequest, Page, StatusCode, header};

pub(crate) const PREFIX: &str = "/console/";

macro_rules! assets {
    ($($content_type:literal { $($path:literal)* })*) => {
        /// The path, content type and contents of each file.
        const ASSETS: &[(&str, &str, &[u8])] =
            &[$($(($path, $content_type, include_bytes!(concat!("../assets/", $path))),)*)*];
    };
}

assets! {
    "text/html; charset=utf-8" { "index.html" }
    "text/css; charset=utf-8" { "console.css" "vendor/uPlot.min.css" }
    "text/plain; charset=utf-8" { "vendor/LICENSE" }
    "image/svg+xml" { "icon.svg" }
    "text/javascript; charset=utf-8" {
        "api.js" "chart.js" "dom.js" "format.js" "login.js" "main.js" "ring.js" "table.js" "widgets.js"
        "pages/consistency.js" "pages/events.js" "pages/feeds.js" "pages/nodes.js" "pages/overview.js" "pages/settings.js"
        "pages/service-levels.js" "pages/slow-queries.js" "pages/statements.js" "pages/tables.js" "pages/tasks.js"
        "pages/contention.js" "pages/disks.js" "pages/errors.js" "pages/network.js"
        "vendor/hooks.umd.js" "vendor/preact.umd.js" "vendor/uPlot.iife.min.js"
    }
}

/// Returns the content type and contents of a file. A runbook has the path that findings give it.
fn find(path: &str) -> Option<(&'static str, &'static [u8])> {
    if let Some(file) = path.strip_prefix("docs/runbooks/") {
        let text = runbooks::text(file.strip_suffix(".md")?)?;
        return Some(("text/plain; charset=utf-8", text.as_bytes()));
    }
    let &(_, content_type, contents) = ASSETS.iter().find(|(asset, ..)| *asset == path)?;
    Some((content_type, contents))
}

/// Answers a request for `/console` or a path below it.
pub(crate) fn page(request: &HttpRequest) -> Page {
    if let Err(refusal) = request.require_get() {
        return refusal;
    }
    let name = match request.path.strip_prefix(PREFIX) {
        // The location is relative, so that it also works below a proxy's path prefix.
        None => {
            return Page::plain(StatusCode::FOUND, "").with_header(header::LOCATION, "console/");
        }
        Some("") => "index.html",
        Some(name) => name,
    };
    let Some((content_type, contents)) = find(name) else {
        return Page::plain(StatusCode::NOT_FOUND, "the console has no such file\n");
    };
    let tag = format!("\"{:08x}\"", crc32fast::hash(contents));
    // A proxy that compresses the file marks its tag as weak.
    let is_cached = request.header(header::IF_NONE_MATCH).is_some_and(|tags| {
        tags == "*"
            || tags
                .split(',')
                .any(|cached| cached.trim().trim_start_matches("W/") == tag)
    });
    let page = if is_cached {
        Page::new(StatusCode::NOT_MODIFIED, content_type, "")
    } else {
        Page::new(StatusCode::OK, content_type, contents)
    };
    // The browser must revalidate, because an upgrade changes the files.
    page.with_header(header::ETAG, &tag)
        .with_header(header::CACHE_CONTROL, "no-cache")
}

#[cfg(test)]
mod tests {
    use super::{ASSETS, find};
    use ring::digest::{SHA256, digest};
    use std::fmt::Write;
    use std::path::Path;

    #[test]
    fn assets_take_less_than_250_kb() {
        let bytes: usize = ASSETS.iter().map(|(.., contents)| contents.len()).sum();
        assert!(bytes < 250_000, "{bytes} bytes");
    }

    #[test]
    fn every_script_is_embedded() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("assets");
        for directory in ["", "pages", "vendor"] {
            for entry in root.join(directory).read_dir().unwrap() {
                let file = entry.unwrap().path();
                let is_embedded = ASSETS.iter().any(|(path, ..)| root.join(path) == file);
                assert!(
                    is_embedded || file.extension().is_none_or(|it| it != "js"),
                    "{}",
                    file.display()
                );
            }
        }
    }

    #[test]
    fn runbook_is_plain_text_at_the_path_in_its_finding() {
        let (content_type, contents) = find("docs/runbooks/node-down.md").unwrap();
        assert_eq!(content_type, "text/plain; charset=utf-8");
        assert!(contents.starts_with(b"# Node down\n"));
        assert!(find("docs/runbooks/unknown.md").is_none());
        assert!(find("docs/runbooks/../guarantees.md").is_none());
    }

    #[test]
    fn vendored_files_match_their_checksums() {
        let sums = include_str!("../assets/vendor/SHA256SUMS");
        for (path, _, contents) in ASSETS {
            if let Some(name) = path.strip_prefix("vendor/") {
                let mut sum = String::new();
                for byte in digest(&SHA256, contents).as_ref() {
                    write!(sum, "{byte:02x}").unwrap();
                }
                assert!(
                    sums.contains(&format!("{sum}  {name}\n")),
                    "{path} was modified"
                );
            }
        }
    }
}
