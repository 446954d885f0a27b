//! Measures portalock and other locks at the same work, and prints tables. `./dev bench` runs it.
#[path = "../../tests/support/crowd.rs"]
mod acquires;
mod chart;
mod cores;
mod crowd;
#[path = "../../tests/support/dice.rs"]
mod dice;
mod faults;
mod figures;
#[path = "../../tests/support/listener.rs"]
mod listener;
#[path = "../../tests/support/meter.rs"]
mod meter;
mod own;
mod pages;
#[path = "../../tests/support/ports.rs"]
mod ports;
mod postgres;
mod process;
#[path = "../../tests/support/proxy.rs"]
mod proxy;
mod report;
mod work;

fn us(text: &str) -> std::time::Duration {
    std::time::Duration::from_micros(text.parse().unwrap())
}

fn refuse(why: &str) -> ! {
    eprintln!("{why}");
    std::process::exit(64);
}

fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if words.first().is_some_and(|word| word == "work") {
        return work::run(&words[1..]);
    }
    let parts: Vec<&str> = words.iter().map(String::as_str).collect();
    match parts[..] {
        ["own", "hold", url, count, shared] => {
            return own::hold(url, count.parse().unwrap(), shared.parse().unwrap());
        }
        ["own", "check-sockets", url, count] => {
            return own::check_sockets(url, count.parse().unwrap());
        }
        ["own", "is-held", url, count] => return own::ask_is_held(url, count.parse().unwrap()),
        ["own", "member", who, url] => return faults::member::run(who, url),
        ["own", "crowd", url, name, count, shared, gap_us] => {
            return crowd::wait(url, name, count.parse().unwrap(), shared == "1", us(gap_us));
        }
        _ => {}
    }
    let (mut quick, mut save, mut only) = (false, false, Vec::new());
    let mut rest = parts.iter();
    while let Some(word) = rest.next() {
        match *word {
            "--quick" => quick = true,
            "--save" => save = true,
            "--only" if rest.len() > 0 => only.extend(rest.next().copied()),
            _ => refuse(&format!("unknown option {word}: use --quick, --save or --only SECTION")),
        }
    }
    let names = figures::SECTIONS.map(|(name, _)| name);
    if let Some(unknown) = only.iter().find(|name| !names.contains(name)) {
        refuse(&format!("unknown section {unknown}: use {}", names.join(", ")));
    }
    own::raise_file_limit();

    let origin = report::origin(&process::Server::start().version(), quick);
    println!("{origin}\n");
    let mut failed = Vec::new();
    for (name, steps) in figures::SECTIONS {
        if !only.is_empty() && !only.contains(&name) {
            continue;
        }
        // The languages share one processor with the server, and a runtime that yields would give
        // it to the spinning thread.
        let _awake = (!quick && name != "languages").then(cores::keep_awake);
        let (origin, is_alone) = (origin.clone(), !only.is_empty());
        // A section that fails takes its processes with it, and the others still run.
        let section = std::thread::spawn(move || {
            let begun = std::time::Instant::now();
            let report = figures::measure(steps, quick);
            println!("## {name}\n\n{}{}", report.in_full(), report.verdict());
            eprintln!("{name}: {:.1} s", begun.elapsed().as_secs_f64());
            // Each run checks that the pages have a place for its figures.
            let files = pages::updated(name, &report, &origin, is_alone);
            if save {
                assert!(report.thin_rows.is_empty(), "too few samples: {:?}", report.thin_rows);
                for (path, text) in &files {
                    std::fs::write(path, text).unwrap();
                }
            }
        });
        if section.join().is_err() {
            failed.push(name);
        }
    }
    assert!(failed.is_empty(), "these sections have failed: {}", failed.join(", "));
}
