# shellcheck shell=bash
# `./dev package test`: tests the packages on systems without Rust.

SYSTEMS=$PACKING/systems

# need_system SUITE-ARCHITECTURE PACKAGE...: installs this Debian in a folder.
need_system() {
    local dir=$SYSTEMS/$1 suite=${1%-*} architecture=${1##*-} mirror
    [ "$(cat "$dir.has" 2>/dev/null)" != "$*" ] || return 0
    need mmdebstrap mmdebstrap || return
    [ "$architecture" != arm64 ] || need_emulator || return
    mirror=$(debian_mirror "$suite") || return
    echo "dev: installing Debian $suite for $architecture into $dir"
    as_root rm -rf --one-file-system "$dir" "$dir.has" && mkdir -p "$SYSTEMS" || return
    as_root mmdebstrap --variant=minbase "--architectures=$architecture" \
        "--include=$(IFS=, && echo "${*:2}")" "$suite" "$dir" "$mirror" &&
        echo "$*" >"$dir.has"
}

# Lets the kernel run programs for aarch64 in an emulator.
need_emulator() {
    need qemu-aarch64-static qemu-user-static update-binfmts binfmt-support arch-test arch-test || return
    [ ! -e /proc/sys/fs/binfmt_misc/qemu-aarch64 ] || return 0
    [ -e /proc/sys/fs/binfmt_misc/register ] ||
        as_root mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc || return
    as_root update-binfmts --enable qemu-aarch64
}

# in_system SUITE-ARCHITECTURE SCRIPT: runs a script of packaging/test in that system.
in_system() {
    tests "packaging/test/$2 in $1" \
        packaging/test/within "$SYSTEMS/$1" --rw "$PACKING/tested" /packages --rw "$PACKING/source" /source \
        --rw "$PORTALOCK_ZIG" /zig "/source/packaging/test/$2"
}

# older_packages FOLDER: builds the packages of an earlier version, for the test of an upgrade.
older_packages() {
    local deb tree=$PACKING/older version older
    version=$(dpkg-parsechangelog -l packaging/debian/changelog -S Version)
    older=$version~before
    mkdir -p "$1" && echo "$older" >"$1/version" || return
    for deb in "$PACKAGES"/*.deb; do
        rm -rf "$tree" && dpkg-deb -R "$deb" "$tree" &&
            sed -i "s/^Version: .*/Version: $older/; s/(= $version)/(= $older)/" "$tree/DEBIAN/control" &&
            dpkg-deb --root-owner-group -b "$tree" "$1" || return
    done
}

tested_packages() {
    [ -n "$(find "$PACKAGES" -name '*.deb')" ] || { echo "dev: run ./dev package first" && return 1; }
    rm -rf "$PACKING/tested" && mkdir -p "$PACKING/tested" && cp -r "$PACKAGES"/* "$PACKING/tested" &&
        older_packages "$PACKING/tested/older"
}

export PACKING PACKAGES
# The last version without a line, and the releases 0.1.0, whose line has no seats, to 0.12.0, oldest first.
BEFORE=(c940fa5 8f6f558 58f3679 4972b41 03f22915 d6661266 10f0ca6e 9e9fdfdc ffa8b8ad 30537041 88abcbbe 4a1d80b2 38de1319)

# sources_at REVISION FOLDER: puts the sources of an earlier version into an empty folder.
sources_at() { rm -rf "$2" && mkdir -p "$2" && git archive "$1" | tar -x -C "$2"; }
export -f sources_at

# before_and_now REVISION
before_and_now() {
    local dir=$PACKING/before-$1 build=$PACKING/cargo-before
    if [ ! -e "$dir/libportalock.so" ]; then
        # The versions share their compiled dependencies. Cargo would also take one version's library for another's.
        sources_at "$1" "$dir" && rm -rf "$build/debug/build/portalock" &&
            (cd "$dir" && CARGO_TARGET_DIR=$build CARGO_INCREMENTAL=0 cargo build --locked --lib) &&
            cp "$build/debug/libportalock.so" "$dir" || return
    fi
    PORTALOCK_BEFORE=$dir/libportalock.so \
        cargo test --locked --features all-tests --test mixed two_versions_share_one_lock -- --ignored --nocapture
}
export -f before_and_now

# need_semver_checks: installs cargo-semver-checks. Each version knows only a few of Rust, so raise it with the workflows' image.
need_semver_checks() {
    local version=0.51.0 dir=$PACKING/semver
    export PATH=$dir/bin:$PATH
    [ "$(cargo semver-checks --version 2>/dev/null)" != "cargo-semver-checks $version" ] || return 0
    echo "dev: installing cargo-semver-checks $version from crates.io into $dir"
    # This build takes ten minutes, and half an hour with all optimisations.
    CARGO_PROFILE_RELEASE_OPT_LEVEL=1 CARGO_PROFILE_RELEASE_LTO=off CARGO_TARGET_DIR=$dir/target \
        cargo install -q --locked --root "$dir" "cargo-semver-checks@$version" && rm -rf "$dir/target"
}

# The sources whose Rust API this version has to offer. Set it to each release, and to each incompatible change that the
# change log lists (docs/compatibility.md).
export RUST_API=38de1319

# Without a release type, the step from 0.7 to 0.8 would count as a major one, and nothing would be checked.
rust_api() {
    local dir=$PACKING/rust-api
    sources_at "$RUST_API" "$dir" &&
        CARGO_TARGET_DIR=$PACKING/cargo cargo semver-checks --release-type minor --default-features --baseline-root "$dir"
}
export -f rust_api

# The gem without a library, on a system with cargo.
source_gem() {
    local home=$PACKING/gems
    rm -rf "$home" && GEM_HOME=$home GEM_PATH=$home:$(gem env gempath) CARGO_TARGET_DIR=$PACKING/gem-target \
        gem install --local --no-document "$PACKAGES/portalock-$(package_version).gem" || return
    # shellcheck disable=SC2016 # for Ruby
    GEM_PATH=$home:$(gem env gempath) ruby -W -r portalock -e '
        Portalock::Client.new("memory://gem").lock("built").synchronize do
          exit File.read("/proc/self/maps").include?("#{ARGV[0]}/gems/portalock-#{Portalock::VERSION}/lib/")
        end' "$home"
}
export -f source_gem package_version

conan_package() {
    export CONAN_HOME=$PACKING/conan
    conan profile detect --exist-ok && conan create packaging/conan -s build_type=Debug
}
export -f conan_package

# compiles_for TRIPLE: only checks that the sources and the tests of `cargo test` compile, because there is no such system here.
compiles_for() {
    has_std "$1" "sources on $1" || return 0
    check "sources on $1" env "CARGO_TARGET_DIR=$PACKING/cargo" \
        packaging/cargo check --locked --target "$1" --all-targets --features command
}

# has_std TRIPLE STEP: notes the step as skipped if nothing can be compiled for this target.
has_std() {
    need_std "$1" && return
    skip "$2" "the toolchain lacks $1"
    return 1
}

need_for_go_on_arm64() {
    need go golang-go make make pkg-config pkg-config qemu-aarch64-static qemu-user-static aarch64-linux-gnu-gcc gcc-aarch64-linux-gnu &&
        { [ -e /usr/aarch64-linux-gnu/include/stdio.h ] || install libc6-dev-arm64-cross; }
}

test_aarch64() {
    if [ ! -e "$PACKAGES/portalock-$(package_version)-aarch64-linux-gnu.tar.gz" ]; then
        skip "packages for aarch64" "they have not been built"
        return
    fi
    prepare "Debian 12 for aarch64" need_system bookworm-arm64 \
        gcc g++ cmake make pkg-config musl-tools ruby ruby-bundler ruby-ffi redis-server
    in_system bookworm-arm64 archive
    in_system bookworm-arm64 gem
    in_system bookworm-arm64 musl
    prepare "tools for Go on arm64" need_for_go_on_arm64 &&
        tests "packaging/test/go_arm64" packaging/test/go_arm64 "$PACKAGES" "$(package_version)"
}

test_container() {
    prepare "tools for the container" need buildah buildah jq jq curl curl ip iproute2 pgrep procps redis-cli redis-tools &&
        SYSTEMS=$SYSTEMS/minimal prepare "a minimal Debian 12" need_system bookworm-amd64 apt &&
        tests "examples/container" env -C "$PACKING/source" packaging/test/container "$SYSTEMS/minimal/bookworm-amd64"
}

# Rehearses what the workflows run on macOS. It uses a copy of the sources, because the script builds in their folder.
test_installed() {
    local dir=$PACKING/installed
    prepare "tools that the tests need" need_for_tests && prepare unzip need unzip unzip || return
    rm -rf "$dir" && cp -r "$PACKING/source" "$dir" && mkdir "$dir/target" && ln -s "$PACKAGES" "$dir/target/packages"
    begin ".ci/installed source" env CMAKE_BUILD_TYPE=Debug "$dir/.ci/installed" source "$dir/prefix"
    check ".ci/installed packages" "$dir/.ci/installed" packages
    finish check ".ci/installed source"
}

test_release() {
    local SYSTEMS=$SYSTEMS/release
    prepare "Debian 12 without pkg-config" need_system bookworm-amd64 \
        gcc libc6-dev golang-go git zip unzip file lld qemu-user redis-server golang-github-prometheus-client-golang-dev &&
        in_system bookworm-amd64 release
}

test_packages() {
    local triple
    count_steps
    prepare "packages to be tested" tested_packages || exit
    prepare "Debian 12" need_system bookworm-amd64 \
        gcc g++ cmake make pkg-config golang-go musl-tools ruby ruby-bundler ruby-ffi redis-server
    in_system bookworm-amd64 archive
    in_system bookworm-amd64 debian
    in_system bookworm-amd64 gem
    in_system bookworm-amd64 musl
    in_system bookworm-amd64 go
    prepare "Debian 11" need_system bullseye-amd64 gcc g++ cmake make pkg-config redis-server
    in_system bullseye-amd64 oldest
    prepare "Debian 13, which has Ruby 3.3, Rails 7.2, Sidekiq 7 and log/slog" need_system trixie-amd64 \
        gcc libc6-dev pkg-config golang-go musl-tools ruby ruby-bundler ruby-ffi redis-server \
        ruby-minitest ruby-activejob ruby-activerecord ruby-railties ruby-redis ruby-sidekiq ruby-sqlite3 \
        ruby-delayed-job-active-record
    in_system trixie-amd64 gem
    in_system trixie-amd64 jobs
    in_system trixie-amd64 go
    test_aarch64
    tests "packaging/test/macos" packaging/test/macos "$PACKAGES" "$(package_version)"
    prepare "cargo-semver-checks" need_semver_checks
    prepare "Ruby's libraries, for the gem that cargo builds" need_ruby
    prepare "a server, for the container and the earlier versions" need_redis
    test_container
    test_release
    test_installed
    released_tests
    header_tests
    check "the Rust API" bash -c rust_api
    check "the gem that cargo builds" bash -c source_gem
    check "the recipe for Conan" bash -c conan_package
    for triple in x86_64-apple-darwin x86_64-unknown-freebsd; do compiles_for "$triple"; done
    local revision
    for revision in "${BEFORE[@]}"; do tests "this version meets $revision" bash -c "before_and_now $revision"; done
    exit 0
}
