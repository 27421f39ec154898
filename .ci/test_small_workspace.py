"""Tests tests/run and the cache of CI with a small workspace, which compiles in a second."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
COPIED = ["tests/run", "tests/suite.sh", "tests/needs.sh", "tests/count-tests.awk", "rust-toolchain.toml"]
FILES = {
    "Cargo.toml": '[package]\nname = "small"\nedition = "2024"\n',
    "src/main.rs": 'fn main() { println!("first"); }',
    "src/lib.rs": """
        #[test] fn good() {}
        #[test] fn bad() { panic!() }
        #[test] fn good_with_program() { panic!() }""",
    "tests/outside.rs": "#[test] fn integration() {}",
    "tests/needs.txt": "absent-program absent-package ^small/.*with_program\n",
    # As for a user without sudo.
    "scripts/install-packages": "#!/bin/sh\n[ $# = 0 ]\n",
    # These tests download nothing.
    "bin/micromamba": "#!/bin/sh\nexit 1\n",
}


class WorkspaceTest(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in (FILES | {name: (ROOT / name).read_text() for name in COPIED}).items():
            file = self.folder / name
            file.parent.mkdir(exist_ok=True)
            file.write_text(text)
            file.chmod(0o755)

    def shell(self, command):
        """Returns the exit code and the lines of the output."""
        variables = {name: value for name, value in os.environ.items() if name not in ("CI", "CARGO_TARGET_DIR")}
        variables["PATH"] = f"{self.folder}/bin:{variables['PATH']}"
        done = subprocess.run(["bash", "-c", command], cwd=self.folder, env=variables, capture_output=True, text=True)
        return done.returncode, done.stdout.splitlines()


class RustSuiteTests(WorkspaceTest):
    def test_run_ends_with_one_sum(self):
        code, lines = self.shell("tests/run")
        self.assertNotEqual(code, 0)
        self.assertEqual(lines[-1], "total: 2 passed, 1 failed, 1 skipped")

    def test_unit_tests_that_do_not_compile_fail_the_run_after_the_integration_tests(self):
        code, lines = self.shell("echo '#[test] fn broken() { absent() }' >src/lib.rs && tests/run 2>&1")
        self.assertNotEqual(code, 0)
        self.assertRegex("\n".join(lines), "(?s)integration.*cannot find function `absent`")

    def test_failed_integration_test_fails_the_run(self):
        changes = "echo '#[test] fn good() {}' >src/lib.rs && echo '#[test] fn bad() { panic!() }' >tests/outside.rs"
        code, lines = self.shell(f"{changes} && tests/run")
        self.assertNotEqual(code, 0)
        self.assertEqual(lines[-1], "total: 1 passed, 1 failed, 0 skipped")

    def test_missing_program_skips_its_tests_with_the_reason(self):
        for name, passed in [("good", 1), ("with_program", 0)]:
            code, lines = self.shell(f"tests/run {name}")
            self.assertEqual((code, lines[-1]), (0, f"total: {passed} passed, 0 failed, 1 skipped"))
            self.assertRegex(lines[-3], "^SKIPPED small/good_with_program: absent-program .*absent-package")

    def test_missing_program_fails_in_ci(self):
        self.assertEqual(self.shell("CI=true tests/run good")[0], 1)


class CacheTests(WorkspaceTest):
    def setUp(self):
        super().setUp()
        shutil.copy(ROOT / ".ci/cache.sh", self.folder)
        self.assertEqual(self.run_program(), "first")
        self.tool = self.folder / "cache/target/tool"
        self.tool.touch()

    def run_program(self):
        code, lines = self.shell("source ./cache.sh && use_cache cache && cargo run")
        self.assertEqual(code, 0, lines)
        return lines[-1]

    def test_source_that_is_older_than_the_cache_is_compiled(self):
        source = self.folder / "src/main.rs"
        source.write_text(source.read_text().replace("first", "second"))
        os.utime(source, (0, 0))

        self.assertEqual(self.run_program(), "second")
        self.assertTrue(self.tool.exists())

    def test_folder_of_the_lints_is_cleaned_although_a_linter_has_created_it(self):
        (self.folder / "cache/target/lint/linters").mkdir(parents=True)

        self.assertEqual(self.run_program(), "first")

    def test_cache_that_has_grown_too_large_is_emptied(self):
        code, lines = self.shell("source ./cache.sh && CACHE_MIB_MAX=0 && use_cache cache")

        self.assertEqual(code, 0, lines)
        self.assertFalse(self.tool.exists())

    def test_cache_of_another_compiler_is_emptied(self):
        (self.folder / "cache/key").write_text("other")

        self.assertEqual(self.run_program(), "first")
        self.assertFalse(self.tool.exists())
