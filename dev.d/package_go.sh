# shellcheck shell=bash
# `./dev package go`: makes the Go modules, with the static libraries of the archives, in the layout of a module proxy.

GO_MODULE=github.com/portalock/portalock/bindings/go
# The build constraint for which each archive's library is linked.
declare -A GO_TARGETS=(
    [x86_64-linux-gnu]='linux && amd64 && !musl'
    [aarch64-linux-gnu]='linux && arm64 && !musl'
    [x86_64-linux-musl]='linux && amd64 && musl'
    [aarch64-linux-musl]='linux && arm64 && musl'
    [aarch64-apple-darwin]='darwin && arm64 && !ios'
)

# go_bundle NAME FOLDER: adds the library of an archive to a module. All files lie beside the Go files, because
# `go mod vendor` copies no others.
go_bundle() {
    local archive preamble=("#cgo LDFLAGS: \${SRCDIR}/libportalock-$1.a")
    archive=portalock-$(package_version)-$1
    tar -xzOf "$PACKAGES/$archive.tar.gz" "$archive/lib/libportalock.a" >"$2/libportalock-$1.a" &&
        tar -xzOf "$PACKAGES/$archive.tar.gz" "$archive/share/doc/portalock/THIRD-PARTY" >"$2/THIRD-PARTY-$1" || return
    # On macOS the library needs only libSystem, which every program has.
    case $1 in
    *-musl)
        go_unwinder "$1" "$2" || return
        preamble+=("#cgo LDFLAGS: \${SRCDIR}/libunwind-$1.a" '#include <stdlib.h>'
            '#ifdef __GLIBC__' '#error "portalock: for this C library, build without -tags musl"' '#endif')
        ;;
    *-gnu)
        # With the static unwinder, the program needs no libgcc_s.
        preamble+=('#cgo LDFLAGS: -lgcc_eh -lpthread -ldl -lm -lrt -lutil' '#include <stdlib.h>'
            '#ifndef __GLIBC__' '#error "portalock: for this C library, build with -tags musl"' '#endif')
        ;;
    esac
    cat >"$2/link-$1.go" <<END
//go:build ${GO_TARGETS[$1]} && !portalock_static && !portalock_shared

package portalock

$(printf '// %s\n' "${preamble[@]}")
import "C"
END
}

# go_unwinder NAME FOLDER: adds an unwinder for musl, because musl-gcc has only the one for glibc. zig builds it into its
# cache when a program needs it.
go_unwinder() {
    local dir=$PACKING/unwinder-$1
    mkdir -p "$dir" && echo 'int main(void) { return 0; }' >"$dir/empty.c" &&
        ZIG_GLOBAL_CACHE_DIR=$dir/cache "$PORTALOCK_ZIG/zig" cc -O2 -target "$1" "$dir/empty.c" -lunwind -o "$dir/empty" &&
        rm -rf "$dir/objects" && mkdir "$dir/objects" || return
    # The names of its members have the path of the cache.
    (cd "$dir/objects" && llvm-ar x "$(find "$dir/cache" -name libunwind.a -printf '%T@ %p\n' | sort -n | tail -n 1 | cut -d ' ' -f 2-)" &&
        LC_ALL=C && llvm-ar rcD "$2/libunwind-$1.a" ./*.o) &&
        llvm-objcopy --strip-debug "$2/libunwind-$1.a"
}

# go_publish MODULE: adds the module from its folder below $PACKING/go to the proxy.
go_publish() {
    local version place=$PACKAGES/goproxy/$1/@v
    version=v$(package_version)
    mkdir -p "$place" && echo "$version" >"$place/list" && cp "$PACKING/go/$1@$version/go.mod" "$place/$version.mod" &&
        date -u -d "@$SOURCE_DATE_EPOCH" "+{\"Version\":\"$version\",\"Time\":\"%FT%TZ\"}" >"$place/$version.info" &&
        find "$PACKING/go/$1@$version" -type f -exec chmod 644 {} + -exec touch -d "@$SOURCE_DATE_EPOCH" {} + &&
        (cd "$PACKING/go" && find "$1@$version" -type f | LC_ALL=C sort | TZ=UTC zip -qX "$place/$version.zip" -@)
}

package_go() {
    local version tree name bundled=
    version=$(package_version)
    tree=$PACKING/go/$GO_MODULE@v$version
    need zip zip && rm -rf "$PACKING/go" "$PACKAGES/goproxy" && mkdir -p "$PACKING/go/$GO_MODULE" &&
        cp -r "$PACKING/source/bindings/go" "$tree" && cp "$PACKING/source/include/portalock.h" "$tree" &&
        mv "$tree/portalockprom" "$PACKING/go/$GO_MODULE/portalockprom@v$version" || return
    for name in $(printf '%s\n' "${!GO_TARGETS[@]}" | LC_ALL=C sort); do
        [ -e "$PACKAGES/portalock-$version-$name.tar.gz" ] || continue
        go_bundle "$name" "$tree" || return
        bundled+="${bundled:+ || }(${GO_TARGETS[$name]})"
    done
    [ -n "$bundled" ] || { echo "dev: the Go module needs an archive: ./dev package x86_64-linux-gnu" >&2 && return 1; }
    # On other systems the module uses an installed library, as a checkout does.
    { echo "//go:build !portalock_static && (portalock_shared || !($bundled))" &&
        tail -n +2 "$PACKING/source/bindings/go/link.go"; } >"$tree/link.go" &&
        go_publish "$GO_MODULE" && go_publish "$GO_MODULE/portalockprom" || return
    # The modules are the last of the packages.
    record_origin
}
