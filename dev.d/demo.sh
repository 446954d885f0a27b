# shellcheck shell=bash
# `./dev demo`: C processes wait for a lock, crash, are cut off, and hand it over.

DEMO_DIR=
DEMO_PIDS=()
NAMES= # what the jobs are called, as "<pid>=<name> ..."
ORDER= # the pids in the order in which the jobs begin to wait
FIRST= # the pids of those that come to a free lock: nobody hands over to them

end_demo() {
    local code=$? pid
    for pid in "${DEMO_PIDS[@]}"; do kill -KILL "$pid" 2>/dev/null; done
    wait 2>/dev/null
    [ -z "$DEMO_DIR" ] || rm -rf "$DEMO_DIR"
    exit "$code"
}

# until_true SECONDS COMMAND...
until_true() {
    local end=$((SECONDS + $1))
    shift
    until "$@"; do
        [ "$SECONDS" -lt "$end" ] || return 1
        sleep 0.01
    done
}

# start_job NAME MILLISECONDS [URL]: starts a process, and returns when it waits for the lock.
start_job() {
    local log=$DEMO_DIR/$1.log
    : >"$log"
    "$DEMO_DIR/guarded_job" "${3:-$DEMO_URL}" demo "$2" "$1" "$DEMO_DIR/journal" \
        > >(tee "$log" | sed -u "s/^/  $1 | /") 2>&1 &
    DEMO_PIDS+=($!)
    NAMES="$NAMES $!=$1"
    ORDER="$ORDER $!"
    until_true 10 grep -qE 'waits|holds' "$log" || die "$1 does not begin"
    sleep 0.1
}

# await_jobs PID...: waits for jobs. Fails if one of them fails.
await_jobs() {
    local pid
    for pid in "$@"; do
        wait "$pid" || die "guarded_job[$pid] failed"
    done
    # The last output may still be on its way to the terminal.
    sleep 0.2
}

# This program kills a process, and writes the time into the journal, from the same clock that the jobs use.
build_killer() {
    cc -D_POSIX_C_SOURCE=200809L -x c - -o "$DEMO_DIR/kill_and_note" <<'EOF'
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

int main(int argc, char **argv)
{
    struct timespec t;
    FILE *journal = fopen(argv[argc - 1], "a");
    clock_gettime(CLOCK_MONOTONIC, &t);
    if (!journal || kill(atoi(argv[1]), SIGKILL) != 0)
        return 1;
    printf("%lld.%06ld guarded_job[%s] is killed, the lock in hand\n", (long long)t.tv_sec,
           t.tv_nsec / 1000, argv[1]);
    fprintf(journal, "kill %s %lld\n", argv[1], t.tv_sec * 1000000000LL + t.tv_nsec);
    return fclose(journal) != 0;
}
EOF
}

# `relay SOCKET SERVER` is the network between a job and the server. While it is stopped, the network is silent: no data
# passes, and no connection ends.
build_relay() {
    cc -D_POSIX_C_SOURCE=200809L -x c - -o "$DEMO_DIR/relay" <<'EOF'
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

int main(int argc, char **argv)
{
    struct sockaddr_un own = {.sun_family = AF_UNIX}, server = own;
    /* The first one listens. From 2 on, i and i ^ 1 are the ends of one connection. */
    struct pollfd ends[64] = {{socket(AF_UNIX, SOCK_STREAM, 0), POLLIN, 0}, {-1, 0, 0}};
    snprintf(own.sun_path, sizeof own.sun_path, "%s", argv[1]);
    snprintf(server.sun_path, sizeof server.sun_path, "%s", argv[argc - 1]);
    if (bind(ends[0].fd, (struct sockaddr *)&own, sizeof own) || listen(ends[0].fd, 8))
        return 1;
    for (int count = 2; count < 64 && poll(ends, count, -1) > 0;) {
        for (int i = 2; i < count; i++) {
            char bytes[4096];
            if (!ends[i].revents)
                continue;
            ssize_t length = read(ends[i].fd, bytes, sizeof bytes);
            if (length <= 0 || send(ends[i ^ 1].fd, bytes, length, MSG_NOSIGNAL) != length) {
                close(ends[i].fd);
                close(ends[i ^ 1].fd);
                ends[i] = ends[i ^ 1] = ends[1];
            }
        }
        if (ends[0].revents) {
            ends[count++] = (struct pollfd){accept(ends[0].fd, NULL, NULL), POLLIN, 0};
            ends[count++] = (struct pollfd){socket(AF_UNIX, SOCK_STREAM, 0), POLLIN, 0};
            if (connect(ends[count - 1].fd, (struct sockaddr *)&server, sizeof server))
                return 1;
        }
    }
    return 1;
}
EOF
}

build_demo() {
    local build=$TARGET/dev-demo
    use_profile dev-demo || return
    # The link must not lie beside the library. cargo puts that folder into LD_LIBRARY_PATH, so the tests' programs would load
    # this build instead of their own.
    CARGO_INCREMENTAL=0 cargo build --locked --lib --profile dev-demo &&
        ln -sf "$build/libportalock.so" "$DEMO_DIR/libportalock.so.0" &&
        cc -std=c11 -D_POSIX_C_SOURCE=200809L -O2 -Wall -Wextra -Iinclude examples/c/guarded_job.c \
            -o "$DEMO_DIR/guarded_job" "-L$build" -lportalock "-Wl,-rpath,$DEMO_DIR" &&
        build_killer && build_relay
}

