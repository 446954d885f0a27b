//! Tests `./dev release` with a small repository and a bare remote. The libraries in its packages
//! are text files. `packaging/test/release` builds programs from a real release.

/// Makes the repository `work` with its packages, and `remote`. Git has no identity and none of the
/// user's settings.
const START: &str = r###"
    unset "${!GIT_@}" EMAIL GITHUB_REPOSITORY
    export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1 GIT_ALLOW_PROTOCOL=file SOURCE_DATE_EPOCH=1700000000
    export TOP=$PWD TMPDIR=$PWD/tmp
    set -eE
    trap 'echo "failed: $BASH_COMMAND"' ERR
    mkdir work tmp
    mv dev dev.d work
    cd work
    tar -c -C "$ROOT" .github .gitignore Cargo.toml LICENSE include packaging/{debian,vcpkg} bindings/ruby/lib/portalock/version.rb \
        bindings/go/{go.mod,link.go,portalockprom/go.mod} | tar -x
    CARGO_TARGET_DIR=target
    . ./dev help >/dev/null
    unset CARGO_TARGET_DIR
    version=$(package_version)
    echo "## $version" >CHANGELOG.md

    commit() { git add -A && git -c user.name=test -c user.email=test@example.invalid commit -qm change; }
    go_unwinder() { :; }
    # package NAME...: makes the archives for these targets, and the Go modules.
    package() {
        local name tree
        package_sources
        for name; do
            tree=$PACKING/portalock-$version-$name
            mkdir -p "$PACKAGES" "$tree"/{lib,share/doc/portalock}
            printf '%s\r\n' "$name" | tee "$tree/lib/libportalock.a" >"$tree/share/doc/portalock/THIRD-PARTY"
            # The clock of a file system is coarse.
            until find "$tree" -newercc "$PACKING/source/Cargo.toml" | grep . >/dev/null; do touch "$tree"; done
            packed "$PACKAGES/${tree##*/}.tar.gz" "$tree"
        done
        package_go
    }
    files() { find "$@" -type f -exec sha256sum {} + | sort; }
    # refused TEXT [REMOTE]: the release fails with this text, and leaves all files as they were.
    refused() {
        local before said
        before=$(files "$TOP")
        if said=$(./dev release "${2:-origin}" 2>&1); then echo "not refused: $1" && exit 1; fi
        echo "$said"
        [[ $said = *"$1"* ]]
        diff <(echo "$before") <(files "$TOP")
    }

    git init -q -b main
    git init -q -b main --bare ../remote
    git config user.useConfigOnly true
    git config maintenance.auto false
    git -C ../remote config receive.autogc false
    git remote add origin "$TOP/remote"
    commit
    git push -q origin main
    package "${!GO_TARGETS[@]}"
"###;

/// Each command of the script has to succeed.
fn check(script: &str) {
    let (passed, said) = crate::dev::run(&format!("{START}{script}"));
    assert!(passed, "{said}");
}

#[test]
fn a_shallow_clone_releases_the_files_of_the_proxy_and_stays_as_it_was() {
    check(
        r#"
        git -c user.name=test -c user.email=test@example.invalid commit -qm second --allow-empty
        git push -q origin main
        git clone -q --depth 1 "file://$TOP/remote" ../fresh
        cd ../fresh
        mkdir target
        cp -r "$PACKAGES" target
        git config core.autocrlf input
        git config --add remote.origin.fetch '+refs/tags/*:refs/tags/*'
        echo '*.a' >>.git/info/exclude
        before=$(files . "$TMPDIR")
        ./dev release origin
        diff <(echo "$before") <(files . "$TMPDIR")

        cd "$TOP"
        git -C remote fsck --strict
        git -C remote diff --exit-code main "bindings/go/v$version" -- .github
        [ "$(git -C remote for-each-ref | wc -l)" = 4 ]
        [ "$(git -C remote rev-parse main "v$version" "bindings/go/v$version^" | uniq)" = "$(git -C work rev-parse HEAD)" ]
        for inner in '' /portalockprom; do
            git -C remote archive "bindings/go$inner/v$version" | tar -x
            unzip -q "$PACKAGES/goproxy/$GO_MODULE$inner/@v/v$version.zip"
            diff -r -x portalockprom "bindings/go$inner" "$GO_MODULE$inner@v$version"
            rm -r bindings
        done"#,
    );
}

