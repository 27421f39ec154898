"""Runs drawn scenarios side by side, and reports the answers that break a rule."""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from support import Machine

from agents import Cluster
from breakages import BREAKAGES, SETTINGS, play_breakage
from drawing import Scenario, cover_pairs, draw
from history import to_json
from judging import Violation, judge
from network import create_bridge
from recording import Recorder
from running import Run
from verdict import BROKEN_PERCENT_MAX, Outcome, count_tolerated, outcome_of

# The kernel ends all processes of a PID namespace with its first one, so a scenario leaves nothing behind.
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
TIME_LIMIT = 900
# Only the first has reads that wait for a leader. On a busy machine, such a wait comes close to the limit for `slow`.
SHORT_SEEDS = (795, 20157, 11548)
# Exit code if this machine cannot run scenarios.
UNSUPPORTED = 3


def find_obstacle() -> str:
    """Returns why this machine cannot run scenarios, or an empty text."""
    if os.geteuid() != 0:
        return "they need root"
    script = (
        "mount -t tmpfs run /run && ip link add name lan type bridge && ip link add name a0 type veth peer name b0"
        " && nft 'table ip cuts { chain arriving { type filter hook input priority 0; }; }'"
    )
    try:
        result = subprocess.run([*UNSHARE, "sh", "-c", script], capture_output=True, text=True)
    except OSError as error:
        return str(error)
    return f"they need namespaces, iproute2 and nftables: {result.stderr.strip()}" if result.returncode else ""


def seed_range(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def summarize(violations: list[Violation]) -> Iterator[str]:
    """Yields a line for each rule and subject."""
    groups = defaultdict(list)
    for violation in violations:
        groups[violation.rule, violation.kind, violation.subject].append(violation)
    for (rule, kind, subject), group in groups.items():
        clients = ",".join(sorted({violation.client.partition(":")[0] for violation in group}))
        times = f"{sum(it.count for it in group)}x, {group[0].first:.0f}-{max(it.last for it in group):.0f} s"
        yield f"rule {rule}, {kind}: {subject} ({clients}; {times}) at {group[0].agent}: {group[0].detail}"


def run_inside(scenario: Scenario | str, folder: Path) -> Outcome:
    if os.getpid() != 1:
        sys.exit("--inside needs new namespaces")
    create_bridge()
    with Machine(folder) as machine:
        os.chdir(folder)
        recorder, origin = Recorder(str(scenario)), time.strftime("%X")
        if isinstance(scenario, str):
            play_breakage(scenario, Cluster(machine, SETTINGS, recorder))
            return Outcome.PASSED
        run, history = Run(Cluster(machine, scenario, recorder)), recorder.history
        try:
            run.play()
        finally:
            (folder / "history.json").write_text(json.dumps(to_json(history)) + "\n")
    print(f"  {len(history.answers)} answers since {origin}; {', '.join(run.timeline)}")
    violations = judge(history)
    for line in summarize(violations):
        print(f"  {line}")
    exited = [fault.agent for fault in history.faults if fault.kind == "exited"]
    for agent in exited:
        print(f"  {agent} has ended by itself: see its log")
    return Outcome.FAILED if exited else outcome_of(violation.rule for violation in violations)


def run_isolated(scenario: Scenario | str, folder: Path) -> Outcome:
    """Runs a drawn scenario, or the breakage with this name."""
    argument = f"--breakage={scenario}" if isinstance(scenario, str) else str(scenario.seed)
    command = [*UNSHARE, sys.executable, "-B", __file__, f"--inside={folder}", argument]
    try:
        result = subprocess.run(command, capture_output=True, text=True, timeout=TIME_LIMIT)
        outcome = Outcome(result.returncode) if result.returncode in set(Outcome) else Outcome.FAILED
        report = result.stdout + result.stderr
    except subprocess.TimeoutExpired:
        outcome = Outcome.FAILED
        report = f"  not finished after {TIME_LIMIT} s\n"

    label = "ok" if outcome == Outcome.PASSED else "FAILED"
    print(f"{label} {scenario}\n{report}  logs: {folder}\n", end="", flush=True)
    return outcome


def main() -> bool:
    parser = argparse.ArgumentParser(prog="scripts/test scenarios", description=__doc__)
    parser.add_argument("seeds", nargs="*", type=seed_range, help="seeds or ranges, such as 7 20-30")
    parser.add_argument("--pairs", action="store_true", help="add seeds that cover all pairs")
    parser.add_argument("--short", action="store_true", help="add three seeds that take about a minute together")
    parser.add_argument("--breakage", action="append", choices=[*BREAKAGES, "all"], help="add a mistake for the doctor")
    parser.add_argument("--list", action="store_true", help="only print the scenarios")
    parser.add_argument("--jobs", type=int, default=3, help="scenarios at a time (default: 3)")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    scenarios: list[Scenario | str] = [draw(seed) for seeds in options.seeds for seed in seeds]
    scenarios += cover_pairs() if options.pairs else []
    scenarios += [name for name in BREAKAGES if {name, "all"} & set(options.breakage or ())]
    scenarios += map(draw, SHORT_SEEDS if options.short else ())
    if not scenarios or options.jobs < 1:
        parser.error("needs a seed, --pairs, --short or --breakage, and at least one job")
    if options.list:
        print(*scenarios, sep="\n")
        return True
    if options.inside:
        sys.exit(run_inside(scenarios[0], options.inside))
    if obstacle := find_obstacle():
        print(f"cannot run scenarios: {obstacle}", file=sys.stderr)
        sys.exit(UNSUPPORTED)
    program = Path(os.environ.get("MUSTER_BINARY", "target/debug/muster")).resolve()
    if not program.is_file():
        parser.error(f"{program} does not exist: run `cargo build`, or set MUSTER_BINARY")
    os.environ["MUSTER_BINARY"] = str(program)
    home = Path(tempfile.mkdtemp(prefix="muster-scenarios-"))
    names = [scenario if isinstance(scenario, str) else f"seed-{scenario.seed}" for scenario in scenarios]
    folders = [home / f"{number}-{name}" for number, name in enumerate(names, 1)]
    with ThreadPoolExecutor(options.jobs) as pool:
        outcomes = list(pool.map(run_isolated, scenarios, folders))

    tolerated = count_tolerated(outcomes) if options.pairs else 0
    if tolerated:
        print(f"not counted: {tolerated} that break only the rules 4 to 8, as up to {BROKEN_PERCENT_MAX} % may")
    passed = outcomes.count(Outcome.PASSED)
    print(f"{passed} of {len(outcomes) - tolerated} scenarios passed")
    return passed + tolerated == len(outcomes)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