cmd_demo() {
    name_missing need_rust need_redis || exit
    if ! need_rust || ! need_redis; then exit 1; fi
    trap end_demo EXIT
    trap 'exit 130' INT TERM HUP
    # The path of a Unix socket must be short.
    DEMO_DIR=$(mktemp -d /tmp/portalock-demo.XXXXXX) || exit
    DEMO_URL=unix://$DEMO_DIR/redis.sock
    : >"$DEMO_DIR/journal"

    say "building the library and examples/c/guarded_job.c"
    if ! build_demo >"$DEMO_DIR/log" 2>&1; then
        cat "$DEMO_DIR/log"
        die "it does not build"
    fi

    say "starting a redis-server of our own on $DEMO_URL"
    redis-server --port 0 --unixsocket "$DEMO_DIR/redis.sock" --save '' --dir "$DEMO_DIR" \
        --loglevel warning >"$DEMO_DIR/log" 2>&1 &
    DEMO_PIDS+=($!)
    if ! until_true 10 test -S "$DEMO_DIR/redis.sock"; then
        cat "$DEMO_DIR/log"
        die "redis-server does not start"
    fi

    say "ann, bob, cyd and dan want the lock for 300 ms each: they get it in that order"
    local jobs=()
    start_job ann 300 && FIRST=$! && jobs+=($!)
    start_job bob 300 && jobs+=($!)
    start_job cyd 300 && jobs+=($!)
    start_job dan 300 && jobs+=($!)
    await_jobs "${jobs[@]}"

    say "eve takes it for a minute, fay and gus wait; then eve is killed with SIGKILL"
    jobs=()
    start_job eve 60000 && FIRST="$FIRST $!"
    local victim=$!
    disown "$victim" # or bash would tell of its end
    start_job fay 300 && jobs+=($!)
    start_job gus 300 && jobs+=($!)
    "$DEMO_DIR/kill_and_note" "$victim" "$DEMO_DIR/journal" > >(sed -u "s/^/  eve | /") ||
        die "eve cannot be killed"
    await_jobs "${jobs[@]}"

    say "hal takes it for a minute, ivy waits; then hal's network falls silent"
    cut_off_a_holder

    say "what the jobs' journal says"
    judge
}

cut_off_a_holder() {
    "$DEMO_DIR/relay" "$DEMO_DIR/relay.sock" "$DEMO_DIR/redis.sock" &
    local relay=$!
    DEMO_PIDS+=("$relay")
    disown "$relay"
    until_true 10 test -S "$DEMO_DIR/relay.sock" || die "the relay does not start"
    start_job hal 60000 "unix://$DEMO_DIR/relay.sock" && FIRST="$FIRST $!"
    start_job ivy 300
    local waiter=$!
    kill -STOP "$relay"
    until_true 20 grep -q LOST "$DEMO_DIR/hal.log" || die "hal is not told of the loss"
    until_true 20 grep -q holds "$DEMO_DIR/ivy.log" || die "ivy does not get the lock"
    await_jobs "$waiter"
}

# Reads the journal. Checks that no two processes held the lock at once, and prints the order and the time of each
# hand-over.
judge() {
    sort -s -n -k3,3 "$DEMO_DIR/journal" |
        awk -v names="$NAMES" -v wanted="$ORDER" -v first="$FIRST" '
            BEGIN {
                for (i = split(names, list, " "); i > 0; i--) {
                    split(list[i], pair, "=")
                    name[pair[1]] = pair[2]
                }
                for (i = split(first, list, " "); i > 0; i--) free[list[i]] = 1
            }
            function named(ids,    n, i, part, text) {
                n = split(ids, part, " ")
                for (i = 1; i <= n; i++) text = text " " name[part[i]]
                return text
            }
            $1 == "kill" || $1 == "leave" || $1 == "lost" { inside--; from = $2; left = $3; how = $1 }
            $1 == "enter" {
                if (++inside > 1) overlaps++
                order = order " " $2
                if ($2 in free) next
                ms = ($3 - left) / 1e6
                printf "  %s %-8s -> %s in after %8.3f ms\n", name[from],
                    how == "kill" ? "killed" : how == "lost" ? "is told" : "releases", name[$2], ms
                if (how == "kill") { kills++; if (ms > 100) slow++ }
                if (how == "lost") told++
            }
            END {
                in_order = order == wanted
                in_time = kills == 1 && !slow
                printf "\n  served                         %s\n", named(order)
                printf "  in the order of arrival         %s\n", in_order ? "yes" : "NO"
                printf "  two inside at once              %s\n", overlaps ? "YES" : "never"
                printf "  next in 100 ms after the kill   %s\n", in_time ? "yes" : "NO"
                printf "  told before the next grant      %s\n", told == 1 ? "yes" : "NO"
                exit overlaps || !in_order || !in_time || told != 1
            }'
}

