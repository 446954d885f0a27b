//! Proves that `cmake --install` installs everything that users need. Programs find the library
//! through CMake and pkg-config, also after the folder was moved to a path with spaces. Other
//! projects can include the sources. The built programs run against a redis-server that each test
//! starts.
//!
//! `PORTALOCK_SERVER` names another server program.

mod as_in_the_readme;
mod deployment;
mod from_git;
mod lto;
mod static_symbols;

use std::ffi::OsStr;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::artifacts;
use crate::support::program::{Program, remove_test_variables, root};
use crate::support::{Server, die_with_parent, go};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// A project that was written for an earlier minor version.
const EARLIER: &str = "-DWANTED=0.1";
const LANGUAGES: [&str; 2] = ["c", "cpp"];
/// With these settings, cargo finds the library compiled by `./dev test`, or compiles it once for
/// all tests of this file. They are about the installation, and `./dev package test` is about
/// optimised builds. An example needs the same features of dependencies as the tests.
const ONE_BUILD: [&str; 2] = [
    "-DCMAKE_BUILD_TYPE=Debug",
    "-DPORTALOCK_CARGO_ARGS=--features=command,simulation;--example=leader",
];

/// The folder of all builds of this file. It is kept, so that later runs build less.
fn work() -> PathBuf {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("portalock install");
    std::fs::create_dir_all(&path).unwrap();
    path
}

/// Returns the argument with which a C compiler uses Rust's linker. That one links a static library
/// in a fifth of the time. Some programs are still built with the linker of the system.
fn linker() -> String {
    let rustc = Command::new("rustc").args(["--print", "target-libdir"]).output().unwrap();
    let libraries = PathBuf::from(String::from_utf8(rustc.stdout).unwrap().trim());
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("linker");
    std::fs::create_dir_all(&folder).unwrap();
    // Another process may do the same at this moment. A distribution may not have this linker.
    let _ = std::os::unix::fs::symlink(libraries.with_file_name("bin/rust-lld"), folder.join("ld"));
    format!("-B{}", folder.display())
}

/// Runs a program, checks that it succeeds, and returns its standard output.
fn run(command: &mut Command) -> String {
    die_with_parent(command);
    remove_test_variables(command);
    // Users do not have these either.
    for name in ["CARGO_TARGET_DIR", "DESTDIR", "LD_LIBRARY_PATH"] {
        if command.get_envs().all(|(set, _)| set != name) {
            command.env_remove(name);
        }
    }
    // What CMake sets for the command: a build with another value would be a new one.
    command.env("PORTALOCK_ASSETS", work().join("cargo/portalock-assets"));
    command.env("CARGO_NET_OFFLINE", "true");
    let outcome = command.output().unwrap();
    let said = String::from_utf8_lossy(&outcome.stdout).into_owned();
    let errors = String::from_utf8_lossy(&outcome.stderr);
    assert!(outcome.status.success(), "{command:?}: {}: {said}{errors}", outcome.status);
    said
}

fn cmake(args: &[&dyn AsRef<OsStr>]) -> Command {
    let mut command = Command::new("cmake");
    command.args(args.iter().map(|arg| arg.as_ref()));
    command
}

fn setting(name: &str, value: &Path) -> String {
    format!("-D{name}={}", value.display())
}

/// Only one process at a time may configure, build and install in the shared folders. The first one
/// brings there what cargo has compiled for this test.
fn lock_folders() -> File {
    let file = File::create(work().join("taken")).unwrap();
    file.lock().unwrap();
    let link = root().join("dev.d/link-dependencies");
    run(Command::new(link).args([artifacts::profile(), work().join("cargo/debug")]));
    file
}

/// Configures and builds the library in the folder with this name.
fn build(name: &str, settings: &[&str]) -> PathBuf {
    let dir = work().join(name);
    let target = setting("PORTALOCK_CARGO_TARGET_DIR", &work().join("cargo"));
    run(cmake(&[&"-S", &root(), &"-B", &dir, &target]).args(ONE_BUILD).args(settings));
    run(&mut cmake(&[&"--build", &dir, &"--parallel", &"2"]));
    dir
}

