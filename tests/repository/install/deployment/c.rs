//! C and C++, with a submodule or with an installed library.

use super::{Application, VERSION, block, inline, needed_besides_libc, next_version};

const PAGE: &str = "docs/c.md";

fn application() -> Application {
    let application = Application::new();
    application.run(&inline(PAGE, "git submodule add"));
    application.run(r#"cp "$ROOT/tests/install/application/main.c" .; cp main.c main.cpp"#);
    application
}

#[test]
fn programs_are_linted_built_upgraded_and_rolled_back() {
    let application = application();
    let project = format!(
        "cmake_minimum_required(VERSION 3.16)
         project(application C CXX)
         add_executable(my_program main.c)
         {}
         add_executable(in_cpp main.cpp)
         target_link_libraries(in_cpp PRIVATE portalock::static)
         enable_testing()
         add_test(NAME lock COMMAND my_program memory://tests)",
        block("docs/building.md", "add_subdirectory(portalock)")
    );
    application.write("CMakeLists.txt", &project);
    application.run("sed -i s/portalock.h/portalock.hpp/ main.cpp");
    for page in [PAGE, "docs/cpp.md"] {
        application.run(&inline(page, "clang-tidy"));
    }
    assert!(application.builds().is_empty());

    application.commit_and_clone();
    let build = || {
        assert!(application.run(&block(PAGE, "ctest")).contains("100% tests passed"));
        ["build/my_program", "build/in_cpp"].map(|program| application.version_in(program))
    };
    assert_eq!(build(), [VERSION; 2]);
    assert_eq!(needed_besides_libc(&application.path("build/my_program")), ["libgcc_s.so.1"]);

    let next = application.publish_next_version();
    application.run(&format!("cd portalock; git fetch; git checkout {next}"));
    application.run("git commit -m Upgrade portalock");
    assert_eq!(build(), [next_version(), next_version()]);
    application.run("git revert --no-edit HEAD");
    assert_eq!(build(), [VERSION; 2]);
}

#[test]
fn a_downgrade_of_the_installed_library_outlasts_ldconfig() {
    let application = application();
    application.publish_next_version();
    let install = |sources: &str| {
        application.run(&format!(
            "cmake -S {sources} -B build/{sources} -DPORTALOCK_COMMAND=OFF -DPORTALOCK_RPATH=ON \
                 -DPORTALOCK_BUILD_STATIC=OFF -DCMAKE_INSTALL_LIBDIR=lib
             cmake --build build/{sources}
             cmake --install build/{sources} --prefix prefix"
        ))
    };
    install("../origin");
    application.run(
        "cc main.c -o program $(PKG_CONFIG_PATH=$PWD/prefix/lib/pkgconfig pkg-config --cflags --libs portalock)",
    );
    assert_eq!(application.version_in("./program"), next_version());

    install("portalock");
    // With `-n`, ldconfig changes only the links in this folder.
    let steps = block("docs/compatibility.md", "ldconfig")
        .replace("sudo ldconfig", "PATH=$PATH:/sbin ldconfig -n /usr/local/lib")
        .replace("sudo ", "")
        .replace("/usr/local", "prefix");
    application.run(&steps.replace("NEWER", &next_version()));
    assert_eq!(application.version_in("./program"), VERSION);
}
