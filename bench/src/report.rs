//! The results of one section, as Markdown.
use std::process::Command;

/// A table whose rows and columns are in the order of their first cells.
struct Table {
    columns: Vec<String>,
    rows: Vec<Vec<String>>,
    /// The names of the rows and columns that the page leaves out. That of the first column stands
    /// for the whole table.
    details: Vec<String>,
}

impl Table {
    /// Returns the table without these rows and columns.
    fn markdown(&self, left_out: &[String]) -> String {
        if left_out.contains(&self.columns[0]) {
            return String::new();
        }
        let line = |cells: &Vec<String>| {
            let shown = (0..self.columns.len()).filter(|at| !left_out.contains(&self.columns[*at]));
            let cells = Vec::from_iter(shown.map(|at| cells.get(at).map_or("", String::as_str)));
            format!("| {} |\n", cells.join(" | "))
        };
        let rule = vec!["---".to_owned(); self.columns.len()];
        let rows = self.rows.iter().filter(|cells| !left_out.contains(&cells[0]));
        [&self.columns, &rule].into_iter().chain(rows).map(line).collect::<String>() + "\n"
    }
}

#[derive(Default)]
pub struct Report {
    tables: Vec<Table>,
    targets: Vec<(String, bool)>,
    /// Figures for the README, each with the name of its place there.
    pub headlines: Vec<(&'static str, String)>,
    /// The rows of the page that have too few samples to be saved.
    pub thin_rows: Vec<String>,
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

/// Says when and where this run measures.
pub fn origin(server_version: &str, quick: bool) -> String {
    let version = |program: &str| {
        let said = said(program, &["--version"]);
        let from_number = said.trim_start_matches(|c: char| !c.is_numeric());
        from_number.split(' ').next().unwrap_or_default().to_owned()
    };
    format!(
        "Measured on {} at commit {}: {}, {} cores, {}, Redis {server_version}, Rust {}, Python {}, Node.js {}.{}",
        said("date", &["-u", "+%Y-%m-%d"]),
        said("git", &["rev-parse", "--short", "HEAD"]),
        processor(),
        std::thread::available_parallelism().map_or(0, usize::from),
        said("uname", &["-sr"]),
        version("rustc"),
        version(&std::env::var("PORTALOCK_BENCH_PYTHON").unwrap_or_default()),
        version("node"),
        if quick { " **With `--quick`: a debug build, and too few samples.**" } else { "" },
    )
}

impl Report {
    /// Begins a table. `corner` is the heading of its first column.
    pub fn table(&mut self, corner: &str) {
        let columns = vec![corner.to_owned()];
        self.tables.push(Table { columns, rows: Vec::new(), details: Vec::new() });
    }

    /// Begins a table that is printed, but not written to the page.
    pub fn table_of_details(&mut self, corner: &str) {
        self.table(corner);
        self.details(&[corner]);
    }

    /// Names rows and columns of the latest table that are printed, but not written to the page.
    pub fn details(&mut self, names: &[&str]) {
        self.tables.last_mut().unwrap().details.extend(names.iter().map(|name| (*name).to_owned()));
    }

    /// Sets a cell of the latest table.
    pub fn cell(&mut self, row: &str, column: &str, value: String) {
        let Table { columns, rows, .. } = self.tables.last_mut().unwrap();
        let column = find_or_push(columns, |name| name == column, column.to_owned());
        let row = find_or_push(rows, |cells| cells[0] == row, vec![row.to_owned()]);
        rows[row].resize(columns.len(), String::new());
        rows[row][column] = value;
    }

    /// Notes that a row of the latest table has too few samples, unless the page leaves it out.
    pub fn note_too_few(&mut self, row: &str) {
        let Table { columns, details, .. } = self.tables.last().unwrap();
        if !details.iter().any(|name| name == row || *name == columns[0]) {
            self.thin_rows.push(row.to_owned());
        }
    }

    /// Judges a target. One that is judged several times has to be met each time.
    pub fn target(&mut self, words: &str, met: bool) {
        let at = find_or_push(&mut self.targets, |old| old.0 == words, (words.to_owned(), true));
        self.targets[at].1 &= met;
    }

    /// Returns the tables with all details.
    pub fn in_full(&self) -> String {
        self.tables.iter().map(|table| table.markdown(&[])).collect()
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

    /// Returns what a page shows of the tables.
    pub fn for_page(&self) -> String {
        self.tables.iter().map(|table| table.markdown(&table.details)).collect()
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
