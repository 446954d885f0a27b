# shellcheck shell=bash
# `./dev lint`: the linters and type checkers. Their settings are in .config.

LINTERS=(format clippy lock-files shellcheck actionlint rubocop clang-tidy ruff mypy)

# Prints the files of the project, also those that are not committed yet.
project_files() {
    [ -e .git ] && git -c core.quotePath=false ls-files --cached --others --exclude-standard 2>/dev/null && return
    find . \( -name .git -o -name target -o -name CMakeFiles -o -path ./build -o -path "./${TARGET#"$PWD"/}" \) -prune \
        -o -type f -print | cut -c 3-
}

# choose_files PATTERN [EXCEPT]: sets FILES to the files to lint whose paths match. Fails if there is none.
choose_files() {
    local file
    FILES=()
    while IFS= read -r file; do
        [ ! -f "$file" ] || FILES+=("$file")
    done < <(project_files | grep -E "$1" | grep -vE "${2:-^$}" | grep -vxFf .config/unlinted.txt)
    [ ${#FILES[@]} != 0 ]
}

lint_format() { (cmd_fmt --check); }

# It has a folder of its own, so that it does not wait for a build.
lint_clippy() {
    local clippy=(cargo clippy -q --locked --target-dir "$TARGET/clippy") code=0
    need_rust || return
    "${clippy[@]}" --features "command simulation" --all-targets -- -Dwarnings || code=1
    "${clippy[@]}" --no-default-features --features "simulation mutants" "${OPTIMISED[@]/#/--test=}" -- -Dwarnings || code=1
    "${clippy[@]}" --manifest-path bench/Cargo.toml --features tested -- -Dwarnings || code=1
    return "$code"
}

# The other packages have lock files of their own, which go stale when the library gets a dependency.
lint_lock_files() {
    local file code=0
    need_rust || return
    for file in $(project_files | grep -E '(^|/)Cargo\.lock$'); do
        cargo update -q --workspace --locked --manifest-path "${file%.lock}.toml" && continue
        echo "dev: to bring $file up to date: cargo update --workspace --manifest-path ${file%.lock}.toml" >&2
        code=1
    done
    return "$code"
}

lint_shellcheck() {
    local scripts
    mapfile -t scripts < <(grep -rlE '^(#!.*sh$|# shellcheck shell=)' dev dev.d .ci packaging tests/install tests/repository)
    need shellcheck shellcheck && shellcheck "${scripts[@]}"
}

# Debian has no package of it.
need_actionlint() {
    PATH=$PATH:$TARGET/actionlint/bin
    command -v actionlint >/dev/null || conda_install "$TARGET/actionlint" actionlint 1.7.12
}

lint_actionlint() { need_actionlint && actionlint .github/workflows/*.yml; }

lint_rubocop() {
    choose_files '\.(rb|gemspec)$' || return 0
    need rubocop rubocop && rubocop --config .config/rubocop.yml --cache false --format clang "${FILES[@]}"
}

# Makes a copy of nginx's headers, with those that only its configure writes.
need_nginx_headers() {
    [ ! -e "$TARGET/nginx/objs/Makefile" ] || return 0
    need_nginx && mkdir -p "$TARGET/nginx" && cp -r "$NGINX_SOURCES/." "$TARGET/nginx" &&
        env -C "$TARGET/nginx" ./configure --with-compat >/dev/null
}

lint_clang_tidy() {
    local file language code=0
    choose_files '\.[ch](pp)?$' || return 0
    need clang-tidy clang-tidy g++ g++ || return
    need_asio || return
    for file in "${FILES[@]}"; do
        language=(-xc -std=c11)
        [[ $file != *pp ]] || language=(-xc++ -std=c++17)
        [[ $file != examples/asio/* && $file != tests/judge/* ]] || language=(-xc++ -std=c++20)
        if [[ $file = examples/nginx/* ]]; then
            need_nginx_headers || return
            language+=("-isystem$TARGET/nginx/"{objs,src/{core,event,event/modules,os/unix,http,http/modules,http/v2}})
        fi
        # The analyzer takes the frame of a coroutine for uninitialized.
        local checks=()
        [[ $file != examples/asio/* ]] || checks=(--checks=-clang-analyzer-core.CallAndMessage)
        # The filter keeps out findings in the headers that the file includes.
        clang-tidy --quiet --config-file=.config/clang-tidy.yml "${checks[@]}" "--line-filter=[{\"name\":\"$file\"}]" "$file" -- \
            "${language[@]}" -D_GNU_SOURCE -Iinclude || code=1
    done
    return "$code"
}

need_python_linters() { need_tools "$TARGET/lint" ruff==0.17.8 mypy==2.5.0; }

lint_ruff() {
    choose_files '\.py$' || return 0
    need_python_linters && ruff check --config .config/ruff.toml --no-cache "${FILES[@]}"
}

# Tests need no types. Each file is checked alone, because scripts in different folders may have the same name.
lint_mypy() {
    local file code=0
    choose_files '\.py$' '(^|/)tests?/' || return 0
    need_python_linters || return
    for file in "${FILES[@]}"; do
        mypy --config-file .config/mypy.ini --cache-dir "$TARGET/lint/cache" "$file" || code=1
    done
    return "$code"
}

# cmd_lint [LINTER...]
cmd_lint() {
    local linter failures=()
    [ $# != 0 ] || set -- "${LINTERS[@]}"
    for linter; do
        [[ " ${LINTERS[*]} " = *" $linter "* ]] || die "no such linter: $linter"
        say "$linter"
        "lint_${linter/-/_}" || failures+=("$linter")
    done
    [ ${#failures[@]} = 0 ] || die "failed: ${failures[*]}"
}
