# shellcheck shell=bash
#
# Finds the previous release: the last commit before the version number changed. Include this before suite.sh.
#
#   old   the absolute path of the program in MUSTER_OLD_BINARY; otherwise empty until build_old_program

old=${MUSTER_OLD_BINARY:+$(realpath "$MUSTER_OLD_BINARY")}

# Prints the commit of the previous release. Fails if the history lacks it, as in a shallow clone.
previous_commit() {
    local change
    change=$(git log -1 --format=%H -G'^version = "' -- Cargo.toml 2>/dev/null) && [ -n "$change" ] &&
        git rev-parse --quiet --verify "$change^"
}

# Builds the previous release under target/, unless there is an old program already. Exits with code 3 if it cannot.
build_old_program() {
    local commit home="${target:?}/test-upgrade"
    [ -z "$old" ] || return 0
    if ! commit=$(previous_commit); then
        echo "not run: the history of git lacks the previous release; set MUSTER_OLD_BINARY" >&2
        exit 3
    fi
    old="$home/$commit/muster"
    [ ! -x "$old" ] || return 0

    echo "building the previous release from commit $commit"
    rm -rf "$home"
    mkdir -p "$home/sources" "$home/$commit"
    git archive "$commit" | tar --extract --directory "$home/sources"
    CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0 \
        env -C "$home/sources" cargo build --locked --quiet --bin muster --target-dir target
    mv "$home/sources/target/debug/muster" "$old"
    rm -rf "$home/sources"
}