/// Removes the prefixes of processes that have ended.
fn remove_old_prefixes() {
    for entry in std::fs::read_dir(work()).unwrap().flatten() {
        let name = entry.file_name().into_string().unwrap_or_default();
        let owner = name.strip_prefix("a prefix ").and_then(|rest| rest.split(' ').next());
        let owner = owner.and_then(|pid| pid.parse::<u32>().ok());
        if owner.is_some_and(|pid| !Path::new("/proc").join(pid.to_string()).exists()) {
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
}

/// An installation for this process. It was installed in another folder and then moved.
fn installed(name: &str, settings: &[&str]) -> PathBuf {
    let _guard = lock_folders();
    let prefix = work().join(format!("a prefix {} {name}", std::process::id()));
    if !prefix.exists() {
        remove_old_prefixes();
        let build = build(name, settings);
        let first = work().join("installed here");
        let _ = std::fs::remove_dir_all(&first);
        run(&mut cmake(&[&"--install", &build, &"--prefix", &first]));
        std::fs::rename(&first, &prefix).unwrap();
    }
    prefix
}

/// An installation with the shared and the static library.
fn prefix() -> PathBuf {
    installed(
        "both",
        &["-DPORTALOCK_RPATH=ON", "-DPORTALOCK_BUILD_EXAMPLES=ON", "-DPORTALOCK_BUILD_TESTS=ON"],
    )
}

fn static_prefix() -> PathBuf {
    installed("static", &["-DBUILD_SHARED_LIBS=OFF"])
}

/// The paths of all files below a folder. Links are shown with their targets.
fn files(dir: &Path) -> Vec<String> {
    fn visit(dir: &Path, top: &Path, found: &mut Vec<String>) {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let name = path.strip_prefix(top).unwrap().display().to_string();
            match std::fs::read_link(&path) {
                Ok(target) => found.push(format!("{name} -> {}", target.display())),
                Err(_) if path.is_dir() => visit(&path, top, found),
                Err(_) => found.push(name),
            }
        }
    }
    let mut found = Vec::new();
    visit(dir, dir, &mut found);
    found.sort();
    found
}

fn expected_files() -> Vec<String> {
    let mut names = vec![
        "bin/portalock".to_owned(),
        "include/portalock.h".to_owned(),
        "include/portalock.hpp".to_owned(),
        "lib/cmake/portalock/portalockConfig.cmake".to_owned(),
        "lib/cmake/portalock/portalockConfigVersion.cmake".to_owned(),
        "lib/libportalock.a".to_owned(),
        "lib/libportalock.so -> libportalock.so.0".to_owned(),
        format!("lib/libportalock.so.0 -> libportalock.so.{VERSION}"),
        format!("lib/libportalock.so.{VERSION}"),
        "lib/pkgconfig/portalock-static.pc".to_owned(),
        "lib/pkgconfig/portalock.pc".to_owned(),
        "share/bash-completion/completions/portalock".to_owned(),
        "share/doc/portalock/LICENSE".to_owned(),
        "share/fish/vendor_completions.d/portalock.fish".to_owned(),
        "share/portalock/portalock-tsan.supp".to_owned(),
        "share/portalock/portalock-valgrind.supp".to_owned(),
        "share/zsh/site-functions/_portalock".to_owned(),
    ];
    let pages = ["", "-doctor", "-evict", "-holders", "-leader", "-list", "-reap", "-run", "-wait"];
    names.extend(pages.map(|page| format!("share/man/man1/portalock{page}.1")));
    names.sort();
    names
}

fn shared_library() -> PathBuf {
    prefix().join(format!("lib/libportalock.so.{VERSION}"))
}

fn assert_holds(program: &Path, server: &Server) {
    let said = run(Command::new(program).arg(server.url()));
    assert_eq!(said, "holds\n", "{}", program.display());
}

fn needs_the_shared_library(program: &Path) -> bool {
    let dynamic = run(Command::new("readelf").arg("-d").arg(program));
    dynamic.contains("[libportalock.so.0]")
}

/// The libraries that a program needs besides those of the C library.
fn needed_besides_libc(program: &Path) -> Vec<String> {
    let dynamic = run(Command::new("readelf").arg("-d").arg(program));
    let needed = dynamic.lines().filter(|line| line.contains("(NEEDED)"));
    let names = needed.map(|line| line.split(['[', ']']).nth(1).unwrap().to_owned());
    let of_libc = ["libc.", "libm.", "libdl.", "libpthread.", "librt.", "libutil.", "ld-linux"];
    names.filter(|name| !of_libc.iter().any(|start| name.starts_with(start))).collect()
}

#[test]
fn every_file_is_installed_in_its_place() {
    assert_eq!(files(&prefix()), expected_files());
}

#[test]
fn destdir_is_respected() {
    prefix();
    let _guard = lock_folders();
    let dir = tempfile::tempdir().unwrap();
    let stage = dir.path().join("the stage");
    let build = work().join("both");
    let mut command = cmake(&[&"--install", &build, &"--prefix", &"/opt/of its own"]);
    die_with_parent(&mut command);
    let outcome = command.env("DESTDIR", &stage).output().unwrap();
    assert!(outcome.status.success(), "{outcome:?}");
    assert_eq!(files(&stage.join("opt/of its own")), expected_files());
    assert!(!Path::new("/opt/of its own").exists());
}

#[test]
fn programs_also_record_the_plain_folder_of_the_installation() {
    prefix();
    let _guard = lock_folders();
    let dir = tempfile::tempdir().unwrap();
    let install = |prefix: &str| {
        let mut command = cmake(&[&"--install", &work().join("both"), &"--prefix", &prefix]);
        run(command.env("DESTDIR", dir.path()))
    };
    let rpaths = |prefix: &str| {
        install(prefix);
        let file = format!("{}{prefix}/lib/pkgconfig/portalock.pc", dir.path().display());
        let text = std::fs::read_to_string(file).unwrap();
        let flags = text.split_whitespace().filter_map(|flag| flag.strip_prefix("-Wl,-rpath,"));
        flags.map(str::to_owned).collect::<Vec<_>>()
    };
    for _ in 0..2 {
        assert_eq!(rpaths("/opt/locks"), ["${libdir}:/opt/locks/lib"]);
    }
    let again = install("/opt/locks");
    assert!(!again.lines().any(|line| line.contains("Installing") && line.ends_with(".pc")));

    std::os::unix::fs::symlink("opt/locks", dir.path().join("link")).unwrap();
    for prefix in ["/opt/with spaces", "/usr", "/link/../elsewhere", "/_CPack_Packages/sdk"] {
        assert_eq!(rpaths(prefix), ["${libdir}"], "{prefix}");
    }
}

#[test]
fn the_command_can_be_left_out() {
    let prefix = installed("bare", &["-DPORTALOCK_COMMAND=OFF"]);
    let names = files(&prefix);
    assert!(names.contains(&"lib/pkgconfig/portalock.pc".to_owned()), "{names:?}");
    assert!(!names.iter().any(|name| name.starts_with("bin/")), "{names:?}");
    assert!(!names.iter().any(|name| name.contains("/man") || name.contains("complet")));
}

#[test]
fn the_installed_command_runs() {
    let command = prefix().join("bin/portalock");
    let server = Server::start();
    let mut run = Command::new(&command);
    run.args(["run", "x", "-c", "echo \"$PORTALOCK_NAME\""]).env("PORTALOCK_URL", server.url());
    assert_eq!(self::run(&mut run), "x\n");
    let said = self::run(Command::new(&command).arg("--version"));
    assert_eq!(said.trim(), format!("portalock {VERSION}"));
    // The command contains the library.
    assert!(!needs_the_shared_library(&command));
    let page = std::fs::read_to_string(prefix().join("share/man/man1/portalock-run.1")).unwrap();
    assert!(page.contains("EXIT STATUS"), "{page}");
}

#[test]
fn cmake_builds_the_tests_and_examples() {
    prefix();
    let _guard = lock_folders();
    let build = work().join("both");
    assert!(build.join("portalock_c_guarded_job").exists());
    run(Command::new("ctest")
        .args(["-R", "portalock_header", "--no-tests=error"])
        .arg("--test-dir")
        .arg(&build));
}

#[test]
fn the_shared_library_exports_only_the_listed_symbols() {
    let path = shared_library();
    let table = run(Command::new("nm").args(["-D", "--defined-only"]).arg(&path));
    let names = table.lines().filter_map(|line| line.split(' ').nth(2));
    let mut exported: Vec<_> = names.map(|name| format!("{name}\n")).collect();
    exported.sort();
    let list = std::fs::read_to_string(root().join("include/portalock.symbols")).unwrap();
    assert_eq!(exported.concat(), list);
}

/// The library may need only the C library and the library with which Rust unwinds.
#[test]
fn the_shared_library_needs_only_system_libraries() {
    let dynamic = run(Command::new("readelf").arg("-d").arg(shared_library()));
    let named = |kind: &str| -> Vec<&str> {
        let lines = dynamic.lines().filter(|line| line.contains(kind));
        lines.map(|line| line.split(['[', ']']).nth(1).unwrap()).collect()
    };
    assert_eq!(named("(SONAME)"), ["libportalock.so.0"]);
    let known = ["libc.so.", "libgcc_s.so.", "libm.so.", "libpthread.so.", "libdl.so.", "ld-linux"];
    for needed in named("(NEEDED)") {
        assert!(known.iter().any(|name| needed.starts_with(name)), "{needed}");
    }
    // The build folder is not in any search path.
    assert!(!dynamic.contains("(RPATH)") && !dynamic.contains("(RUNPATH)"), "{dynamic}");
    assert!(!dynamic.contains("(TEXTREL)"), "{dynamic}");
}

#[test]
fn the_shared_library_loads_within_ten_milliseconds() {
    let program = Program::compile("tests/c/load.c", &["-ldl"]);
    let path = shared_library();
    let once = |_| -> u64 { run(program.command().arg(&path)).trim().parse().unwrap() };
    let least = (0..10).map(once).min().unwrap();
    assert!(least < 10_000, "{least} us");
}

/// Builds the project in tests/install and runs its programs. Returns the build folder.
fn consume(name: &str, settings: &[String], shared: bool) -> PathBuf {
    let dir = work().join(format!("consumer by {name}"));
    let _ = std::fs::remove_dir_all(&dir);
    let mut configure = cmake(&[&"-S", &root().join("tests/install"), &"-B", &dir]);
    run(configure.args(settings).env("LDFLAGS", linker()));
    run(&mut cmake(&[&"--build", &dir, &"--parallel", &"2"]));
    let server = Server::start();
    for language in LANGUAGES {
        let program = dir.join(format!("consumer_{language}"));
        assert_holds(&program, &server);
        assert_eq!(needs_the_shared_library(&program), shared, "{name} {language}");
        let program = dir.join(format!("consumer_static_{language}"));
        assert_holds(&program, &server);
        assert!(!needs_the_shared_library(&program), "{name} {language}");
    }
    dir
}

#[test]
fn find_package_finds_both_libraries() {
    let from = setting("CMAKE_PREFIX_PATH", &prefix());
    consume("find_package", &["-DHOW=find_package".into(), EARLIER.into(), from], true);
}

#[test]
fn find_package_finds_a_static_installation() {
    let from = setting("CMAKE_PREFIX_PATH", &static_prefix());
    consume("static find_package", &["-DHOW=find_package".into(), from], false);
}

#[test]
fn find_package_finds_what_cargo_c_installs() {
    // The files of our own build, laid out as cargo-c does. A build with cargo-c would take long.
    let (from, prefix) = (prefix(), work().join("laid out as by cargo-c"));
    let _ = std::fs::remove_dir_all(&prefix);
    let package = prefix.join("share/portalock/cmake");
    std::fs::create_dir_all(&package).unwrap();
    run(Command::new("cp").arg("-a").args([from.join("lib"), from.join("include")]).arg(&prefix));
    std::fs::remove_dir_all(prefix.join("lib/cmake")).unwrap();
    for name in ["portalockConfig.cmake", "portalockConfigVersion.cmake"] {
        let source = root().join("cmake/cargo-c").join(name);
        std::fs::copy(source, package.join(name)).unwrap();
    }
    let from = setting("CMAKE_PREFIX_PATH", &prefix);
    assert_versions_are_refused(&from);
    consume("cargo-c", &["-DHOW=find_package".into(), EARLIER.into(), from], true);
}

/// cargo-c reads these settings. They must name existing files, and give them the same names as
/// CMake.
#[test]
fn the_cargo_c_settings_agree_with_cmake() {
    let mut cargo = Command::new(env!("CARGO"));
    let said =
        run(cargo.args(["metadata", "--no-deps", "--format-version", "1"]).current_dir(root()));
    let metadata: serde_json::Value = serde_json::from_str(&said).unwrap();
    let package = &metadata["packages"][0];
    let capi = &package["metadata"]["capi"];
    assert!(package["features"]["capi"].is_array(), "cargo-c needs this feature");
    assert_eq!(package["targets"][0]["name"], "portalock");
    // The soname is the same as in build.rs and CMakeLists.txt, also at version 0.
    assert_eq!(capi["library"]["version_suffix_components"], 1);
    assert_eq!(capi["header"]["subdirectory"], false);
    assert_eq!(capi["header"]["generation"], false);
    assert_eq!(capi["pkg_config"]["filename"], "portalock");
    let mut assets = Vec::new();
    for kind in ["include", "data"] {
        let list = capi["install"][kind]["asset"].as_array().unwrap();
        assets.extend(list.iter().map(|asset| asset["from"].as_str().unwrap()));
    }
    assert!(assets.iter().all(|asset| root().join(asset).is_file()), "{assets:?}");
    let name = |path: &String| path.rsplit('/').next().unwrap().to_owned();
    let (ours, theirs) = (expected_files(), assets.concat());
    let sources = ours.iter().filter(|path| path.ends_with(".h") || path.ends_with(".hpp"));
    assert!(sources.map(name).all(|name| theirs.contains(&name)), "{assets:?}");
}

fn assert_versions_are_refused(from: &str) {
    for wanted in ["0.14", "1.0", "0.13.99"] {
        let dir = tempfile::tempdir().unwrap();
        let mut command = cmake(&[&"-S", &root().join("tests/install"), &"-B", &dir.path(), &from]);
        command.args(["-DHOW=find_package", &format!("-DWANTED={wanted}")]);
        let outcome = command.output().unwrap();
        let said = String::from_utf8_lossy(&outcome.stderr).into_owned();
        assert!(!outcome.status.success(), "{wanted}");
        assert!(said.contains("compatible with requested version"), "{wanted}: {said}");
    }
}

#[test]
fn find_package_refuses_incompatible_versions() {
    assert_versions_are_refused(&setting("CMAKE_PREFIX_PATH", &prefix()));
}

/// The settings of a project that includes the sources.
fn embedded(how: &str) -> Vec<String> {
    let mut settings = ONE_BUILD.map(str::to_owned).to_vec();
    settings.extend([
        format!("-DHOW={how}"),
        setting("PORTALOCK_SOURCE", &root()),
        setting("FETCHCONTENT_SOURCE_DIR_PORTALOCK", &root()),
        setting("PORTALOCK_CARGO_TARGET_DIR", &work().join("cargo")),
    ]);
    settings
}

#[test]
fn a_project_can_use_add_subdirectory() {
    let _guard = lock_folders();
    consume("add_subdirectory", &embedded("add_subdirectory"), true);
}

/// The project includes the block of docs/building.md. That block's program has to start once it is
/// installed, when it no longer finds a shared library in the build folder.
#[test]
fn a_project_can_use_fetchcontent() {
    let page = std::fs::read_to_string(root().join("docs/building.md")).unwrap();
    let mut blocks = page.split("```").filter_map(|block| block.strip_prefix("cmake\n"));
    let dir = tempfile::tempdir().unwrap();
    let block = dir.path().join("block.cmake");
    let lines = blocks.find(|block| block.contains("FetchContent")).unwrap();
    std::fs::write(&block, format!("add_executable(my_program consumer.c)\n{lines}")).unwrap();
    let mut settings = embedded("FetchContent");
    // CMake includes this file right after `project(consumer)`.
    settings.push(setting("CMAKE_PROJECT_consumer_INCLUDE", &block));

    let _guard = lock_folders();
    let build = consume("FetchContent", &settings, true);
    run(&mut cmake(&[&"--install", &build, &"--prefix", &dir.path()]));
    let program = dir.path().join("bin/my_program");
    assert_holds(&program, &Server::start());
    // A library that is installed on this machine would hide the fault.
    assert!(!needs_the_shared_library(&program));
}

/// Builds a program in a shell with the flags from pkg-config.
fn compile_with_pkg_config(prefix: &Path, language: &str, static_: &str, flags: &str) -> PathBuf {
    let (compiler, standard) = match language {
        "cpp" => ("c++", "c++17"),
        _ => ("cc", "c11"),
    };
    let test = std::thread::current().name().unwrap().to_owned();
    let program = work().join(format!("{test} {language}"));
    let line = format!(
        "eval {compiler} -std={standard} '\"$SOURCE\"' -o '\"$PROGRAM\"' {flags} \
         \"$(pkg-config --cflags --libs {static_} portalock)\""
    );
    let source = root().join("tests/install").join(format!("consumer.{language}"));
    let mut shell = Command::new("sh");
    shell.args(["-ec", &line]).env("SOURCE", source).env("PROGRAM", &program);
    shell.env("PKG_CONFIG_PATH", prefix.join("lib/pkgconfig"));
    run(&mut shell);
    program
}

#[test]
fn pkg_config_finds_the_shared_library() {
    let prefix = prefix();
    let server = Server::start();
    for language in LANGUAGES {
        let program = compile_with_pkg_config(&prefix, language, "", "");
        assert_holds(&program, &server);
        assert!(needs_the_shared_library(&program));
    }
}

#[test]
fn pkg_config_finds_the_static_library() {
    let (both, static_only) = (prefix(), static_prefix());
    let server = Server::start();
    let linker = format!("'{}'", linker());
    for language in LANGUAGES {
        // If both libraries are installed, -static selects the static one.
        let flags = format!("-static {linker}");
        assert_holds(&compile_with_pkg_config(&both, language, "--static", &flags), &server);
        let program = compile_with_pkg_config(&static_only, language, "--static", &linker);
        assert_holds(&program, &server);
        assert!(!needs_the_shared_library(&program));
        assert_holds(&compile_with_pkg_config(&static_only, language, "", ""), &server);
    }
}

#[test]
fn a_static_pie_starts_with_the_default_flags_of_pkg_config() {
    let prefix = installed("bare", &["-DPORTALOCK_COMMAND=OFF"]);
    let flags = format!("-static-pie '{}'", linker());
    assert_holds(&compile_with_pkg_config(&prefix, "c", "--static", &flags), &Server::start());
}

#[test]
fn a_static_program_works_in_a_root_without_dev() {
    let flags = format!("-static '{}'", linker());
    let program = compile_with_pkg_config(&prefix(), "c", "--static", &flags);
    let (server, bare) = (Server::start(), tempfile::tempdir().unwrap());
    std::fs::copy(program, bare.path().join("program")).unwrap();
    let mut inside = Command::new("unshare");
    inside.args(["--map-root-user", "--root"]).arg(bare.path());
    assert_eq!(run(inside.arg("/program").arg(server.tcp_url())), "holds\n");
}

#[test]
fn a_cross_build_warns_unless_it_names_the_rust_target() {
    let warns = |settings: &[&str]| {
        let dir = tempfile::tempdir().unwrap();
        let output = cmake(&[&"-S", &root(), &"-B", &dir.path()]).args(settings).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).contains("PORTALOCK_RUST_TARGET")
    };
    let cross = "-DCMAKE_SYSTEM_NAME=Linux";
    assert!(warns(&[cross]));
    assert!(!warns(&[cross, "-DPORTALOCK_RUST_TARGET=aarch64-unknown-linux-gnu"]));
    assert!(!warns(&[]));
}

