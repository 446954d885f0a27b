# shellcheck shell=bash
# `./dev package`: builds the packages for users, with checksums, in target/packages. docs/building.md lists them.

PACKAGES=$TARGET/packages # what is handed out
PACKING=$TARGET/package   # what making it takes
# The order matters, because the gems and the Go module contain the archives.
PARTS=(x86_64-linux-gnu debian aarch64-linux-gnu {x86_64,aarch64}-linux-musl aarch64-apple-darwin crate
    gem-{x86_64-linux,aarch64-linux,arm64-darwin,ruby} go)
# The versions are fixed, so that the same sources give the same bytes.
PACKING_TOOLS=(ziglang==0.17.1 cargo-zigbuild==0.24.1 conan==2.35.0 cyclonedx-python-lib==11.12.0)

# --- Tools ----------------------------------------------------------------------------------------

need_for_packages() {
    need_rust && need cmake cmake llvm-objcopy llvm dh debhelper lintian lintian gem ruby || return
    # Debian's helpers change HOME for the build.
    export CARGO_HOME=${CARGO_HOME:-$HOME/.cargo} RUSTUP_HOME=${RUSTUP_HOME:-$HOME/.rustup}
    # The linker is a script in this folder. With another path, cargo would compile everything again.
    export CARGO_ZIGBUILD_CACHE_DIR=${CARGO_ZIGBUILD_CACHE_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}}
    need_tools "$PACKING/tools" "${PACKING_TOOLS[@]}" || return
    PORTALOCK_ZIG=$(echo "$PACKING"/tools/lib/python*/site-packages/ziglang)
    export PORTALOCK_ZIG
}

# need_std TRIPLE: checks that the toolchain has the standard library for the target, or the sources to build it from.
need_std() {
    [ -e "$(rustc --print sysroot)/lib/rustlib/$1" ] || need_rust_src 2>/dev/null ||
        lacks "the standard library for $1" "rustup target add $1, or set PORTALOCK_RUST_SRC (see ./dev help)"
}

# --- Sources and builds ---------------------------------------------------------------------------

package_version() { sed -n 's/^version = "\(.*\)"/\1/p;T;q' Cargo.toml; }

# Copies the files that git knows into a folder of their own. Keeps their times, so that cargo sees what has changed.
package_sources() {
    rm -rf "$PACKING/source" && mkdir -p "$PACKING/source" || return
    git ls-files -z | tar --null -T - -c | tar -x -C "$PACKING/source" &&
        find "$PACKING/source" -type d -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
}

# packed FILE FOLDER: makes an archive. The same folder gives the same bytes.
packed() {
    tar --sort=name --owner=0 --group=0 --numeric-owner --mode=go=rX,u+rw "--mtime=@$SOURCE_DATE_EPOCH" \
        -c -C "$(dirname "$2")" "$(basename "$2")" | gzip -n -9 >"$1"
}

# cmake_for NAME: prints the CMake settings for a build through packaging/cargo.
cmake_for() {
    printf '%s\n' "-DCARGO=$PACKING/source/packaging/cargo" -DCMAKE_BUILD_TYPE=Release -DPORTALOCK_LTO=ON \
        "-DPORTALOCK_RUST_TARGET=${1/-linux/-unknown-linux}" "-DPORTALOCK_CARGO_TARGET_DIR=$PACKING/cargo-$1"
    [[ $1 != *-darwin ]] || printf '%s\n' -DCMAKE_SYSTEM_NAME=Darwin '-DCMAKE_C_COMPILER=python-zig;cc;-target;aarch64-macos'
}

# inside PROGRAM NAME: runs a program of packaging/ on the list of crates in a build.
inside() { (cd "$PACKING/source" && "packaging/$1" "${2/-linux/-unknown-linux}"); }

# finish_static_library NAME FILE: removes debug information, and makes sure that no symbol can clash with a program's.
finish_static_library() {
    case $1 in
    *-darwin) packaging/static-macos "$2" ;;
    *) llvm-objcopy --strip-debug "$2" && packaging/check-exports "$2" ;;
    esac
}

