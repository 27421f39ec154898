"""Lints Python, shell and JavaScript, except the files in older-files.txt. `scripts/lint` starts this.

The argument names another folder than this repository. A linter is installed under target/ when the
first file needs it. This uses no git, so it also works in an unpacked archive.
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
TOOLS = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "linters"
OLDER_FILES = Path("scripts/linters/older-files.txt")

BIOME = "2.6.12"
# The version in Debian 12.
SHELLCHECK = "0.9.0"

LANGUAGES = {".py": "python", ".sh": "shell", ".js": "javascript", ".mjs": "javascript", ".cjs": "javascript"}
INTERPRETERS = {b"python3": "python", b"bash": "shell", b"sh": "shell"}

Command = list[str | Path]


def is_source_folder(folder: Path) -> bool:
    """Whether a folder holds our own files, and not build output, installed packages or an editor's data."""
    if folder.name.startswith("."):
        return folder.name in (".ci", ".github")
    is_generated = any((folder / mark).exists() for mark in ("CACHEDIR.TAG", "pyvenv.cfg"))
    return not is_generated and folder.name not in ("target", "node_modules") and folder != TOOLS.parent


def source_files(root: Path) -> Iterator[Path]:
    for parent, folders, names in os.walk(root):
        folders[:] = sorted(name for name in folders if is_source_folder(Path(parent, name)))
        paths = (Path(parent, name) for name in sorted(names))
        yield from (path for path in paths if path.is_file() and not path.is_symlink())


def language_of(path: Path) -> str | None:
    if path.suffix:
        return LANGUAGES.get(path.suffix)
    with path.open("rb") as file:
        interpreter = re.match(rb"#!\S*/(?:env +)?(\w+)", file.readline(200))
    return INTERPRETERS.get(interpreter[1]) if interpreter else None


def new_files(root: Path) -> dict[str | None, list[Path]]:
    """Returns the files that must be checked by language, with paths relative to `root`."""
    lines = (root / OLDER_FILES).read_text().splitlines()
    older = {Path(line) for line in lines if line and not line.startswith("#")}
    if gone := sorted(str(path) for path in older if not (root / path).is_file()):
        sys.exit(f"error: {OLDER_FILES} names files that do not exist; correct or remove them: {' '.join(gone)}")
    found: dict[str | None, list[Path]] = {}
    for path in source_files(root):
        if path.relative_to(root) not in older:
            found.setdefault(language_of(path), []).append(path.relative_to(root))
    return found


def install(folder: Path, version: str, *commands: Command) -> None:
    """Runs the commands that fill a folder, unless it has this version already."""
    stamp = folder / "installed"
    if stamp.exists() and stamp.read_text() == version:
        return
    shutil.rmtree(folder, ignore_errors=True)
    folder.parent.mkdir(parents=True, exist_ok=True)
    for command in commands:
        subprocess.run(command, check=True, stdout=sys.stderr)
    stamp.write_text(version)


def python_linter(name: str) -> Path:
    folder = TOOLS / "python"
    requirements = HERE / "requirements.txt"
    pip: Command = [folder / "bin/python", "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    # A virtual environment works only at the path, and with the Python, with which it was made.
    version = f"{folder}\n{sys.version}\n{requirements.read_text()}"
    install(folder, version, [sys.executable, "-m", "venv", folder], [*pip, "--requirement", requirements])
    return folder / "bin" / name


def shellcheck() -> Path:
    if found := shutil.which("shellcheck"):
        if f"version: {SHELLCHECK}\n" in subprocess.check_output([found, "--version"], text=True):
            return Path(found)
    folder = TOOLS / "shellcheck"
    if shutil.which("micromamba"):
        create: Command = ["micromamba", "create", "--quiet", "--yes", "--prefix", folder / "usr"]
        create += ["--override-channels", "--channel=conda-forge", f"shellcheck={SHELLCHECK}"]
        install(folder, SHELLCHECK, create)
    else:
        install(folder, SHELLCHECK, [ROOT / "scripts/unpack-debian", "bookworm", folder, "shellcheck"])
    return folder / "usr/bin/shellcheck"


def biome() -> Path:
    folder = TOOLS / "biome"
    options = ["--ignore-scripts", "--no-audit", "--no-fund", "--no-update-notifier", "--loglevel=error"]
    install(folder, BIOME, ["npm", "install", "--prefix", folder, *options, f"@biomejs/biome@{BIOME}"])
    return folder / "node_modules/.bin/biome"


def is_test(path: Path) -> bool:
    return "tests" in path.parts or path.name.startswith("test_")


def checks(files: dict[str | None, list[Path]]) -> Iterator[Command]:
    if python := files.get("python"):
        yield [python_linter("ruff"), "check", "--quiet", "--no-cache", f"--config={HERE / 'ruff.toml'}", *python]
        # Each file is checked alone, because scripts in different folders can have the same name.
        options = ["--strict", "--follow-imports=silent", "--no-error-summary", f"--cache-dir={TOOLS / 'mypy-cache'}"]
        for path in python:
            if not is_test(path):
                yield [python_linter("mypy"), *options, path]
    if shell := files.get("shell"):
        yield [shellcheck(), "--external-sources", "--source-path=SCRIPTDIR", "--severity=info", *shell]
    if javascript := files.get("javascript"):
        options = ["--error-on-warnings", "--diagnostic-level=warn", f"--config-path={HERE / 'biome.json'}"]
        yield [biome(), "lint", *options, *javascript]


def main() -> int:
    root = Path(sys.argv[1]).resolve() if sys.argv[1:] else ROOT
    try:
        codes = [subprocess.run(command, cwd=root).returncode for command in checks(new_files(root))]
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: cannot install a linter: {error}")
    return 1 if any(codes) else 0


if __name__ == "__main__":
    sys.exit(main())