#[test]
fn a_later_fetch_or_clone_of_main_gets_no_library() {
    check(
        r#"
        ./dev release ../remote
        library=$(git -C ../remote rev-parse "bindings/go/v$version:bindings/go/libportalock-x86_64-linux-gnu.a")
        git fetch -q
        git clone -q --single-branch "file://$TOP/remote" ../later
        for clone in . ../later; do
            [ "$(git -C $clone tag)" = "v$version" ]
            [ "$(git -C $clone cat-file --batch-check <<<"$library")" = "$library missing" ]
        done"#,
    );
}

#[test]
fn a_check_needs_no_packages_and_pushes_nothing() {
    check(
        r#"
        ./dev release --check origin
        [ -z "$(git -C ../remote tag)" ]
        rm -r "$PACKAGES"
        ./dev release --check origin
        git -C ../remote tag "v$version" main
        if ./dev release --check origin; then exit 1; fi"#,
    );
}

#[test]
fn a_workflow_in_a_repository_with_another_name_is_refused() {
    check(
        r#"
        GITHUB_REPOSITORY=other/name refused 'the repository is other/name'
        GITHUB_REPOSITORY=$(cut -d / -f 2,3 <<<"${GO_MODULE^^}") ./dev release --check origin"#,
    );
}

#[test]
fn a_dirty_tree_is_refused() {
    check(
        "git config status.showUntrackedFiles no
        touch new
        refused 'uncommitted changes'
        git add new
        refused 'uncommitted changes'
        git rm -qf new
        echo >>CHANGELOG.md
        refused 'uncommitted changes'",
    );
}

#[test]
fn a_wrong_version_is_refused() {
    check(
        r#"
        sed -i "s/go v$version/go v0.0.1/" bindings/go/portalockprom/go.mod
        commit
        refused 'version in the Go collector'
        sed -i '1i ## Unreleased' CHANGELOG.md
        commit
        refused 'begins with "Unreleased"'
        sed -i 's/^version = .*/version = "2.0.0"/' Cargo.toml
        commit
        refused 'Go does not accept the version 2.0.0'"#,
    );
}

#[test]
fn each_existing_tag_is_refused() {
    check(
        r#"
        for tag in {,bindings/go/,bindings/go/portalockprom/}"v$version"; do
            git -C ../remote tag "$tag" main
            refused 'already exists in the remote'
            git -C ../remote tag -d "$tag"
        done
        git tag "v$version"
        refused 'already exists in this repository'"#,
    );
}

#[test]
fn packages_from_other_sources_are_refused() {
    check(
        r#"
        echo later >>CHANGELOG.md
        commit
        refused '  the sources'
        # New modules with old libraries.
        package x86_64-linux-gnu
        refused aarch64-apple-darwin.tar.gz
        echo uncommitted >>CHANGELOG.md
        package "${!GO_TARGETS[@]}"
        git checkout -q CHANGELOG.md
        refused '  the sources'"#,
    );
}

#[test]
fn damaged_or_incomplete_packages_are_refused() {
    check(
        r#"
        echo >>"$PACKAGES/goproxy/$GO_MODULE/@v/v$version.zip"
        refused "v$version.zip"
        rm -r "$PACKAGES"
        refused 'no packages'
        package $(printf '%s\n' "${!GO_TARGETS[@]}" | grep -vx aarch64-apple-darwin)
        refused 'lack the target aarch64-apple-darwin'"#,
    );
}

#[test]
fn a_failed_push_sets_no_tag_and_can_be_repeated() {
    check(
        r#"
        refused 'cannot read the tags' ../nowhere
        printf '#!/bin/sh\ncase $1 in */portalockprom/*) exit 1 ;; esac\n' >../remote/hooks/update
        chmod +x ../remote/hooks/update
        before=$(files . "$TMPDIR")
        if said=$(./dev release origin 2>&1); then exit 1; fi
        grep 'hook declined' <<<"$said"
        [ -z "$(git -C ../remote tag)" ]
        diff <(echo "$before") <(files . "$TMPDIR")
        rm ../remote/hooks/update
        ./dev release origin"#,
    );
}

/// The step for Go records the origin of all packages, so a release would refuse one that is made
/// later.
#[test]
fn the_go_modules_are_made_last() {
    assert_eq!(crate::dev::run("echo ${PARTS[-1]}").1, "go\n");
}