# installed NAME: installs the library and the command for one target in $PACKING/NAME/portalock-VERSION-NAME.
installed() {
    local dir=$PACKING/$1 processor=${1%%-*} settings tree
    [[ $1 = *-darwin ]] || need "$processor-linux-gnu-ld" "binutils-${processor/_/-}-linux-gnu" || return
    tree=$dir/portalock-$(package_version)-$1
    need_std "${1/-linux/-unknown-linux}" && mapfile -t settings < <(cmake_for "$1") && rm -rf "$tree" || return
    cmake -S "$PACKING/source" -B "$dir/build" "${settings[@]}" -DCMAKE_INSTALL_LIBDIR=lib \
        "-DCMAKE_INSTALL_PREFIX=$tree" &&
        cmake --build "$dir/build" && cmake --install "$dir/build" &&
        finish_static_library "$1" "$tree/lib/libportalock.a" &&
        cp "$PACKING/source/packaging/archive.md" "$tree/README.md" &&
        inside notices "$1" >"$tree/share/doc/portalock/THIRD-PARTY" &&
        inside sbom "$1" >"$tree/share/doc/portalock/portalock.cdx.json"
}

package_archive() {
    local name
    name=portalock-$(package_version)-$1
    installed "$1" && packed "$PACKAGES/$name.tar.gz" "$PACKING/$1/$name" &&
        cp "$PACKING/$1/$name/share/doc/portalock/portalock.cdx.json" "$PACKAGES/$name.cdx.json"
}

# --- Debian ---------------------------------------------------------------------------------------

package_debian() {
    local version
    version=$(dpkg-parsechangelog -l packaging/debian/changelog -S Version)
    rm -rf "$PACKING/source/debian" && cp -r packaging/debian "$PACKING/source/debian" || return
    PORTALOCK_CMAKE=$(cmake_for x86_64-linux-gnu) \
        sh -c 'cd "$0" && dpkg-buildpackage -b -uc -us -d -aamd64' "$PACKING/source" || return
    rm -rf "$PACKING/source/debian"
    lintian --fail-on error --tag-display-limit 0 "$PACKING/portalock_${version}_amd64.changes" &&
        mv "$PACKING"/*"_${version}_"*.deb "$PACKAGES"
}

# --- Rust and Ruby --------------------------------------------------------------------------------

package_crate() {
    local dir=$PACKING/crate file
    file=portalock-$(package_version).crate
    (cd "$PACKING/source" && CARGO_TARGET_DIR=$dir cargo package --locked --allow-dirty) 2>&1 | tee "$dir.log" &&
        ! grep -E '^warning' "$dir.log" | grep -v 'ignoring test' && cp "$dir/package/$file" "$PACKAGES"
}

# gem_library NAME FILE: copies the shared library of an archive into the gem, under this name.
gem_library() {
    local archive
    archive=$PACKING/$1/portalock-$(package_version)-$1
    [ -d "$archive" ] || { echo "dev: this gem needs an archive: ./dev package $1" >&2 && return 1; }
    cp -L "$archive/lib/libportalock.${2##*.}" "$PACKING/gem/lib/portalock/$2" &&
        cp "$archive/share/doc/portalock/THIRD-PARTY" "$PACKING/gem"
}

# package_gem PLATFORM: makes a gem with the libraries of the archives, or for the platform ruby with the crate.
package_gem() {
    local tree=$PACKING/gem file
    file=$PACKAGES/portalock-$(package_version)-$1.gem
    rm -rf "$tree" && cp -r "$PACKING/source/bindings/ruby" "$tree" || return
    case $1 in
    ruby)
        file=$PACKAGES/portalock-$(package_version).gem
        mkdir "$tree/ext/portalock/crate" &&
            tar -xzf "$PACKAGES/portalock-$(package_version).crate" --strip-components 1 -C "$tree/ext/portalock/crate"
        ;;
    # One gem serves both C libraries. If there were a gem for musl, the RubyGems of Debian 12 would choose it for glibc too.
    # musl comes last, because its notices include those for glibc.
    *-linux) gem_library "$1-gnu" libportalock.so && gem_library "$1-musl" libportalock.musl.so ;;
    # This one is made only by name, to be installed from its file.
    *-linux-musl) gem_library "$1" libportalock.so ;;
    arm64-darwin) gem_library aarch64-apple-darwin libportalock.dylib ;;
    *) die "no such package: gem-$1" ;;
    esac || return
    # `gem build --platform` ignores the platform of this machine, and would mark that gem as the one for all platforms.
    sed -i "/^  spec.name = /a\\  spec.platform = \"$1\"" "$tree/portalock.gemspec" &&
        (cd "$tree" && gem build portalock.gemspec --output "$file")
}

# --- Repeated facts -------------------------------------------------------------------------------

# Checks that versions, symbols and licences in the packages are those of the sources. `./dev check` runs this.
check_packaging() {
    local version
    version=$(package_version)
    same "version of the Debian packages" "$version" "$(sed -nE '1s/.*\((.*)-[0-9]+\).*/\1/p' packaging/debian/changelog)" &&
        same "version of the vcpkg port" "$version" "$(sed -n 's/.*"version": "\(.*\)".*/\1/p' packaging/vcpkg/portalock/vcpkg.json)" &&
        same "version of the gem" "$version" "$(sed -n 's/.*VERSION = "\(.*\)"/\1/p' bindings/ruby/lib/portalock/version.rb)" &&
        same "version in the Go collector" "$version" "$(sed -n 's/.*bindings\/go v//p' bindings/go/portalockprom/go.mod)" &&
        same "packaging/debian/libportalock0.symbols" "$(cat include/portalock.symbols)" \
            "$(sed -n 's/^ \(pl_.*\)@Base .*/\1/p' packaging/debian/libportalock0.symbols)" &&
        same "terms in packaging/debian/copyright" "$(tail -n +5 LICENSE)" \
            "$(sed -e '1,/^License: BSD-3-Clause$/d' packaging/debian/copyright | sed -e '1,/^License/d; s/^ //; s/^\.$//')" &&
        same "files of the crate that are no part of it" '' "$(cargo package --locked --allow-dirty --list 2>/dev/null |
            grep -vE '^(\.cargo_vcs_info\.json|Cargo\..*|build\.rs|[A-Z]+(\.md)?|(src|examples|include|cmake)/.*)$')"
}

