# shellcheck shell=bash
# `./dev bench`: measures portalock and other locks with the same work on one server.

BENCH_PYTHON=$TARGET/bench/venv/bin/python
BENCH_NODE=$TARGET/bench/node
BENCH_PAIR=$TARGET/bench/pair
export PORTALOCK_BENCH_PYTHON=$BENCH_PYTHON PORTALOCK_BENCH_NODE=$BENCH_NODE PORTALOCK_BENCH_PAIR=$BENCH_PAIR

# As with Redis, the package contains a service that nobody needs: the bench starts its own servers.
need_etcd() {
    need etcdctl etcd-client || return
    command -v etcd >/dev/null && return
    install etcd-server || return
    as_root update-rc.d etcd disable >/dev/null 2>&1
    as_root service etcd stop >/dev/null 2>&1
    return 0
}

# Debian keeps the server's programs outside of PATH.
need_postgres() {
    command -v initdb >/dev/null && return
    if ! compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null; then
        install postgresql || return
        as_root update-rc.d postgresql disable >/dev/null 2>&1
        as_root service postgresql stop >/dev/null 2>&1
    fi
    local programs=(/usr/lib/postgresql/*/bin/initdb)
    PATH=$PATH:${programs[-1]%/*}
}

# Debian's Node.js is too old.
need_node() {
    local oldest=26 version
    PATH=$TARGET/bench/nodejs/bin:$PATH
    version=$(node -p 'parseInt(process.versions.node)' 2>/dev/null)
    [ "${version:-0}" -ge $oldest ] || conda_install "$TARGET/bench/nodejs" nodejs $oldest
}

need_bench() {
    need_rust && need_redis && need_etcd && need_postgres && need_ruby && need_node &&
        need go golang-go pkg-config pkg-config strace strace openssl openssl || return
    [ -d /usr/share/gocode/src/github.com/gomodule/redigo ] || install golang-github-gomodule-redigo-dev || return
    need_python "${BENCH_PYTHON%/bin/python}" portalocker,redis,redis_lock,etcd3gw,psycopg \
        portalocker==4.5.0 redis==8.1.0 python-redis-lock==4.0.1 etcd3gw==2.7.0 'psycopg[binary]==3.3.9' || return
    local packages=(redlock@4.2.0 ioredis@6.2.0)
    [ "$(cat "$BENCH_NODE/versions" 2>/dev/null)" != "${packages[*]}" ] || return 0
    echo "dev: installing ${packages[*]} from npm into $BENCH_NODE"
    mkdir -p "$BENCH_NODE" && npm install --silent --no-fund --no-audit --prefix "$BENCH_NODE" "${packages[@]}" &&
        echo "${packages[*]}" >"$BENCH_NODE/versions"
}

# build_pairs LIBRARY COMMAND: installs these files for the bench, and builds the C and Go programs with the library.
build_pairs() {
    local lib=$BENCH_PAIR/lib
    mkdir -p "$lib" || return
    # They are copied, as an installation does. The system maps the pages of a file faster if it was written in one go, which
    # linkers do not.
    cp -f "$1" "$lib/libportalock.so.0" && cp -f "$2" "$BENCH_PAIR/portalock" &&
        ln -sf libportalock.so.0 "$lib/libportalock.so" || return
    printf 'Name: portalock\nDescription: distributed locks\nVersion: 0\nLibs: -lportalock\nCflags: -I"%s"\n' \
        "$PWD/include" >"$lib/portalock.pc" || return
    cc -std=c11 -D_GNU_SOURCE -O2 -Wall -Wextra -Werror -Iinclude bench/pair/pair.c \
        -o "$BENCH_PAIR/C" "-L$lib" -lportalock || return
    local -x PKG_CONFIG_PATH=$lib LIBRARY_PATH=$lib GOCACHE=$TARGET/debug/go/cache GOPATH=$BENCH_PAIR/path GOPROXY=off GOENV=off \
        GOWORK=off GOTOOLCHAIN=local GOFLAGS='' CGO_ENABLED=1
    (cd bench/pair/go && go build -o "$BENCH_PAIR/Go" .) || return
    # Debian installs redigo for builds without modules.
    local bindings=$GOPATH/src/github.com/portalock/portalock/bindings
    mkdir -p "$bindings" && ln -sfn "$PWD/bindings/go" "$bindings/go" &&
        GO111MODULE=off GOPATH=$GOPATH:/usr/share/gocode go build -o "$BENCH_PAIR/service" bench/service/main.go
}

# cmd_bench [--quick] [--save] [--only SECTION]..., or cmd_bench --build
cmd_bench() {
    need_bench || exit
    # The bench is a package of its own, with other features of some dependencies. In the folder of the command, each would
    # overwrite the library of the other, and cargo would not notice.
    local build=$TARGET/bench/build profile=release settings=(--release) own library
    if [[ " $* " == *" --quick "* ]]; then
        # A quick run only shows that the bench works, so it needs no optimised build. It has the features of the tests, and so
        # uses what is compiled for them. An example brings in the dependencies of the tests, and their features.
        profile=debug settings=(--features tested) own=$TARGET/debug library=$TARGET/debug/libportalock.so
        cargo build --locked --features "command simulation" --example leader --lib --bin portalock || exit
    else
        own=$TARGET/bench/library/release
        export CARGO_PROFILE_RELEASE_DEBUG=false
        cargo build --locked --release --features command --target-dir "${own%/*}" || exit
        # The bench measures the library of the packages, which has link-time optimisation. CMakeLists.txt explains this command.
        library=$TARGET/bench/lto/release/libportalock.so
        cargo rustc --locked --release --lib --crate-type cdylib --crate-type staticlib --target-dir "$TARGET/bench/lto" || exit
    fi
    dev.d/link-dependencies "$own" "$build/$profile" && build_pairs "$library" "$own/portalock" || exit
    cargo build --locked "${settings[@]}" --manifest-path bench/Cargo.toml --target-dir "$build" || exit
    [ "$*" != --build ] || return 0
    LD_LIBRARY_PATH=$BENCH_PAIR/lib PORTALOCK_LIBRARY=$BENCH_PAIR/lib/libportalock.so.0 \
        "$build/$profile/portalock-bench" "$@"
}
