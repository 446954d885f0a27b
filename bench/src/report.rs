//! The report: a Markdown page with one table.
use std::process::Command;

/// One row of the table.
pub struct Row {
    pub figure: String,
    pub who: String,
    pub median: String,
    pub p99: String,
    /// The time in PING round trips, or compared with portalock, as the cell says.
    pub ratio: String,
    pub target: String,
    pub met: Option<bool>,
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

pub fn page(rows: &[Row], server: &str, quick: bool) -> String {
    let mut text = String::from("# Performance\n\n");
    text += &format!(
        "`./dev bench --save` writes this page.{} {}.\n\n",
        if quick { " This run used `--quick`. It was too short for reliable figures." } else { "" },
        said("date", &["-u", "+%Y-%m-%d %H:%M UTC"]),
    );
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    text += &format!("- Machine: {}, {cores} cores, {}\n", processor(), said("uname", &["-sr"]));
    text += &format!(
        "- Versions: portalock 0.1.0 at {}, redis-server {server}, {}, {}, node {}\n",
        said("git", &["rev-parse", "--short", "HEAD"]),
        said("rustc", &["--version"]),
        said(&std::env::var("PORTALOCK_BENCH_PYTHON").unwrap_or_default(), &["--version"]),
        said("node", &["--version"]),
    );
    text += "- Other locks: portalocker 4.5.0, redis 8.1.0 and python-redis-lock 4.0.1 (Python), redlock 4.2.0 \
             (npm), rslock 0.10 (Rust),\n  and `minimal`: `SET NX PX` and `EVALSHA` on one connection (Rust), \
             which tries again after 1 ms. Their leases are 10 s.\n";
    text += "- All locks use one redis-server over loopback TCP.\n";
    text += "- RTT is the median time of a PING on a plain blocking socket, measured before each pair of \
             portalock. The other locks\n  in Rust have the same PING before each pair.\n";
    text += "- The rounds of pairs, of cold acquires and of the languages take turns. All other figures are \
             measured one lock\n  after the other.\n\n";
    text += "A pair of portalock is two pipelines. The first has CLIENT SETNAME, SUBSCRIBE and PUBSUB NUMSUB, and \
             portalock waits\nfor its replies. The second has UNSUBSCRIBE, PUBLISH and CLIENT SETNAME, and \
             portalock does not wait. The figure\n`commands per pair` shows what the other locks send, with \
             the commands in their scripts.\n\n";
    text += "The figures for one core are those of pairs while the server and the client are pinned to one \
             processor. They show the\nprocessor time of both, beside that of the same bytes on a blocking \
             socket. Before each of the acquires, the server\nhas finished the last release, which portalock does not \
             wait for.\n\n";
    text += "The figures for pairs, for the languages and for the command are those of the library in the packages, which \
             the\ncompiler has optimised with a profile (`./dev profile`). All other figures are those of the Rust \
             crate, unless\ntheir row says otherwise.\n\n";
    text += "Where the time of an acquire on one core goes: about three quarters are the server and the system, which carry \
             the\nbytes. The rest are a read of the replies to the last release, and about 11,000 instructions of the \
             library. They are\nslow, because the server and the system have meanwhile used the caches. No function \
             has more than an eighth of them.\n\n";
    text += "Where the time of idle locks goes: a good half is the system, mostly for the write of each health check, \
             which on\nloopback includes its delivery. The library mostly waits for memory that has left the caches in \
             10 s. For thousands of\nlocks, use `shared_connection`: one check then serves them all.\n\n";
    text += "Two figures have no target in RTT, because their bytes on a bare socket can miss it: a pair (1.45 RTT), \
             and the first\nacquire of a process (a connect and 3 RTT). They are compared with these bytes.\n\n";
    text += "`pl_lock_verified_age` is measured in a loop. A rare call reads the precise clock, and so does each call \
             on a system\nwhose clock source is not the time-stamp counter of x86_64.\n\n";
    text += "A hand-over is a release and the next grant. Between two of them both processes and the server sleep for 3 \
             ms, and a\nprocessor wakes slowly. So a hand-over is compared with a PING after the same pause. The \
             server has one\nprocessor here, and all clients the other.\n\n";
    text += "If many acquires wait, each has its own connection. The bytes are all that the server writes. The \
             figures for joins and\nhand-overs leave out the cost of the waiters at rest.\n\n";
    text +=
        "| figure | lock | median | p99 | ratio | target | |\n|---|---|---:|---:|---:|---|---|\n";
    for row in rows {
        let met = row.met.map_or("", |met| if met { "met" } else { "**missed**" });
        text += &format!(
            "| {} | {} | {} | {} | {} | {} | {met} |\n",
            row.figure, row.who, row.median, row.p99, row.ratio, row.target
        );
    }
    text
}
