"""Tests how .ci/run counts tests, and when it fails."""

import subprocess
import unittest
from pathlib import Path

CARGO = "test result: ok. 5 passed; 0 failed; 0 ignored; 0 measured; 2 filtered out\n"


def run(output: str, code: int = 0, step: str = "test_step", option: str = "") -> tuple[int, str]:
    """Runs a step with this output and exit code. Returns the exit code of the run, and its further output."""
    script = f"""set -uo pipefail; source ./steps.sh
        {step} one sh -c 'echo "$0" >&2; exit {code}' "$0"; report {option}"""
    done = subprocess.run(["bash", "-c", script, output], cwd=Path(__file__).parent, capture_output=True, text=True)
    assert done.stdout.startswith(output) and not done.stderr, done
    return done.returncode, done.stdout.removeprefix(output)


def report(output: str, code: int = 0, step: str = "test_step", option: str = "") -> tuple[int, list[str]]:
    """Like run, but returns only the closing lines."""
    status, rest = run(output, code, step, option)
    return status, rest.split("finished in ")[1].splitlines()[1:]


class StepTests(unittest.TestCase):
    def test_failures_of_each_runner_are_counted(self) -> None:
        for output in [
            CARGO + "test result: FAILED. 2 passed; 2 failed; 0 ignored",
            "     Summary [   1.2s] 9 tests run: 7 passed (1 slow), 2 failed, 3 skipped",
            "compat-go: 7 passed, 2 failed, 19 fail as listed",
            "7 of 9 scenarios passed",
            "# tests 9\n# pass 7\n# fail 1\n# cancelled 1",
            "Ran 9 tests in 0.1s\n\nFAILED (failures=1, errors=1)",
        ]:
            self.assertEqual(report(output), (1, ["7 passed, 2 failed, 0 skipped"]), output)

    def test_a_failure_is_repeated_at_the_end(self) -> None:
        output = "ok 1 - first\nnot ok 2 - second\nthe cause\n" + "ok\n" * 50 + "# fail 1"
        self.assertIn("failed in one:\n    | not ok 2 - second\n    | the cause\n", run(output)[1])
        self.assertIn("failed in one:\n    | no compiler\n", run("no compiler", 1)[1])
        self.assertNotIn("failed in", run(CARGO)[1])

    def test_skips_of_each_runner_are_listed_and_do_not_pass(self) -> None:
        for output in [
            CARGO + "SKIPPED (shown as ok) disk::full: 'no root'\n" * 2,
            "SKIPPED disk::full: 'no root'\npackages: 4 passed, 0 failed, 1 skipped",
            "ok 2 - disk::full # SKIP 'no root'\n# pass 4\n# skipped 1",
            "disk::full ... skipped 'no root'\nRan 5 tests in 0.1s\n\nOK (skipped=1)",
        ]:
            wanted = ["skipped in one: disk::full: 'no root'", "4 passed, 0 failed, 1 skipped"]
            self.assertEqual(report(output), (0, wanted), output)

    def test_exit_code_3_skips_only_an_optional_step(self) -> None:
        wanted = ["skipped in one: no root", "0 passed, 0 failed, 1 skipped"]
        self.assertEqual(report("starting\nno root", 3, "optional_step"), (0, wanted))
        for code, step in [(3, "test_step"), (3, "check_step"), (1, "optional_step")]:
            self.assertEqual(report(CARGO, code, step), (1, ["5 passed, 1 failed, 0 skipped"]))

    def test_step_that_reports_no_test_does_not_pass(self) -> None:
        self.assertEqual(report("done")[1][-1], "0 passed, 0 failed, 1 skipped")
        self.assertEqual(report("done", step="check_step"), (0, ["0 passed, 0 failed, 0 skipped"]))

    def test_sum_of_the_rust_tests_is_not_counted_again(self) -> None:
        self.assertEqual(report(CARGO + "total: 5 passed, 0 failed, 0 skipped")[1], ["5 passed, 0 failed, 0 skipped"])

    def test_command_in_the_background_counts_like_a_step(self) -> None:
        step = 'later() { start_in_background "${@:2}"; test_step "$1" background_result; }; later'
        self.assertEqual(report(CARGO, 0, step), (0, ["5 passed, 0 failed, 0 skipped"]))
        self.assertEqual(report(CARGO, 1, step), (1, ["5 passed, 1 failed, 0 skipped"]))
        self.assertIn("in the background: processors 0 s", run(CARGO, 0, step)[1])

    def test_release_refuses_skips(self) -> None:
        self.assertEqual(report(CARGO, option="--release")[0], 0)
        self.assertEqual(report(CARGO + "SKIPPED disk: no root", option="--release")[0], 1)
