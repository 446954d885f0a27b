# shellcheck shell=bash
# `./dev check`: what judges the repository, and the repetitions that `./dev test` leaves out.

need_for_check() {
    need g++ g++ clang clang nm binutils cmake cmake pkg-config pkg-config make make git git bundle bundler \
        go golang-go abidiff abigail-tools doxygen doxygen groff groff-base zsh zsh fish fish zip zip unzip unzip \
        yard yard clang-tidy clang-tidy &&
        need_redis && need_ruby && need_peers && need_nginx && need_systemd_analyze
}

NGINX_SOURCES=/usr/share/nginx/src

# The package brings nginx, which contains a service. If this script installs nginx, it disables the service: the test
# starts its own.
need_nginx() {
    [ ! -d "$NGINX_SOURCES" ] || return 0
    if [ -x /usr/sbin/nginx ]; then
        install nginx-dev
        return
    fi
    install nginx-dev || return
    as_root update-rc.d nginx disable >/dev/null 2>&1
    as_root service nginx stop >/dev/null 2>&1
    return 0
}

# Runs the code for other systems than Linux. Its build has a folder of its own, also for the manual pages, so that it does
# not replace files that other steps use.
tests_like_macos() {
    local run=(env -u PORTALOCK_ASSETS RUSTC_WORKSPACE_WRAPPER="$PWD/dev.d/rustc-like-macos"
        "${RUN[@]}" --target-dir "$TARGET/like-macos" --test command --)
    REPEAT=${run[*]@Q} tests "the code for macOS, imitated" "${run[@]}" macos:: \
        terminal::{ctrl_c_,ctrl_z_stops,a_closed_terminal} \
        signals::{signals_,a_signal_,the_command_dies} \
        run::{the_exit_status,a_waiter_runs,the_lock_is_free} \
        loss::{a_loss_ends,children_of_the_command,with_reconnect}
}

# Runs all seeds of the simulator, and a wider search of the explorer, with the build of `./dev test`.
begin_all_seeds() {
    # What choose_optimised_build sets must not reach the other steps.
    local -x RUSTC_WORKSPACE_WRAPPER PORTALOCK_LOAD_AT_ONCE
    local FEATURES
    choose_optimised_build
    # The other build begins only after this one, so that it can use the same dependencies.
    "${OPTIMISED_TESTS[@]}" --test sim --test model --no-run >"$LOGS/build" 2>&1 || { cat "$LOGS/build" && exit 1; }
    begin "simulator and explorer" "${OPTIMISED_TESTS[@]}" --test sim --test model
}

cmd_check() {
    [ $# = 0 ] || misused
    name_missing need_rust need_for_check need_bench || exit
    count_steps
    begin_all_seeds
    choose_runner dev
    # Everything is built once.
    export CARGO_INCREMENTAL=0
    begin "build of tests/repository" "${RUN[@]}" --test repository --test programs --test sweep --no-run
    prepare "tools that the checks need" need_for_check
    prepare "tools that the bench needs" need_bench
    prepare "cargo-deny" need_deny
    begin clippy ./dev lint clippy
    local linter
    for linter in "${LINTERS[@]}"; do
        if [ "$linter" = actionlint ] && ! need_actionlint; then
            skip actionlint "it cannot be installed here"
        elif [ "$linter" != clippy ]; then
            check "$linter" ./dev lint "$linter"
        fi
    done
    check "licenses and versions of dependencies" cargo deny --locked check licenses bans sources
    check "what packages repeat" ./dev package check
    check "API pages for C and C++" ./dev docs c
    finish check clippy
    finish check "build of tests/repository" || exit
    dev.d/link-dependencies "$TARGET/debug" "$TARGET/like-macos/debug"
    begin "the bench" ./dev bench --quick
    tests "tests/repository" "${RUN[@]}" --test repository
    tests "API pages for Rust, and their examples" \
        env RUSTDOC="$PWD/dev.d/rustdoc-with-pages" cargo test "${FEATURES[@]}" --doc
    tests "Go's race detector, and C++ with clang" "${RUN[@]}" --test programs -- go::the_tests_pass_with_all_checks _with_clang
    tests_like_macos
    finish check "the bench"
    tests "failing system calls" "${RUN[@]}" --test sweep
    finish tests "simulator and explorer"
    exit 0
}
