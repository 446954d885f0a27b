# shellcheck shell=bash
# `./dev release REMOTE`: pushes the tags of a release. Go fetches modules from git, so its two tags name a commit that has the
# prebuilt libraries. That commit is on no branch, and only the remote gets it.

# --- Where the packages come from -----------------------------------------------------------------

# origin_of_packages SOURCES [TEST...]: prints one checksum for the tracked files in the folder SOURCES, and one for each package
# that passes these tests of `find`. A commit's name would not do, because packages can be made from uncommitted changes.
origin_of_packages() {
    git ls-files -z | (cd "$1" && xargs -0 sha256sum --) | sha256sum | sed 's/-$/the sources/' &&
        (cd "$PACKAGES" && find . -type f ! -name ORIGIN ! -name SHA256SUMS "${@:2}" -printf '%P\0' | LC_ALL=C sort -z |
            xargs -0r sha256sum --)
}

# Records the packages that this run of `./dev package` has made. Those are newer than its copy of the sources.
record_origin() { origin_of_packages "$PACKING/source" -newercc "$PACKING/source/Cargo.toml" >"$PACKAGES/ORIGIN"; }

# --- Refusals -------------------------------------------------------------------------------------

require_clean_tree() {
    local changes
    changes=$(git --no-optional-locks status --porcelain --untracked-files=normal) || exit
    [ -z "$changes" ] || die "the tree has uncommitted changes:"$'\n'"$changes"
}

# Go fetches a module from the repository that its name says, so tags in another one would serve nobody.
require_repository() {
    local name=${GITHUB_REPOSITORY:-}
    [[ -z $name || $GO_MODULE = "github.com/${name,,}/bindings/go" ]] ||
        die "the repository is $name, but the Go module is $GO_MODULE. docs/internals/releases.md says how to rename it"
}

# require_version VERSION
require_version() {
    local newest
    # From version 2 on, Go demands another import path.
    [[ $1 =~ ^[01]\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?$ ]] || die "Go does not accept the version $1 for $GO_MODULE"
    newest=$(sed -n 's/^## //p;T;q' CHANGELOG.md)
    [ "$newest" = "$1" ] || die "the version is $1, but CHANGELOG.md begins with \"$newest\""
    check_packaging >&2 || die "./dev package check fails"
}

# require_packages VERSION
require_packages() {
    local name differences advice="Remove $PACKAGES, and run ./dev package"
    [ -e "$PACKAGES/ORIGIN" ] || die "there are no packages to release. $advice"
    differences=$(origin_of_packages . | diff "$PACKAGES/ORIGIN" - | sed -n 's/^[<>] [0-9a-f]*//p' | sort -u) ||
        die "the packages were not made from this commit in one run. $advice. These differ:"$'\n'"$differences"
    for name in "${!GO_TARGETS[@]}"; do
        unzip -l "$PACKAGES/goproxy/$GO_MODULE/@v/v$1.zip" "*/libportalock-$name.a" >/dev/null ||
            die "the packages lack the target $name. $advice"
    done
}

# require_new_tags URL REF...
require_new_tags() {
    local found
    found=$(git for-each-ref "${@:2}") || exit
    [ -z "$found" ] || die "a tag already exists in this repository:"$'\n'"$found"
    found=$(git ls-remote "$@") || die "cannot read the tags of the remote"
    [ -z "$found" ] || die "a tag already exists in the remote:"$'\n'"$found"
}

# --- The commit and the tags ----------------------------------------------------------------------

# store_tree FOLDER: stores a folder in git, and prints the name of its tree. `git add` would apply the user's ignore rules and
# line endings, which would change the checksums of the modules.
store_tree() {
    local path object
    find "$1" -mindepth 1 -maxdepth 1 | while read -r path; do
        if [ -d "$path" ]; then
            object="040000 tree $(store_tree "$path")"
        else
            object="100644 blob $(git hash-object -w --no-filters "$path")"
        fi || exit
        printf '%s\t%s\n' "$object" "${path##*/}"
    done | git mktree
}

# commit_go_modules VERSION PARENT SCRATCH: commits the files of the module proxy, and prints the name of the commit.
commit_go_modules() {
    local inner tree
    mkdir -p "$3/tree/bindings" || return
    for inner in '' /portalockprom; do
        unzip -q "$PACKAGES/goproxy/$GO_MODULE$inner/@v/v$1.zip" -d "$3" &&
            mv "$3/$GO_MODULE$inner@v$1" "$3/tree/bindings/go$inner" || return
    done
    tree=$(store_tree "$3/tree") || return
    # GitHub lets no workflow push a commit that changes the workflows, so they stay.
    tree=$({ git ls-tree "$tree" && git ls-tree "$2" .github; } | git mktree) || return
    # A workflow's checkout has no git identity.
    git -c user.name='portalock release' -c user.email=release@portalock.invalid \
        commit-tree -p "$2" -m "Release the Go modules $1 with their libraries" "$tree"
}

cmd_release() {
    local only_checks=
    [ "${1:-}" != --check ] || { only_checks=1 && shift; }
    [[ $# = 1 && $1 = [!-]* ]] || misused
    local version url tags sources modules
    need git git unzip unzip && version=$(package_version) && sources=$(git rev-parse --verify HEAD) || exit
    tags=(refs/tags/{,bindings/go/,bindings/go/portalockprom/}"v$version")
    # After a push to a remote's name, git updates the local refs that track it. They would name a commit that is not here.
    url=$(git remote get-url --push "$1" 2>/dev/null) || url=$1
    require_repository
    require_clean_tree
    require_version "$version"
    require_new_tags "$url" "${tags[@]}"
    [ -z "$only_checks" ] || exit 0
    require_packages "$version"

    # New objects go to a temporary folder. The repository's settings, such as its credentials, still apply.
    RELEASE_SCRATCH=$(mktemp -d) || exit
    trap 'rm -rf "$RELEASE_SCRATCH"' EXIT
    mkdir -p "$RELEASE_SCRATCH/objects/info" &&
        realpath "$(git rev-parse --git-path objects)" >"$RELEASE_SCRATCH/objects/info/alternates" || exit
    export GIT_OBJECT_DIRECTORY=$RELEASE_SCRATCH/objects
    modules=$(commit_go_modules "$version" "$sources" "$RELEASE_SCRATCH") || die "cannot commit the Go modules"
    git push --atomic --no-follow-tags "$url" "$sources:${tags[0]}" "$modules:${tags[1]}" "$modules:${tags[2]}" ||
        die "the push has failed"
    echo "dev: released $version. \`git fetch\` gets the tag v$version. With --tags it also downloads the Go libraries."
}
