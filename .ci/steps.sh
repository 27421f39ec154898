# Runs the steps of .ci/run, and counts their tests. Each function for a step takes a name and a command.

counter="$(dirname "${BASH_SOURCE[0]}")/../tests/count-tests.awk"
step_files=$(mktemp -d)
step_log="$step_files/log"
trap 'rm -rf "$step_files"' EXIT
results=() skips=() failures=() all_passed=0 all_failed=0 all_skipped=0

# A step without tests.
check_step() { run_step check "$@"; }
# A step with tests.
test_step() { run_step test "$@"; }
# Like test_step. Exit code 3 means that it cannot run here, and its last line is the reason.
optional_step() { run_step optional "$@"; }

# Starts one command that runs next to the steps.
start_in_background() {
    : >"$step_files/background"
    {
        # The processor time of a step is that of the whole machine, so it includes some of this.
        TIMEFORMAT='in the background: processors %0U s, and %0S s in the kernel'
        { time "$@" >>"$step_files/background" 2>&1; } 2>"$step_files/background-time"
        echo $? >"$step_files/background-code"
    } &
    background=$!
}

# The command for a step: shows the output of the background command until it ends, and returns its exit code.
background_result() {
    tail --lines=+1 --follow --sleep-interval=0.1 --pid="$background" "$step_files/background"
    return "$(cat "$step_files/background-code" || echo 1)"
}

# Prints the seconds for which the processors of this machine have worked, in sum.
processor_seconds() { awk '$1 == "cpu" { print int(($2 + $3 + $4 + $7 + $8) / 100) }' /proc/stat; }

# Shows the output of a command, and keeps it in step_log. With tee, a process that the command leaves
# behind would keep the step from ending.
logged() {
    : >"$step_log"
    (
        own=$BASHPID
        tail --lines=+1 --follow --sleep-interval=0.1 --pid="$own" "$step_log" &
        "$@" >>"$step_log" 2>&1
    ) | cat
    return "${PIPESTATUS[0]}"
}

# Prints what the latest step has said about its first failed tests, or else its last lines.
failure_excerpt() {
    local starts='^ *not ok |^---- .* ----$|^ *FAIL[ :]|^ERROR: |FAILED'
    {
        grep --text --extended-regexp --max-count=2 --after-context=20 "$starts" "$step_log" || tail -n 20 "$step_log"
    } | cut -c 1-300 | sed 's/^/    | /'
}

run_step() { # kind, name, command…
    local kind=$1 name=$2 start=$SECONDS code=0 result=passed passed failed skipped reasons reason
    local work_before work
    work_before=$(processor_seconds)
    logged "${@:3}" || code=$?
    work=$(($(processor_seconds) - work_before))

    { read -r passed failed skipped && mapfile -t reasons; } < <(LC_ALL=C awk -f "$counter" "$step_log") || exit 1
    if [ "$kind $code $failed" = "optional 3 0" ]; then
        result=skipped skipped=1 reasons=("$(tail -n 1 "$step_log")")
    elif ((code || failed)); then
        result=FAILED failed=$((failed ? failed : 1))
        failures+=("" "failed in $name:" "$(failure_excerpt)")
    elif ((skipped)); then
        result="$passed passed, $skipped skipped"
    elif [ "$kind" != check ] && ((passed == 0)); then
        result=skipped skipped=1 reasons=("it reported no test")
    fi
    ((all_passed += passed, all_failed += failed, all_skipped += skipped))
    for reason in "${reasons[@]}"; do skips+=("skipped in $name: $reason"); done
    results+=("$(printf '%-16s %5d s, processors %5d s  %s' "$name" $((SECONDS - start)) "$work" "$result")")
    echo "step: ${results[-1]}"
}

# Prints the results, and fails if a step has failed. With --release, it also fails after a skip.
report() {
    local status=$((all_failed > 0))
    [ ! -s "$step_files/background-time" ] || results+=("$(cat "$step_files/background-time")")
    printf '%s\n' "${failures[@]}" "" "${results[@]}" "finished in $SECONDS s" "${skips[@]}"
    if [ "${1:-}" = --release ] && ((all_skipped)); then
        echo "error: no test may be skipped for a release"
        status=1
    fi
    echo "$all_passed passed, $all_failed failed, $all_skipped skipped"
    return "$status"
}
