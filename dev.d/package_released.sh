# shellcheck shell=bash
# `./dev package released`: runs the C, C++, Go and Ruby tests of the last three releases against today's library, headers and
# bindings. A failure means that a program written for such a release may no longer work.

# What is taken from the release. The tests in Rust compile the others, and start their servers.
RELEASED_PATHS=(tests/{c,cpp,judge,programs,support} tests/{cluster,sentinel}/c.rs examples bindings/ruby/test 'bindings/go/*_test.go')

# leave_out FILE TEST [delete]: switches a test off. Fails if there is no such test, so that the list cannot go stale.
# `delete` is for a Go test that does not compile. Other Go tests are renamed, so that their imports stay in use.
leave_out() {
    grep -qE "^ *(fn|func|def) $2\b" "$1" || { echo "dev: $1 has no test $2" && return 1; }
    if [ "$3" = delete ]; then
        sed -i -E "/^func $2\b/,/^}/d" "$1"
    else
        sed -i -E "s/^fn $2\b/#[ignore] &/; s/^( *def |func )($2)\b/\1left_out_\2/" "$1"
    fi
}

# adapt_to_build_folder TESTS: the tests of 0.12.0 and earlier look for the library where cargo put it before Rust 1.100.
adapt_to_build_folder() {
    cp tests/support/artifacts.rs "$1/support" && echo 'pub mod artifacts;' >>"$1/support/mod.rs" &&
        sed -i 's/let deps = .*/let deps = super::artifacts::folder_of("portalock");/' "$1/support/program.rs" &&
        sed -i 's/ancestors().nth(2)/ancestors().nth(5)/' "$1/support/go.rs" "$1/programs/examples.rs"
}

# released_tree FOLDER REVISION: puts today's sources and the tests of the release together. Today's files keep their times, so
# cargo compiles the library again only after a change.
released_tree() {
    local file name action suite module
    rm -rf "$1" && mkdir -p "$1" &&
        git ls-files -z -- "${RELEASED_PATHS[@]/#/:!}" | tar --null -T - -c | tar -x -C "$1" &&
        git archive "$2" -- "${RELEASED_PATHS[@]}" | tar -x --touch -C "$1" || return
    # The owner may have renamed the Go module since.
    module=$(git show "$2:bindings/go/go.mod" | sed -n 's/^module //p') &&
        find "$1" \( -name '*.go' -o -name go.mod \) -exec sed -i "s|$module|$GO_MODULE|" {} + || return
    [ -e "$1/tests/support/artifacts.rs" ] || adapt_to_build_folder "$1/tests" || return
    # These suites have one C program each, which is not worth a build of the whole suite.
    for suite in cluster sentinel; do
        echo "#[path = \"../$suite/c.rs\"] mod c_$suite;" >>"$1/tests/programs/main.rs"
    done
    while read -r _ file name action; do
        leave_out "$1/$file" "$name" "$action" || return
    done < <(grep "^$2 " packaging/test/left-out.txt)
}

# released_tests [FILTER...]
released_tests() {
    local dir=$PACKING/released revision
    # What choose_runner exports must not reach the steps after this one.
    local -x CARGO_PROFILE_DEV_DEBUG PORTALOCK_ASSETS
    choose_runner dev
    PORTALOCK_ASSETS=$dir/assets
    prepare "tools that the tests need" need_for_tests || return
    share_dependencies "$dir/target/debug"
    for revision in "${BEFORE[@]: -3}"; do
        prepare "the tests of $revision" released_tree "$dir/source" "$revision" || continue
        tests "the tests of $revision with this version" env -C "$dir/source" "CARGO_TARGET_DIR=$dir/target" CARGO_INCREMENTAL=0 \
            "${RUN[@]}" --test programs -- "$@"
    done
}

# `./dev package headers`: mixes today's C++ header with that of each release in one process.
header_tests() {
    prepare "compilers for C++" need g++ g++ clang++ clang nm binutils &&
        prepare "the library" cargo build --locked --lib &&
        tests "packaging/test/headers" packaging/test/headers "$TARGET/debug/libportalock.so" "${BEFORE[@]:1}"
}