#[test]
fn pkg_config_names_the_static_libgcc_only_for_a_compiler_that_takes_it() {
    let dir = tempfile::tempdir().unwrap();
    let refusing = dir.path().join("cc");
    let script = "#!/bin/sh\ncase \"$*\" in *-static-libgcc*) exit 1;; esac\nexec cc \"$@\"\n";
    std::fs::write(&refusing, script).unwrap();
    run(Command::new("chmod").arg("+x").arg(&refusing));
    for (compiler, takes_it) in [(Path::new("cc"), true), (&refusing, false)] {
        let build = dir.path().join(takes_it.to_string());
        run(&mut cmake(&[&"-S", &root(), &"-B", &build, &setting("CMAKE_C_COMPILER", compiler)]));
        let flags = std::fs::read_to_string(build.join("portalock-static.pc")).unwrap();
        assert_eq!(flags.contains("-static-libgcc"), takes_it, "{flags}");
    }
}

/// Builds the Go program with this installation.
fn build_in_go(prefix: &Path, how: &str) -> PathBuf {
    let _guard = lock_folders();
    // Go does not accept a path with spaces from pkg-config. It also misses changes in the output
    // of pkg-config, unless a variable changes, too.
    let name = prefix.file_name().and_then(OsStr::to_str).unwrap().rsplit(' ').next().unwrap();
    let plain = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("go-{name}"));
    let _ = std::fs::remove_file(&plain);
    std::os::unix::fs::symlink(prefix, &plain).unwrap();
    let program = work().join(format!("in go {name} {how}"));
    let mut build = go::command("tests/install/go");
    build.env("PKG_CONFIG_PATH", plain.join("lib/pkgconfig"));
    build.env("CGO_LDFLAGS", format!("-L{} {}", plain.join("lib").display(), linker()));
    run(build.args(["build", how, "-o"]).arg(&program).arg("."));
    program
}

