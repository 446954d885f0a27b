//! The results of one section, as Markdown.
use std::process::Command;

/// A table whose rows and columns are in the order of their first cells.
struct Table {
    columns: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    fn markdown(&self) -> String {
        let line = |cells: &Vec<String>| {
            let mut cells = cells.clone();
            cells.resize(self.columns.len(), String::new());
            format!("| {} |\n", cells.join(" | "))
        };
        let rule = vec!["---".to_owned(); self.columns.len()];
        [&self.columns, &rule].into_iter().chain(&self.rows).map(line).collect()
    }
}

#[derive(Default)]
pub struct Report {
    tables: Vec<Table>,
    targets: Vec<(String, bool)>,
    /// When and where the section was measured.
    origin: String,
    /// Figures for the README, each with the name of its place there.
    pub headlines: Vec<(&'static str, String)>,
    /// A picture in SVG.
    pub chart: Option<String>,
}

/// Returns the index of the item that `is_it` accepts. Appends `new` if there is none.
fn find_or_push<T>(items: &mut Vec<T>, is_it: impl Fn(&T) -> bool, new: T) -> usize {
    items.iter().position(is_it).unwrap_or_else(|| {
        items.push(new);
        items.len() - 1
    })
}

impl Report {
    pub fn new(server_version: &str, quick: bool) -> Self {
        let origin = format!(
            "Measured on {} at commit {}: {}, {} cores, {}, Redis {server_version}, Rust {}.{}",
            said("date", &["-u", "+%Y-%m-%d"]),
            said("git", &["rev-parse", "--short", "HEAD"]),
            processor(),
            std::thread::available_parallelism().map_or(0, usize::from),
            said("uname", &["-sr"]),
            said("rustc", &["--version"]).split(' ').nth(1).unwrap_or("?"),
            if quick { " **With `--quick`: a debug build, and too few samples.**" } else { "" },
        );
        Self { origin, ..Self::default() }
    }

    /// Adds the version of an interpreter that the section uses.
    pub fn interpreter(&mut self, name: &str, program: &str) {
        let version = said(program, &["--version"]);
        self.origin +=
            &format!(" {name} {}.", version.trim_start_matches(|c: char| !c.is_numeric()));
    }

    /// Begins a table. `corner` is the heading of its first column.
    pub fn table(&mut self, corner: &str) {
        self.tables.push(Table { columns: vec![corner.to_owned()], rows: Vec::new() });
    }

    /// Sets a cell of the latest table.
    pub fn cell(&mut self, row: &str, column: &str, value: String) {
        let Table { columns, rows } = self.tables.last_mut().unwrap();
        let column = find_or_push(columns, |name| name == column, column.to_owned());
        let row = find_or_push(rows, |cells| cells[0] == row, vec![row.to_owned()]);
        rows[row].resize(columns.len(), String::new());
        rows[row][column] = value;
    }

    /// Judges a target. One that is judged several times has to be met each time.
    pub fn target(&mut self, words: &str, met: bool) {
        let at = find_or_push(&mut self.targets, |old| old.0 == words, (words.to_owned(), true));
        self.targets[at].1 &= met;
    }

    fn tables(&self) -> String {
        self.tables.iter().map(|table| table.markdown() + "\n").collect()
    }

    /// Returns which targets are missed and which are met.
    pub fn verdict(&self) -> String {
        let mut text = String::new();
        for (title, met) in [("**Targets missed:**", false), ("Targets met:", true)] {
            let targets = self.targets.iter().filter(|target| target.1 == met);
            let words: Vec<_> = targets.map(|target| target.0.as_str()).collect();
            if !words.is_empty() {
                text += &format!("{title} {}.\n\n", words.join(";\n"));
            }
        }
        text
    }

    /// Returns what a page shows: the tables and their origin.
    pub fn markdown(&self) -> String {
        format!("{}<sub>{}</sub>\n", self.tables(), self.origin)
    }
}

/// Formats nanoseconds, with two or three digits.
pub fn time(ns: f64) -> String {
    let units = [(1e9, "s"), (1e6, "ms"), (1e3, "µs")];
    let (size, unit) = units.into_iter().find(|(size, _)| ns >= *size).unwrap_or((1.0, "ns"));
    let value = ns / size;
    format!("{value:.0$} {unit}", usize::from(value < 100.0 && size > 1.0))
}

fn said(program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).output();
    output.map_or("?".into(), |o| String::from_utf8_lossy(&o.stdout).trim().to_owned())
}

fn processor() -> String {
    let text = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let name = text.lines().find_map(|line| line.strip_prefix("model name"));
    name.map_or("?".into(), |name| name.trim_start_matches([' ', '\t', ':']).to_owned())
}
