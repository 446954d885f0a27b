//! Programs in C and C++ that use the library. The system's compiler builds them. They use the
//! shared library that was built together with the test.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufRead, BufReader, Lines, Read, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Output, Stdio};
use std::time::Duration;

use tempfile::{NamedTempFile, TempDir};

use super::{Server, artifacts, die_with_parent};

pub fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the shared library that was built together with this test.
pub fn library() -> PathBuf {
    artifacts::folder_of("portalock").join("libportalock.so")
}

/// Removes the variables that cargo sets for a test. With them, cargo would compile dependencies
/// again.
pub fn remove_test_variables(command: &mut Command) {
    let of_test = ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"];
    for (name, value) in std::env::vars_os() {
        let Some(name) = name.to_str() else { continue };
        // The build script sets this one for the tests, unless the user has set it for the build.
        let is_default =
            name == "PORTALOCK_ASSETS" && Path::new(&value).starts_with(env!("OUT_DIR"));
        if is_default || of_test.iter().any(|start| name.starts_with(start)) {
            command.env_remove(name);
        }
    }
}

/// Returns a command that runs a Ruby script of this repository with the gem.
pub fn ruby(script: &str) -> Command {
    let mut command = Command::new("ruby");
    command.arg("-w").arg("-I").arg(root().join("bindings/ruby/lib")).arg(root().join(script));
    command.env("PORTALOCK_LIBRARY", library());
    // Without this, the gem's default client would use the user's server: that of `REDIS_URL`, or
    // port 6379.
    command.env("PORTALOCK_URL", "unix:///nonexistent/redis.sock");
    command
}

/// A compiled program in its own folder. The library is there, too, under the names that the
/// program needs.
pub struct Program {
    dir: TempDir,
}

/// The way to compile a program.
pub struct Recipe<'a> {
    pub compiler: &'a str,
    pub standard: &'a str,
    pub flags: &'a [&'a str],
    pub libraries: &'a [&'a str],
}

impl Recipe<'_> {
    /// Some warnings of gcc need an optimised build. For clang it takes half as much time again,
    /// and warns of nothing more.
    fn optimisation(&self) -> &'static str {
        if self.compiler.starts_with("clang") { "-O0" } else { "-O1" }
    }

    /// Returns the compiler command. `./dev sanitize` may set another compiler and more arguments.
    fn command(&self, flags: &str) -> Command {
        let other = match self.compiler {
            "cc" => std::env::var_os("PORTALOCK_CC"),
            "c++" => std::env::var_os("PORTALOCK_CXX"),
            _ => None,
        };
        let mut command = Command::new(other.unwrap_or(self.compiler.into()));
        command.args(std::env::var(flags).unwrap_or_default().split_whitespace());
        command
    }

    /// Compiles a source file, unless another test has done so. The name of the object stands for
    /// all that decides its content.
    fn object(&self, source: &str) -> PathBuf {
        let (source, include) = (root().join(source), root().join("include"));
        let mut command = self.command("PORTALOCK_CFLAGS");
        command.args([&format!("-std={}", self.standard), "-D_GNU_SOURCE", "-g1"]);
        command.arg(self.optimisation());
        command.args(["-Wall", "-Wextra", "-Wpedantic", "-Werror", "-pthread"]).args(self.flags);
        command.arg("-c").arg(&source).arg("-I").arg(&include);

        let mut hasher = DefaultHasher::new();
        format!("{command:?}").hash(&mut hasher);
        let folders = [include.as_path(), source.parent().unwrap(), &root().join("tests/c")];
        let files = folders.into_iter().flat_map(|folder| std::fs::read_dir(folder).unwrap());
        let is_header =
            |path: &PathBuf| path.extension().is_some_and(|end| end == "h" || end == "hpp");
        for path in files.map(|file| file.unwrap().path()).filter(is_header).chain([source.clone()])
        {
            std::fs::read(path).unwrap().hash(&mut hasher);
        }
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("objects");
        let object = folder.join(format!("{:016x}.o", hasher.finish()));
        if !object.exists() {
            std::fs::create_dir_all(&folder).unwrap();
            // Another process may do the same at this moment.
            let draft = NamedTempFile::new_in(&folder).unwrap();
            build(command.arg("-o").arg(draft.path()));
            draft.persist(&object).unwrap();
        }
        object
    }
}

fn build(command: &mut Command) {
    let outcome = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let words = String::from_utf8_lossy(&outcome.stderr);
    assert!(outcome.status.success(), "{command:?}: {words}");
}

impl Program {
    /// Compiles one source file with the system's compiler for its language.
    pub fn compile(source: &str, libraries: &[&str]) -> Self {
        let (compiler, standard) =
            if source.ends_with(".cpp") { ("c++", "c++17") } else { ("cc", "c11") };
        Self::compile_by(&Recipe { compiler, standard, flags: &[], libraries }, &[source])
    }

    /// Compiles one or more source files with this recipe.
    pub fn compile_by(recipe: &Recipe, sources: &[&str]) -> Self {
        let mut sources = sources.to_vec();
        // A C++ program may have thread-local destructors of its own.
        if sources.iter().all(|source| source.ends_with(".c")) {
            sources.push("tests/c/no_thread_destructors.c");
        }
        Self::compile_unchecked(recipe, &sources)
    }