#[test]
fn go_links_the_shared_and_the_static_library() {
    let (both, static_only) = (prefix(), static_prefix());
    let server = Server::start();
    let shared = build_in_go(&both, "-v");
    assert!(needs_the_shared_library(&shared));
    let mut command = Command::new(&shared);
    command.env("LD_LIBRARY_PATH", both.join("lib"));
    assert_eq!(run(command.arg(server.url())), "holds\n");
    for prefix in [&both, &static_only] {
        let program = build_in_go(prefix, "-ldflags=-extldflags=-static");
        assert_holds(&program, &server);
        let needed = run(Command::new("readelf").arg("-d").arg(&program));
        assert!(!needed.contains("NEEDED"), "{needed}");
    }
    let program = build_in_go(&static_only, "-ldflags=-s");
    assert_holds(&program, &server);
    assert!(!needs_the_shared_library(&program));
}

#[test]
fn the_tag_portalock_static_links_go_programs_statically() {
    let program = build_in_go(&prefix(), "-tags=portalock_static");
    assert_holds(&program, &Server::start());
    assert_eq!(needed_besides_libc(&program), [""; 0]);
}

#[test]
fn pkg_config_knows_the_version() {
    let mut command = Command::new("pkg-config");
    command.env("PKG_CONFIG_PATH", prefix().join("lib/pkgconfig"));
    assert_eq!(run(command.args(["--modversion", "portalock"])).trim(), VERSION);
}
