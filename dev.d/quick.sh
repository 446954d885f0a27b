# shellcheck shell=bash
# `./dev quick`: the tests for the time between two edits.

# cmd_quick [FILTER]
cmd_quick() {
    [ $# -le 1 ] || misused
    count_steps
    choose_runner dev-quick
    export CARGO_INCREMENTAL=1
    prepare "redis-server" need_redis || exit
    if [ $# = 1 ]; then
        matching_tests "$1"
    else
        tests "short tests" "${RUN[@]}" --profile quick --lib --bins --test layout --test redis
    fi
    exit 0
}

# optimised_tests ARGUMENT...
optimised_tests() {
    # In one piece the library would be optimised anew after each edit.
    tests "optimised tests" "${CORE[@]}" --profile dev-quick \
        --config=profile.dev.package.portalock.codegen-units=64 "$@"
}

# may_have FILTER PATH...: whether each part of a test's name is in that of a function or a module of these sources. So a
# suite that cannot have the test is not built.
may_have() {
    local part
    for part in ${1//::/ }; do
        grep -RqE --include='*.rs' "(fn|mod) \w*$part" "${@:2}" || return
    done
}

# matching_tests FILTER: runs the suite with this name, or else all tests that have the text in their names.
matching_tests() {
    local filter=$1 suite plain=() optimised=() sources
    [[ $filter =~ ^[[:alnum:]_:]+$ ]] || die "a filter is the name of a suite, or a part of the name of a test: $filter"
    local suites=("${SUITES[@]}" "${OPTIMISED[@]}" repository sweep)
    if [[ " ${suites[*]} " = *" $filter "* ]]; then
        suites=("$filter") filter=
    elif may_have "$filter" src; then
        plain=(--lib --bins)
    fi
    for suite in "${suites[@]}"; do
        sources=("tests/$suite"*)
        may_have "$filter" "${sources[@]}" || continue
        case " ${OPTIMISED[*]} " in
        *" $suite "*) optimised+=("--test=$suite") ;;
        *) plain+=("--test=$suite") ;;
        esac
        case $suite in
        repository) prepare "tools for tests/$suite" need_for_check ;;
        chaos | cluster | command | interop | mixed | programs | redis | sentinel | sweep) prepare "tools for tests/$suite" need_for_tests ;;
        esac
    done
    RUN+=(--no-tests=pass)
    [ ${#plain[@]} = 0 ] || tests "tests" "${RUN[@]}" "${plain[@]}" -- "$filter"
    [ ${#optimised[@]} = 0 ] || optimised_tests "${optimised[@]}" -- "$filter"
}
