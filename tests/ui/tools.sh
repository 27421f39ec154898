# Prepares what `support.js` needs, and exports its variables. Scripts source this in the root of the
# repository. Installs what is missing: Chromium, Node.js and slapd from the system's packages, the rest under
# target/. Builds the program unless MUSTER_BINARY names one.

missing=()
command -v chromium >/dev/null || missing+=(chromium)
[ -x /usr/sbin/slapd ] || missing+=(slapd)
command -v npm >/dev/null || missing+=(nodejs npm)
scripts/install-packages "${missing[@]}"

target="${CARGO_TARGET_DIR:-$PWD/target}"
case "$target" in /*) ;; *) target="$PWD/$target" ;; esac
tools="$target/ui-tools"
if ! cmp -s tests/ui/package-lock.json "$tools/installed.json"; then
    mkdir -p "$tools"
    cp tests/ui/package.json tests/ui/package-lock.json "$tools/"
    npm --prefix "$tools" ci --no-audit --no-fund >&2
    cp tests/ui/package-lock.json "$tools/installed.json"
fi

if [ -z "${MUSTER_BINARY:-}" ]; then
    # Use the same build as the other tests of the real binary, so that nothing is compiled twice.
    cargo test --quiet --test api --no-run
    MUSTER_BINARY="$target/debug/muster"
fi
CHROMIUM="$(command -v chromium)"
export MUSTER_BINARY CHROMIUM MUSTER_UI_TOOLS="$tools"
