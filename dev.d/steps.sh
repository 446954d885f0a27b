# shellcheck shell=bash
# Runs steps, counts which pass and which fail, and prints the last line: "N passed, M failed".

COMMAND_LINE="./dev $*"
PASSED=0
FAILED=0
RAN=0                # how many of them are tests
FAILURES=()          # the tests and steps that have failed, each with the command that repeats it
REPEAT="./dev quick" # the command that runs one test of a step, if it is given the name
SKIPPED=()           # the tests and steps that cannot run here, with the reasons
LOGS=                # the output of the steps, which is shown if they fail
declare -A RUNNING=() # the process of each step

say() { printf '\n== %s\n' "$*"; }

# Begins to count. The last line is printed also if the script is stopped.
count_steps() {
    trap sum_up EXIT
    trap 'exit 130' INT TERM HUP
    need_rust && LOGS=$(mktemp -d) || exit
}

# Stops the background jobs of this shell, and the process group of each job that leads one. `timeout` leads such a group, and would
# leave its command running if it alone got the signal just after its fork.
stop_jobs() {
    local pid
    for pid in $(jobs -pr); do kill -- "$pid" "-$pid" 2>/dev/null; done
}

sum_up() {
    local code=$?
    stop_jobs
    [ -z "$LOGS" ] || rm -rf "$LOGS"
    if [ ${#SKIPPED[@]} != 0 ]; then
        say "${#SKIPPED[@]} skipped, and not counted as passed"
        printf '%s\n' "${SKIPPED[@]}"
    fi
    if [ ${#FAILURES[@]} != 0 ]; then
        say "failed"
        printf '%s\n' "${FAILURES[@]}"
    fi
    [ "$RAN" != 0 ] || echo "dev: no test ran"
    if [ "$RAN" = 0 ] || [ "$code" != 0 ]; then
        [ "$FAILED" != 0 ] || FAILED=1
    fi
    printf '\n%d passed, %d failed\n' "$PASSED" "$FAILED"
    # A bare exit would return the status from before the trap.
    exit "$((FAILED > 0))"
}

# prepare NAME COMMAND...: runs a step that counts only if it fails.
prepare() {
    say "$1"
    "${@:2}" || failed 1 "$1"
}

# failed COUNT STEP [TEST...]
failed() {
    local test
    FAILED=$((FAILED + $1))
    for test in "${@:3}"; do FAILURES+=("$2: $test"$'\n'"    $REPEAT $test"); done
    [ $# -gt 2 ] || FAILURES+=("$2"$'\n'"    $COMMAND_LINE")
    echo "FAILED: $2"
    return 1
}

# skip NAME WHY: notes a step that cannot run here.
skip() {
    say "$1: skipped"
    SKIPPED+=("$1: $2")
}

# begin NAME COMMAND...: starts a step beside the next ones. A step that hangs is stopped after an hour.
begin() {
    local log=$LOGS/${1//\//:}
    # For the test harness, a test that finds that it cannot run has passed. So it writes its name to this file.
    : >"$log.skips"
    PORTALOCK_SKIPS=$log.skips CARGO_TERM_COLOR=never record_duration "$log.seconds" timeout --kill-after=10 3600 "${@:2}" >"$log" 2>&1 &
    RUNNING[$1]=$!
}

# record_duration FILE COMMAND...: runs a command, and writes its duration in seconds to the file. `finish` cannot measure that, because it
# may be called long after the step has ended. Call this in a subshell, which passes SIGTERM on to the command.
record_duration() {
    local begun=$SECONDS code
    # The trap comes first, because a signal without it would end this subshell and leave the command running.
    trap 'stop_jobs; exit 143' TERM HUP
    "${@:2}" &
    wait $!
    code=$?
    echo "$((SECONDS - begun))" >"$1"
    return "$code"
}

# finish HOW NAME: waits for a step, and fails if it has failed. With `check` the step counts as one, with `tests` all its
# tests count.
finish() {
    local log=$LOGS/${2//\//:} good=0 bad=0 skips=() names=() code
    say "$2"
    wait "${RUNNING[$2]}"
    code=$?
    if [ "$1" = tests ]; then
        read -r good bad < <(count "$log")
        mapfile -t skips < <(sort -u -k 1,2 "$log.skips")
        SKIPPED+=("${skips[@]/#/$2: }")
        good=$((good > ${#skips[@]} ? good - ${#skips[@]} : 0))
        RAN=$((RAN + good + bad))
        mapfile -t names < <(failed_tests "$log")
    elif [ "$code" = 0 ]; then
        good=1
    fi
    # If a build fails or a test program crashes, no failed test is reported.
    [ "$code" = 0 ] || [ "$bad" != 0 ] || bad=1
    PASSED=$((PASSED + good))
    [ "$bad" = 0 ] || { without_passed_tests "$log" && failed "$bad" "$2" "${names[@]}"; }
    count_explored_cases "$log"
    echo "$good passed, $bad failed${skips[0]:+, ${#skips[@]} skipped} ($(<"$log.seconds") s)"
    [ "$bad" = 0 ]
}

# Keeps each core busy until the script ends, also if it is killed.
begin_busy_loops() {
    local number
    for ((number = 0; number < $(nproc); number++)); do
        while kill -0 $$; do :; done >/dev/null 2>&1 &
    done
}

check() { begin "$@" && finish check "$1"; }

tests() { begin "$@" && finish tests "$1"; }

# cargo:   test result: FAILED. 3 passed; 1 failed; 0 ignored; ...
# nextest: Summary [ 0.1s] 9 tests run: 6 passed (1 slow), 1 failed, 2 timed out, 0 skipped
count() {
    awk '
        function before(words) {
            return match($0, "[0-9]+ " words) ? substr($0, RSTART, RLENGTH) + 0 : 0
        }
        /^test result:/ || /^ *Summary \[.*run: / {
            sub(/^ *Summary \[.*run: /, "")
            good += before("passed")
            bad += before("failed") + before("exec failed") + before("timed out")
        }
        END { print good + 0, bad + 0 }' "$1"
}

# count_explored_cases LOG: sums up the explorer's lines, if the log has any. A case also passes if it is cut short, so the count
# of tests does not say what is proved. A search that ends at a fault, as a mutant's does, is not counted.
# model: NAME: no fault: 1200 states, 3400 transitions, ..., cut short
count_explored_cases() {
    awk -F ': no fault: ' '
        /model: / && NF == 2 {
            cases++
            states += $2
            if (/, cut short$/) cut++
        }
        END {
            if (cases) printf "explorer: %d of %d cases complete, %d cut short, %.0f states\n", cases - cut, cases, cut, states
        }' "$1"
}

# without_passed_tests LOG: prints the other lines.
without_passed_tests() { sed -E '/^ *PASS \[/d; /^test .* \.\.\. ok$/d' "$1"; }

# failed_tests LOG: prints their names.
# cargo:   test loss::a_loss_is_reported ... FAILED
# nextest, after its summary: TIMEOUT [ 300.1s] (3/9) portalock::redis loss::a_loss_is_reported
failed_tests() {
    awk '
        /^test [^ ]+ (- should panic )?\.\.\. FAILED$/ { print $2 }
        is_after_summary && /^ *[A-Z][-+A-Z0-9 ]* \[/ { print $NF }
        /^ *Summary \[/ { is_after_summary = 1 }' "$1" | sort -u
}
