# shellcheck shell=bash
# `./dev test`.

# All steps of a command use the same features, so that cargo builds everything once.
FEATURES=(--locked --features "command simulation")
# They save a sixth of the explorer's time.
HUGE_PAGES=(env GLIBC_TUNABLES=glibc.malloc.hugetlb=1)
# .cargo/config.toml defines `core`.
# shellcheck disable=SC2034 # for quick.sh and soak.sh
CORE=("${HUGE_PAGES[@]}" cargo core)
# The suites of behaviour that need no optimised build. tests/repository belongs to `./dev check`.
SUITES=(chaos cluster command fuzz interop layout load mixed programs redis sentinel)
# These of them wait for servers and timers most of the time.
# shellcheck disable=SC2034 # for soak.sh
WAITING=(cluster command interop redis sentinel)
# These suites compute, and need an optimised build.
OPTIMISED=(model picture sim)

# choose_runner PROFILE: tests run in nextest, which gives each a process, and runs those alone that need all processors.
choose_runner() {
    use_profile "$1" || exit
    # tests/repository/install.rs expects the manual pages in this folder. With another one, it would compile the library again.
    export PORTALOCK_ASSETS="$TARGET/tmp/portalock install/cargo/portalock-assets"
    RUN=(cargo nextest run --cargo-profile "$1" "${FEATURES[@]}")
    prepare cargo-nextest need_nextest || exit
}

# use_profile PROFILE: prepares a build with one of the profiles in .cargo/config.toml, or with `dev`.
use_profile() {
    # The demo and the tests need no line numbers, which would add a tenth to the build.
    export CARGO_PROFILE_DEV_DEBUG=false
    share_dependencies "$TARGET/${1/%dev/debug}"
}

# share_dependencies FOLDER: fills a new build folder with the dependencies that another command has compiled. The demo's build
# comes last, because it has the fewest.
share_dependencies() {
    local other
    for other in dev-test dev-quick debug dev-demo; do dev.d/link-dependencies "$TARGET/$other" "$1" || return; done
}

# `./dev test` and `./dev cousins` share this build.
choose_optimised_build() {
    FEATURES=(--locked --features "command simulation mutants")
    choose_runner dev-test
    OPTIMISED_TESTS=(nice "${HUGE_PAGES[@]}" cargo test --profile dev-test "${FEATURES[@]}" --no-fail-fast)
    export RUSTC_WORKSPACE_WRAPPER=$PWD/dev.d/rustc-optimised
    # With an optimised library all cases of tests/load can run side by side.
    export PORTALOCK_LOAD_AT_ONCE=1200
    # Everything is built once, so what would make the next build faster is not worth its time.
    export CARGO_INCREMENTAL=0
}

need_for_tests() {
    need openssl openssl g++ g++ clang clang pkg-config pkg-config faketime faketime ip iproute2 nft nftables \
        go golang-go strace strace && need_redis && need_asio && need_valgrind && need_ruby && need_prometheus && need_peers
}

cmd_test() {
    [ $# = 0 ] || misused
    name_missing need_rust need_for_tests || exit
    count_steps
    build_tests
    # tests/support/effort.rs explains it.
    export PORTALOCK_BRIEF=1
    record_processor_times
    # With their low priority these use the time in which the other tests wait for timers. The long searches for
    # deliberate faults judge the simulator, so `./dev check` makes them.
    begin "optimised tests" "${OPTIMISED_TESTS[@]}" "${OPTIMISED[@]/#/--test=}" -- --skip the_simulator_finds
    tests_in_real_time
    finish tests "optimised tests"
    show_processor_times
    exit 0
}

record_processor_times() {
    local host
    host=$(rustc --print host-tuple) && host=${host^^}
    export PORTALOCK_TIMES=$LOGS/times "CARGO_TARGET_${host//-/_}_RUNNER=dev.d/timed"
}

show_processor_times() {
    say "processor time of each suite"
    awk 'NF == 3 { sum[$1] += $2 + $3 } END { for (suite in sum) printf "%5.0f s  %s\n", sum[suite], suite }' "$PORTALOCK_TIMES" |
        sort -rn
}

build_tests() {
    choose_optimised_build
    begin "build of the tests" "${RUN[@]}" --lib --bins "${SUITES[@]/#/--test=}" "${OPTIMISED[@]/#/--test=}" --no-run
    prepare "tools that the tests need" need_for_tests
    # The downloads take no time from the build. If one fails, its step tries again, and is then skipped.
    need_cousin valkey-9.1
    need_cousin redis-6.0
    need_cousin redis-7.4
    finish check "build of the tests" || exit
}

# All tests but the simulator and the explorer, which have their own clock.
tests_in_real_time() {
    local skip
    # `./dev check` repeats the C++ programs with clang.
    begin tests "${RUN[@]}" --lib --bins "${SUITES[@]/#/--test=}" -- --skip _with_clang
    # The next steps are over before that one comes to the tests that run alone.
    # This server refuses HELLO to a user without the rule, and lists no connections by id.
    on_cousin redis-6.0 "replicas and full lists" redis replicas:: full_lists::
    # This one refuses SUNSUBSCRIBE while it moves the slot, and names the user in a refusal.
    on_cousin redis-7.4 "refusals" "cluster command" shared::a_refused_leave acl::the_name_of_a_user
    # Some of tests/redis also runs without a server.
    mapfile -t skip < <(sed -E '/^(#|$)/d; s/^/--skip\n/' tests/redis/needs-a-server.txt)
    REPEAT="PORTALOCK_IN_MEMORY=1 $REPEAT" tests "tests/redis, in memory" env PORTALOCK_IN_MEMORY=1 NEXTEST_TEST_THREADS=4 \
        "${RUN[@]}" --test redis -- "${skip[@]}"
    finish tests tests
    # This server counts too high. With a second I/O thread, which spins, it garbles what a connection publishes to itself.
    # It also has rules for databases.
    on_cousin valkey-9.1 "wrong counts, garbling and databases" redis counts:: exclusion:: garbling:: acl::databases::
}
