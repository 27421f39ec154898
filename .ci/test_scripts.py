"""Tests the commands of contributors: the choice of a suite, the warning about the disk, and the linters."""

import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]


def run(*command: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=ROOT, env=os.environ | variables, capture_output=True, text=True)


class SuiteTests(unittest.TestCase):
    def test_release_runs_every_suite(self) -> None:
        listed = run("scripts/test", "--help").stdout.split("Suites:")[1]
        suites = set(re.findall(r"^  (\S+)", listed, re.MULTILINE))
        steps = re.findall(r"^\w.*scripts/test ([a-z-]+)", (ROOT / ".ci/steps.txt").read_text(), re.MULTILINE)
        # A measurement needs a machine without other work.
        self.assertEqual(set(steps), suites - {"measure"})

    def test_each_step_has_its_own_name_and_a_known_time_and_kind(self) -> None:
        rows = [line.split() for line in (ROOT / ".ci/steps.txt").read_text().splitlines() if line[:1].isalpha()]
        self.assertEqual(len({row[0] for row in rows}), len(rows))
        self.assertEqual({row[1] for row in rows}, {"always", "release", "manual"})
        self.assertEqual({row[2] for row in rows}, {"check", "test", "optional"})
        self.assertEqual(run(".ci/run", "--list").stdout.splitlines(), [" ".join(row[:2]) for row in rows])

    def test_unknown_step_is_refused_before_any_step_runs(self) -> None:
        done = run(".ci/run", "lint", "lnit")
        self.assertEqual((done.returncode, done.stdout), (2, ""))
        self.assertIn("there is no step lnit", done.stderr)

    def test_suite_gets_the_remaining_arguments(self) -> None:
        done = run("scripts/test", "scenarios", "--list", "7-8")
        self.assertEqual((done.returncode, len(done.stdout.splitlines())), (0, 2), done)

    def test_too_little_disk_space_is_one_warning(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            done = run("scripts/check-space", "1000000000", CARGO_TARGET_DIR=f"{folder}/target")
            self.assertEqual(done.returncode, 0)
            self.assertRegex(done.stderr, r"\Awarning: this run needs about 1000000000 GB .* \d+ GB free\n\Z")
            self.assertEqual(run("scripts/check-space", "0").stderr, "")


class LinterTests(unittest.TestCase):
    UNTYPED = "def same(value):\n    return value\n"
    # Files with one mistake each, and the text with which a linter names it.
    MISTAKES = {
        "tests/a.py": ("import os\n", "F401"),
        "scripts/a.py": (UNTYPED, "no-untyped-def"),
        "tests/run": ("#!/bin/sh\nrm $1\n", "SC2086"),
        "tests/a.js": ("console.log(missing);\n", "noUndeclaredVariables"),
    }

    def lint(self, files: dict[str, str], older: list[str]) -> tuple[int, str]:
        with tempfile.TemporaryDirectory() as folder:
            for name, text in (files | {"scripts/linters/older-files.txt": "\n".join(older)}).items():
                Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
                Path(folder, name).write_text(text)
            done = run(sys.executable, "-B", "scripts/linters/main.py", folder)
        return done.returncode, done.stdout + done.stderr

    def test_mistakes_in_new_files_fail(self) -> None:
        for name, (text, finding) in self.MISTAKES.items():
            code, output = self.lint({name: text}, [])
            self.assertEqual(code, 1, output)
            self.assertIn(finding, output)

    def test_older_files_and_the_types_of_tests_are_not_checked(self) -> None:
        older = {name: text for name, (text, _) in self.MISTAKES.items()}
        new = {"tests/b.py": self.UNTYPED, "tests/b.js": "console.log(process.argv, document.title);\n"}
        code, output = self.lint(older | new, list(older))
        self.assertEqual(code, 0, output)

    def test_list_of_older_files_names_only_existing_ones(self) -> None:
        code, output = self.lint({}, ["gone.py"])
        self.assertEqual(code, 1)
        self.assertIn("gone.py", output)
