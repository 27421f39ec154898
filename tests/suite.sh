# shellcheck shell=bash disable=SC2034 # The scripts that include this file use its variables.
#
# The common beginning of the scripts of suites. It changes to the root of the repository, so a script
# must resolve the paths in its arguments first.
#
#   target     the absolute path of cargo's target folder
#   program    the absolute path of the program in MUSTER_BINARY; otherwise empty until build_program
#   isolated   an array with a command that runs its arguments in a network namespace without a route to
#              the outside. Its process namespace ends all programs that they leave behind

program=${MUSTER_BINARY:+$(realpath "$MUSTER_BINARY")}
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export PATH="$PATH:/usr/sbin"
# No program may use the AWS account of the user, or ask a cloud's metadata service.
unset "${!AWS_@}"
export AWS_EC2_METADATA_DISABLED=true

isolated=(unshare --net --pid --kill-child)
[ "$(id -u)" = 0 ] || isolated+=(--map-root-user)

# Builds the debug program unless there is a program already, and exports MUSTER_BINARY.
build_program() {
    if [ -z "$program" ]; then
        cargo build --quiet --bins || exit
        program="$target/debug/muster"
    fi
    export MUSTER_BINARY="$program"
}
