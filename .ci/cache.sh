# shellcheck shell=bash
#
# Keeps compiled libraries, linters and clients from one run of .ci/run to the next.

# Cargo notices by itself what it must compile again, but deletes nothing. So the cache is emptied for
# a new compiler, and at this size. One run fills about a third of it.
CACHE_MIB_MAX=24000

# use_cache FOLDER: makes FOLDER/target the target folder of cargo and of all suites.
use_cache() {
    local folder key
    mkdir -p "$1" && folder=$(realpath "$1") && key=$(rustc -V) || return

    # The lock ends with this script and the programs that it starts.
    exec 9>"$folder/lock"
    if ! flock --nonblock 9; then
        echo "note: another run uses the cache in $folder, so this one uses none"
        exec 9>&-
        return
    fi

    export CARGO_TARGET_DIR="$folder/target"
    if [ "$(cat "$folder/key" 2>/dev/null)" != "$key" ] || (($(du -sm "$folder" | cut -f 1) > CACHE_MIB_MAX)); then
        echo "starting with an empty cache in $folder"
        rm -rf "$CARGO_TARGET_DIR" && echo "$key" >"$folder/key"
        return
    fi

    echo "using the cache in $folder"
    forget_own_crates
}

# Cargo decides by the times of files whether our crates have changed. Those say nothing in another checkout,
# so remove what was compiled from them, for each folder and target of .ci/run.
forget_own_crates() {
    local clean=(cargo clean --quiet --locked --workspace) built
    "${clean[@]}" || return

    if [ -d "$CARGO_TARGET_DIR/lint" ]; then
        # With --target-dir, cargo refuses a folder that it has not created itself.
        CARGO_TARGET_DIR="$CARGO_TARGET_DIR/lint" "${clean[@]}" || return
    fi
    for built in "$CARGO_TARGET_DIR"/{x86_64,aarch64}-*; do
        [ ! -d "$built" ] || "${clean[@]}" --target "$(basename "$built")" || return
    done
}
