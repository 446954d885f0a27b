# shellcheck shell=bash
# `./dev sanitize`: runs tests with sanitizers, valgrind and miri.

# Sanitizers and valgrind make everything slower. So the schedules run longer, and have more time before they count as
# stuck. Crowds get longer timeouts.
WATCHED=(env PORTALOCK_SLOWDOWN=10 "PORTALOCK_SCHEDULES_SECONDS=${PORTALOCK_SCHEDULES_SECONDS:-20}"
    "PORTALOCK_SCHEDULES_STUCK=${PORTALOCK_SCHEDULES_STUCK:-120}")

# An instrumented program is too slow for the times that these tests measure.
TIMED=(timeouts:: crowds::congestion crowds::costs crowds::rush sixteen_readers ten_thousand_invalid two_hundred_kills eight_processes_never_hold
    a_timeout_below_the_round_trip a_queue_needs_no_client_list a_huge_message health_checks_overtake
    replies_that_break_off guarded_jobs_wait_for_each_other a_release_costs_a_round_trip)
TIMED+=(cut_off::a_default_acquire the_largest_semaphore)
TIMED+=(clocks::) # libfaketime does not work with the sanitizers
SKIP=() # the same for cargo test
for one in "${TIMED[@]}"; do SKIP+=(--skip "$one"); done
REPORTS= # where the sanitizer at work writes to, one file for each process

# sanitizer NAME SHORT: sets the flags for Rust and C. Stable Rust has sanitizers only with RUSTC_BOOTSTRAP. The C
# programs use the runtime of Rust, because a process cannot have two. The library is optimised: otherwise it is too slow
# to keep its sessions in the tests with many locks.
sanitizer() {
    local runtime
    runtime=$(echo "$(rustc --print sysroot)/lib/rustlib/$(host)/lib/librustc-"*"_rt.$2.a")
    if [ ! -e "$runtime" ]; then
        echo "dev: this Rust has no $1 sanitizer for $(host)" >&2
        return 1
    fi
    REPORTS=$TARGET/$2/reports
    rm -rf "$REPORTS" && mkdir -p "$REPORTS" || return
    RUN=("${WATCHED[@]}" RUSTC_BOOTSTRAP=1 "RUSTFLAGS=-Zsanitizer=$1 --cfg=instrumented" "CARGO_TARGET_DIR=$TARGET/$2"
        "RUSTC_WORKSPACE_WRAPPER=$PWD/dev.d/rustc-optimised" CARGO_INCREMENTAL=0
        PORTALOCK_CC=clang "PORTALOCK_CFLAGS=-fsanitize=$1 -fno-omit-frame-pointer"
        "PORTALOCK_LDFLAGS=-rdynamic -Wl,--whole-archive $runtime -Wl,--no-whole-archive -ldl -lm -lrt"
        cargo test --locked --features all-tests --no-fail-fast --target "$(host)" "--config=target.$(host).runner='dev.d/process-per-test'")
}

# watched NAME: runs the tests with RUN.
watched() {
    # shellcheck disable=SC2034 # for `failed`: no command runs a single test under a sanitizer
    local REPEAT="$COMMAND_LINE #"
    tests "$1: unit tests" "${RUN[@]}" --lib
    tests "$1: the C programs" "${RUN[@]}" --test programs -- c_api:: hosts:: "${SKIP[@]}"
    tests "$1: tests/redis" "${RUN[@]}" --test redis -- "${SKIP[@]}"
    # Many processes are killed at the end of a test, so their exit status says nothing.
    # shellcheck disable=SC2016 # for the other shell
    check "$1: nothing was reported by any process" \
        bash -c 'cd "$0" && { cat -- * 2>/dev/null; [ -z "$(ls)" ]; }' "$REPORTS"
}

sanitize_asan() {
    prepare "the address sanitizer" sanitizer address asan || return
    local options=detect_leaks=1:detect_stack_use_after_return=1:strict_string_checks=1
    RUN=(env "ASAN_OPTIONS=$options:log_path=$REPORTS/of" "${RUN[@]}")
    watched "address sanitizer"
}

# The standard library must be instrumented too. Otherwise the sanitizer reports races where its fences give an order.
# So no report is suppressed.
sanitize_tsan() {
    prepare "the sources of the standard library" need_rust_src &&
        prepare "the thread sanitizer" sanitizer thread tsan || return
    # In tests/c/fork.c the child of a process with threads starts threads of its own.
    local options=die_after_fork=0:second_deadlock_stack=1
    RUN=(env "TSAN_OPTIONS=$options:log_path=$REPORTS/of" "__CARGO_TESTS_ONLY_SRC_ROOT=$PORTALOCK_RUST_SRC"
        "${RUN[@]}" -Zbuild-std)
    watched "thread sanitizer"
}

sanitize_valgrind() {
    prepare "valgrind" need_valgrind || return
    tests "valgrind: the C programs" "${WATCHED[@]}" PORTALOCK_VALGRIND=1 \
        cargo test --locked --features all-tests --no-fail-fast --test programs -- c_api:: hosts:: --test-threads 1 "${SKIP[@]}"
}

# Miri is an interpreter without most system calls. So it runs only the protocol and other code without I/O.
sanitize_miri() {
    local miri
    if ! miri=$(find_miri); then
        skip miri "the toolchain lacks it"
        return
    fi
    # shellcheck disable=SC2086 # none or one word
    tests "miri: the protocol" env "CARGO_TARGET_DIR=$TARGET/miri" \
        cargo $miri miri test --locked --no-fail-fast --lib protocol::
}

# Miri comes with nightly toolchains. Prints the toolchain in the form that cargo takes.
find_miri() {
    local one
    for one in "" +nightly; do
        # Without rust-src, miri would download it.
        # shellcheck disable=SC2086 # none or one word
        cargo $one miri --version >/dev/null 2>&1 && [ -d "$(rustc $one --print sysroot)/lib/rustlib/src" ] &&
            echo "$one" && return
    done
    lacks "miri with rust-src" "rustup toolchain install nightly --component miri,rust-src"
}

# Valgrind does not start without the symbols of the C library.
need_valgrind() {
    need valgrind valgrind || return
    valgrind -q true 2>/dev/null || install libc6-dbg
}

cmd_sanitize() {
    local what=${1:-all} one
    case $what in
    asan | tsan | valgrind | miri | all) ;;
    *) die "no such thing to sanitize with: $what" ;;
    esac
    count_steps
    prepare "tools that the tests need" need_for_tests
    for one in asan tsan valgrind miri; do
        [[ $what != all && $what != "$one" ]] || "sanitize_$one"
    done
    exit 0
}
