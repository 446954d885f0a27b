# shellcheck shell=bash
# `./dev compare`: whether the clients of the simulator send the same bytes in two commits.

cmd_compare() {
    [ $# = 2 ] || [ $# = 3 ] || misused
    need_rust && need git git || exit
    local old new
    old=$(fingerprints_of "$1" "${3:-}") && new=$(fingerprints_of "$2" "${3:-}") || exit
    compare_fingerprints "$old" "$new"
}

# fingerprints_of COMMIT FILTER: prints the path of that commit's record, and first makes it if it is missing.
fingerprints_of() {
    local commit folder=$TARGET/compare record
    commit=$(git rev-parse --quiet --verify "$1^{commit}") || die "no such commit: $1"
    git cat-file -e "$commit:tests/sim/fingerprint.rs" 2>/dev/null || die "the simulator of $1 makes no fingerprints"
    record=$folder/$commit${2:+-${2//[^a-z_]/-}}
    if [ ! -s "$record" ]; then
        rm -rf "$folder/tree" "$folder/unsorted" && mkdir -p "$folder/tree" || exit
        # With the times of the commit, cargo could take the files for those that it has built before.
        git archive "$commit" | tar --extract --touch --directory "$folder/tree" || exit
        PORTALOCK_BRIEF=1 PORTALOCK_SIM_FINGERPRINTS=$folder/unsorted \
            "${CORE[@]}" --manifest-path "$folder/tree/Cargo.toml" --test sim -- "$2" >&2 || die "the simulator fails in $1"
        [ -s "$folder/unsorted" ] || die "no test of the simulator has \"$2\" in its name"
        # A test's threads end in any order. Runs of one test with the same seed keep theirs.
        LC_ALL=C sort --stable -k1,1 -k2,2n "$folder/unsorted" >"$record"
    fi
    echo "$record"
}

# compare_fingerprints OLD NEW: names the first run that differs in each test. Tests that only one commit has do not count.
compare_fingerprints() {
    awk '
        { run = $1 " " $2 " " ++turn[FILENAME, $1, $2] }
        NR == FNR { old[run] = $3; bytes[run] = $4; is_old[$1]; next }
        !($1 in is_old) { next }
        { is_new[$1]; runs++ }
        !(run in old) { differs($1, $2, "only the second commit has this run"); next }
        old[run] != $3 { differs($1, $2, "the clients send " bytes[run] " bytes, and then " $4) }
        { delete old[run] }
        function differs(test, seed, how) {
            if (!count[test]++) print test ", seed " seed ": " how
            different++
        }
        END {
            for (run in old) {
                split(run, part)
                if (part[1] in is_new) differs(part[1], part[2], "only the first commit has this run")
            }
            print runs " runs, " different + 0 " different"
            exit different > 0 || runs == 0
        }' "$1" "$2"
}