    /// Compiles these source files without the check that the library registers no thread-local
    /// destructor. The libraries before 0.12.0 do register them.
    pub fn compile_unchecked(recipe: &Recipe, sources: &[&str]) -> Self {
        let dir = TempDir::new().unwrap();
        for name in ["libportalock.so", "libportalock.so.0"] {
            std::os::unix::fs::symlink(library(), dir.path().join(name)).unwrap();
        }
        let objects: Vec<_> = sources.iter().map(|source| recipe.object(source)).collect();
        build(
            recipe
                .command("PORTALOCK_LDFLAGS")
                .args(&objects)
                .args(recipe.flags)
                .arg("-pthread")
                .arg("-o")
                .arg(dir.path().join("program"))
                .arg("-L")
                .arg(dir.path())
                .arg(format!("-Wl,-rpath,{}", dir.path().display()))
                .args(recipe.libraries),
        );
        Self { dir }
    }

    /// Compiles a plug-in for this program, which supplies the library and a sanitizer's runtime.
    pub fn compile_plugin(&self, recipe: &Recipe, source: &str) -> PathBuf {
        let flags = &[recipe.flags, &["-fPIC"]].concat();
        let object = Recipe { flags, ..*recipe }.object(source);
        let plugin = self.dir.path().join("plugin.so");
        build(Command::new(recipe.compiler).arg("-shared").arg(object).arg("-o").arg(&plugin));
        plugin
    }

    pub fn path(&self) -> PathBuf {
        self.dir.path().join("program")
    }

    pub fn command(&self) -> Command {
        let path = self.path();
        let mut command = match std::env::var_os("PORTALOCK_VALGRIND") {
            None => Command::new(path),
            Some(_) => {
                let mut valgrind = Command::new("valgrind");
                valgrind.args(["-q", "--error-exitcode=99", "--leak-check=full"]);
                valgrind.args(["--errors-for-leak-kinds=definite", "--show-leak-kinds=definite"]);
                valgrind.arg("--fair-sched=yes").arg(path);
                valgrind
            }
        };
        die_with_parent(&mut command);
        command
    }

    pub fn start(&self, args: &[&str]) -> Child {
        let mut command = self.command();
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.spawn().unwrap()
    }

    /// Starts the program for a dialogue over its standard input and output.
    pub fn talk(&self, args: &[&str]) -> Talk {
        let mut child = self.start(args);
        let orders = BufReader::new(child.stdout.take().unwrap()).lines();
        let answers = child.stdin.take().unwrap();
        Talk { child, orders, answers }
    }

    /// Runs the program, and does what it asks for on its standard output.
    pub fn run(&self, server: &Server, args: &[&str]) {
        let status = attend(self.start(args), server).status;
        assert!(status.success(), "{status}");
    }
}

/// A program that asks for something on its standard output, and waits for the answer.
pub struct Talk {
    child: Child,
    orders: Lines<BufReader<ChildStdout>>,
    answers: ChildStdin,
}

impl Talk {
    /// Checks the next request of the program.
    pub fn expect(&mut self, order: &str) {
        let said = self.orders.next().map(Result::unwrap);
        assert_eq!(said.as_deref(), Some(order));
    }

    pub fn done(&mut self) {
        self.answers.write_all(b"done\n").unwrap();
    }

    /// Waits for the end of the program, which must succeed.
    pub fn ends(mut self) {
        assert!(self.child.wait().unwrap().success());
    }
}

/// Does what a program asks for on its standard output, until it ends.
pub fn attend(mut child: Child, server: &Server) -> Output {
    let mut answers = child.stdin.take().unwrap();
    let orders = BufReader::new(child.stdout.take().unwrap());
    for order in orders.lines().map_while(Result::ok) {
        match order.strip_prefix("kill ") {
            // There may be any number of subscribers.
            Some("subscribers") => {
                server.run::<u64>(&["CLIENT", "KILL", "TYPE", "pubsub"]);
            }
            Some(name) => assert!(
                server.kill_client(name),
                "the server has no connection with the name {name}"
            ),
            None if order == "stop" => server.stop(),
            None if order == "continue" => server.cont(),
            None => {}
        }
        let _ = writeln!(answers, "done");
    }
    child.wait_with_output().unwrap()
}

/// A program that writes nothing for this time counts as stuck.
const SILENCE: Duration = Duration::from_secs(60);

/// Returns the lines of a program up to the one that contains `wanted`.
pub fn await_line(said: &mut BufReader<impl Read + AsRawFd>, wanted: &str) -> Vec<String> {
    let mut lines = Vec::new();
    loop {
        let Some(line) = next_line(said) else {
            panic!("the program ends or writes nothing before {wanted:?}: {lines:?}");
        };
        let is_wanted = line.contains(wanted);
        lines.push(line.trim_end().to_owned());
        if is_wanted {
            return lines;
        }
    }
}

/// Returns the next line of a program with its line break, or `None` if it has ended or is stuck.
pub fn next_line(said: &mut BufReader<impl Read + AsRawFd>) -> Option<String> {
    let mut line = String::new();
    (says_more(said) && said.read_line(&mut line).unwrap() != 0).then_some(line)
}

fn says_more(said: &BufReader<impl Read + AsRawFd>) -> bool {
    let mut ready =
        libc::pollfd { fd: said.get_ref().as_raw_fd(), events: libc::POLLIN, revents: 0 };
    // SAFETY: there is one descriptor, and it is open while its owner is borrowed.
    !said.buffer().is_empty()
        || unsafe { libc::poll(&raw mut ready, 1, SILENCE.as_millis() as i32) } > 0
}
