//! Puts results into the manual. A page marks each place with `<!--bench NAME-->` and `<!--end-->`.
use std::path::{Path, PathBuf};

use crate::report::Report;

/// Returns the files that show a section, each with its new text.
///
/// A run of all sections puts its `origin` on the page once. A section that is measured alone names
/// its own.
pub fn updated(
    section: &str,
    report: &Report,
    origin: &str,
    is_alone: bool,
) -> Vec<(PathBuf, String)> {
    let mut text = report.for_page();
    if text.is_empty() {
        return Vec::new();
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let read = |name: &str| (root.join(name), std::fs::read_to_string(root.join(name)).unwrap());
    let mut readme = read("README.md");
    let mut pages = ["docs/performance.md", "docs/internals/measurements.md"].map(read).into_iter();
    let page = pages.find(|(_, text)| text.contains(&format!("<!--bench {section}-->")));
    let mut page = page.unwrap_or_else(|| panic!("no page has a place for {section}"));
    for (name, value) in &report.headlines {
        assert!(fill(&mut readme.1, name, value), "README.md has no place for {name}");
    }
    if is_alone {
        text += &format!("<sub>{origin}</sub>\n\n");
    } else {
        assert!(
            fill(&mut page.1, "origin", &format!("\n\n{origin}\n\n")),
            "no place for the origin"
        );
    }
    let mut files = Vec::new();
    if let Some(chart) = &report.chart {
        let path = format!("pictures/{section}.svg");
        text = format!("![The medians of the next table, as a chart]({path})\n\n{text}");
        files.push((root.join("docs").join(path), chart.clone()));
    }
    fill(&mut page.1, section, &format!("\n\n{text}"));
    files.extend([readme, page]);
    files
}

/// Replaces the text of a place. Returns whether the page has this place.
fn fill(page: &mut String, name: &str, text: &str) -> bool {
    let mark = format!("<!--bench {name}-->");
    let Some(start) = page.find(&mark).map(|at| at + mark.len()) else { return false };
    let end = page[start..].find("<!--").map_or(page.len(), |length| start + length);
    assert!(page[end..].starts_with("<!--end-->"), "{mark} has no end");
    page.replace_range(start..end, text);
    true
}
