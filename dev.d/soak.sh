# shellcheck shell=bash
# `./dev soak`: the runs that take too long for every change, or need a machine of their own.

cmd_soak() {
    need_rust && need_for_tests || exit
    case ${1:-all} in
    tests) soak_tests "${2:-3}" ;;
    times) soak_times "${@:2}" ;;
    explorer) soak_explorer "${@:2}" ;;
    sim) "${CORE[@]}" --test sim soak -- --ignored --nocapture ;;
    threads)
        PORTALOCK_JUDGE_SECONDS=${PORTALOCK_JUDGE_SECONDS:-600} cargo test "${FEATURES[@]}" --test programs judge::
        ;;
    sweep) PORTALOCK_SOAK=1 cargo test "${FEATURES[@]}" --test sweep -- --nocapture ;;
    chaos)
        cargo test "${FEATURES[@]}" --test chaos failovers:: -- --ignored --nocapture || return
        PORTALOCK_CHAOS_SECONDS=${PORTALOCK_CHAOS_SECONDS:-1800} \
            PORTALOCK_CHAOS_PROCESSES=${PORTALOCK_CHAOS_PROCESSES:-40} \
            cargo test "${FEATURES[@]}" --test chaos -- --nocapture
        ;;
    load)
        RUSTC_WORKSPACE_WRAPPER=$PWD/dev.d/rustc-optimised PORTALOCK_LOAD_LOCKS=${PORTALOCK_LOAD_LOCKS:-2000} \
            cargo test "${FEATURES[@]}" --test load -- --nocapture
        ;;
    all)
        local code=0
        PORTALOCK_MODEL_SECONDS=${PORTALOCK_MODEL_SECONDS:-300} soak_explorer --include-ignored || code=1
        PORTALOCK_SOAK=1 cargo test "${FEATURES[@]}" --test interop storm -- --nocapture || code=1
        ./dev soak times || code=1
        cmd_soak load || code=1
        cmd_soak sim || code=1
        cmd_soak threads || code=1
        cmd_soak sweep || code=1
        cmd_soak chaos || code=1
        return "$code"
        ;;
    *) misused ;;
    esac
}

# soak_explorer [ARGUMENT...]: the arguments go to the test program. This is no counted step, which would be stopped after an
# hour. Only two cases run at a time, because a large one needs gigabytes.
soak_explorer() {
    local log=$TARGET/explorer.log code=0
    mkdir -p "$TARGET" || return
    PORTALOCK_SOAK=1 "${CORE[@]}" --test model -- --nocapture --test-threads 2 "$@" 2>&1 | tee "$log" || code=1
    count_explored_cases "$log"
    return "$code"
}

# soak_tests ROUNDS
soak_tests() {
    local round before red=0
    [[ $1 =~ ^[1-9][0-9]*$ ]] || die "the number of rounds must be 1 or more: $1"
    count_steps
    build_tests
    begin_busy_loops
    for ((round = 1; round <= $1; round++)); do
        say "round $round of $1"
        # shellcheck disable=SC2034 # sum_up lists the skips, which are the same in each round
        before=$FAILED SKIPPED=()
        tests_in_real_time
        [ "$FAILED" = "$before" ] || red=$((red + 1))
    done
    say "$red of $1 rounds failed"
    exit 0
}

# soak_times [FILTER]: tests/support/timing.rs explains the variable.
soak_times() {
    count_steps
    build_tests
    REPEAT="./dev soak times" tests "tests with exact times" env PORTALOCK_EXACT_TIMES=1 \
        "${RUN[@]}" "${WAITING[@]/#/--test=}" --test=programs -- "$@"
    exit 0
}
