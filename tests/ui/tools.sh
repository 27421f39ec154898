# Prepares what `support.js` needs, and exports its variables. Scripts source this after
# tests/suite.sh. Installs what is missing: Chromium's headless shell and slapd from the system's packages,
# the rest under target/. Builds the program unless MUSTER_BINARY names one.

missing=()
# The whole browser would open a window for each test, which takes three times the processor time.
command -v chromium-headless-shell >/dev/null || missing+=(chromium-headless-shell)
[ -x /usr/sbin/slapd ] || missing+=(slapd)
scripts/install-packages "${missing[@]}"

tools="$target/ui-tools"
if ! cmp -s tests/ui/package-lock.json "$tools/installed.json"; then
    mkdir -p "$tools"
    cp tests/ui/package.json tests/ui/package-lock.json "$tools/"
    npm --prefix "$tools" ci --no-audit --no-fund >&2
    cp tests/ui/package-lock.json "$tools/installed.json"
fi

build_program
CHROMIUM="$(command -v chromium-headless-shell)"
export CHROMIUM MUSTER_UI_TOOLS="$tools"