same() {
    [ "$2" != "$3" ] || return 0
    echo "$1: this is said there, and should not differ from the sources:"
    diff <(echo "$2") <(echo "$3")
}

# --- All packages ---------------------------------------------------------------------------------

package_part() {
    case $1 in
    gem-*) package_gem "${1#gem-}" ;;
    *-linux-* | aarch64-apple-darwin) package_archive "$1" ;;
    debian | crate | go) "package_$1" ;;
    *) die "no such package: $1" ;;
    esac
}

cmd_package() {
    if [ "${1:-}" = released ]; then
        count_steps
        released_tests "${@:2}"
        exit 0
    fi
    if [ "${1:-}" = headers ]; then
        count_steps
        header_tests
        exit 0
    fi
    if [ "${1:-}" = check ]; then
        check_packaging
        return
    fi
    need dpkg-parsechangelog dpkg-dev || exit
    SOURCE_DATE_EPOCH=$(dpkg-parsechangelog -l packaging/debian/changelog -S Timestamp)
    export SOURCE_DATE_EPOCH
    need_for_packages && package_sources && mkdir -p "$PACKAGES" || exit
    [ "${1:-}" != test ] || test_packages
    local name parts=("$@") missing=()
    [ $# != 0 ] || parts=("${PARTS[@]}")
    for name in "${parts[@]}"; do
        say "$name"
        package_part "$name" || missing+=("$name")
    done
    (cd "$PACKAGES" && rm -f SHA256SUMS && find . -type f -printf '%P\0' | LC_ALL=C sort -z |
        xargs -0r sha256sum -- >"$PACKING/SHA256SUMS" && mv "$PACKING/SHA256SUMS" .)
    say "$PACKAGES" && cat "$PACKAGES/SHA256SUMS"
    [ ${#missing[@]} = 0 ] || die "these could not be made: ${missing[*]}"
}
