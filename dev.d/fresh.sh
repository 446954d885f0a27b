# shellcheck shell=bash
# `./dev fresh`: runs the demo and the tests as a new user does, from a clone on a minimal Debian.

FRESH=$TARGET/fresh
declare -A DEBIAN_SUITES=([12]=bookworm [13]=trixie)
# What the README requires besides Rust. apt adds the certificates to git, as a recommended package.
README_PACKAGES=(ca-certificates git)
LENT=() # what a system gets from the host, as arguments of packaging/test/within

# lend PATH [INNER_PATH]: lets the system read a file or folder, if the host has it.
lend() { [ ! -e "$1" ] || LENT+=(--ro "$1" "${2:-$1}"); }

lend_rust() {
    local toolchain
    toolchain=$(rustc --print sysroot) || return
    # All other programs in /usr/bin would come along, and hide what the system lacks.
    [ "$toolchain" != /usr ] || die "this needs a Rust toolchain in a folder of its own, as rustup installs it"
    lend "$toolchain" /opt/rust
}

# Lets apt, pip and cargo download as they do on the host. need_system has already chosen the host's mirror of Debian.
lend_package_settings() {
    local path name
    for path in /etc/{resolv.conf,hosts,pip.conf} /usr/local/share/ca-certificates; do lend "$path"; done
    lend "${PIP_CONFIG_FILE:-${XDG_CONFIG_HOME:-$HOME/.config}/pip/pip.conf}" /root/.config/pip/pip.conf
    lend "${CARGO_HOME:-$HOME/.cargo}/config.toml" /root/.cargo/config.toml
    # Other settings of apt name programs that only the host has.
    apt-config dump | sed -nE '/^Acquire::(https?::|Check-|Retries)/Ip' >"$FRESH/apt.conf" || return
    lend "$FRESH/apt.conf" /etc/apt/apt.conf.d/99host
    for name in {http,https,no}_proxy {HTTP,HTTPS,NO}_PROXY PIP_{INDEX_URL,TRUSTED_HOST,DEFAULT_TIMEOUT}; do
        [ -z "${!name:-}" ] || LENT+=("$name=${!name}")
    done
}

lend_clone() {
    [ -z "$(git status --porcelain)" ] || echo "dev: changes that are not committed are not tested"
    rm -rf "$FRESH/source" && git -c advice.detachedHead=false clone -q . "$FRESH/source" && lend "$FRESH/source" /source
}

# fresh_on VERSION
fresh_on() {
    # The systems of `./dev package test` have the same names, and more packages.
    local SYSTEMS=$FRESH system
    system=${DEBIAN_SUITES[$1]}-$(dpkg --print-architecture)
    say "Debian $1"
    need_system "$system" "${README_PACKAGES[@]}" &&
        as_root packaging/test/within "$SYSTEMS/$system" "${LENT[@]}" /source/packaging/test/fresh
}

# cmd_fresh [VERSION...]
cmd_fresh() {
    local version results=() code=0
    [ $# != 0 ] || set -- 12 13
    for version; do [[ $version && ${DEBIAN_SUITES[$version]:-} ]] || misused; done
    trap 'exit 130' INT TERM HUP
    # The settings come last, because `within` expects variables after all mounts.
    need_rust && lend_clone && lend_rust && lend_package_settings || exit
    for version; do
        if fresh_on "$version"; then
            results+=("Debian $version: passed")
        else
            results+=("Debian $version: FAILED")
            code=1
        fi
    done
    printf '%s\n' "" "${results[@]}"
    return "$code"
}
