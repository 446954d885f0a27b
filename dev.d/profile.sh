# shellcheck shell=bash
# `./dev profile`: records which paths through the library programs use most. With that, the compiler puts these paths side
# by side, which makes an acquire faster. The packages are built in this way.

host() { rustc -vV | sed -n 's/^host: //p'; }

# rustc knows a function by a name that depends on the settings of the build. These are the settings of CMakeLists.txt and of
# cargo-zigbuild, with which the packages are built.
AS_PACKAGED=(CARGO_PROFILE_RELEASE_DEBUG=false CARGO_PROFILE_RELEASE_STRIP=symbols CARGO_TARGET_APPLIES_TO_HOST=false
    CARGO_UNSTABLE_TARGET_APPLIES_TO_HOST=true __CARGO_TEST_CHANNEL_OVERRIDE_DO_NOT_USE_THIS=nightly)

# build_as_packaged FOLDER FLAGS: builds the library and the command for this machine in FOLDER, with these flags for rustc,
# one on each line.
build_as_packaged() {
    env "${AS_PACKAGED[@]}" "CARGO_ENCODED_RUSTFLAGS=${2//$'\n'/$'\x1f'}" \
        cargo build --locked --release --features command --lib --bin portalock --target "$(host)" --target-dir "$1"
}

cmd_profile() {
    need_rust && need_profdata && need_redis && need python3 python3 || exit
    local dir=$PACKING/profile path
    path=$(packaging/profile --path "$(host)") && rm -rf "$dir"/{counts,redis.sock} && mkdir -p "$dir" "${path%/*}" || exit
    say "building the library with counters"
    build_as_packaged "$dir/cargo" "-Cprofile-generate=$dir/counts" || exit
    say "counting"
    count_paths "$dir" "$dir/cargo/$(host)/release" || die "the programs for the profile failed"
    rm -f packaging/profiles/*-"$(host).profdata"
    # Functions that were not used are left out. Otherwise the compiler would make them small and slow.
    "$PROFDATA" merge --sparse -o "$path" "$dir/counts" && ls -l "$path"
}

need_profdata() {
    PROFDATA=${PORTALOCK_PROFDATA:-$(rustc --print sysroot)/lib/rustlib/$(host)/bin/llvm-profdata}
    [ -x "$PROFDATA" ] || lacks "llvm-profdata (not in $PROFDATA)" \
        "rustup component add llvm-tools, or set PORTALOCK_PROFDATA to that of $(rustc -vV | grep LLVM)"
}

# count_paths FOLDER BUILD: runs programs that use locks.
count_paths() {
    local server port socket=$1/redis.sock code=0
    ln -sf libportalock.so "$2/libportalock.so.0" &&
        cc -std=c11 -D_GNU_SOURCE -O2 -Iinclude bench/pair/pair.c -o "$1/pair" "-L$2" -lportalock "-Wl,-rpath,$2" || return
    # Most programs use TCP, which has paths of its own. The Unix socket shows when the server is up.
    port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])') || return
    redis-server --bind 127.0.0.1 --port "$port" --unixsocket "$socket" --save '' --dir "$1" --loglevel warning &
    server=$!
    until_true 10 test -S "$socket" && use_locks "$1/pair" "$2/portalock" "redis://127.0.0.1:$port" || code=1
    kill "$server"
    wait "$server"
    return "$code"
}

# use_locks PAIR PORTALOCK URL: uses a free lock most of the time, holds many for long, and uses one that others want.
use_locks() {
    local programs=() i code=0
    "$1" C pair "$3" free 20000 0 >/dev/null && "$1" C "begun pairs" "$3" free 10000 0 >/dev/null || return
    sleep 5 | "$1" C hold "$3" held 200 100000 >/dev/null || return
    for ((i = 0; i < 50; i++)); do "$2" --url "$3" run free -- true || return; done
    for ((i = 0; i < 8; i++)); do
        "$1" C pair "$3" wanted 500 0 >/dev/null &
        programs+=($!)
    done
    # The exit status 1 says that the lock is held.
    "$2" --url "$3" holders wanted >/dev/null || [ $? = 1 ] || code=1
    # Without the server they would wait for ever.
    for i in "${programs[@]}"; do wait "$i" || code=1; done
    return "$code"
}
