"""Builds the last stage of the container image with Podman, around a program that is compiled already."""

import os
import shutil
import subprocess
from pathlib import Path

from podman import LIMITS, PODMAN, IsolatedPodman

RECIPE = Path("packaging/Containerfile").read_text()
# Replaces the stage that compiles the program.
FIRST_STAGE = "FROM scratch AS build\nCOPY muster /src/target/dist/muster\n"
BUILD_SECONDS_MAX = 900


def build_image(engine: IsolatedPodman, base: Path, context: Path) -> None:
    """Builds `localhost/muster` from the archive `base` and MUSTER_BINARY, in the new folder `context`."""
    last_stage = RECIPE[RECIPE.rindex("\nFROM ") :]
    context.mkdir()
    shutil.copy(os.environ["MUSTER_BINARY"], context / "muster")
    shutil.copy("LICENSE", context)
    shutil.copytree("packaging", context / "packaging")
    engine.podman(f"import {base} localhost/{last_stage.split()[1]}")
    build(engine, context, FIRST_STAGE + last_stage, "localhost/muster")


def build(engine: IsolatedPodman, context: Path, recipe: str, name: str) -> None:
    (context / "Containerfile").write_text(recipe)
    # The build needs this machine's network for apt. Only Docker's format has health checks.
    enter = [word for word in engine.enter if not word.startswith("--net=")]
    options = f"{LIMITS} --network=host --format=docker --layers=false --tag={name}".split()
    command = [*enter, *PODMAN, "build", *options, str(context)]
    done = subprocess.run(command, env=engine.environment, capture_output=True, text=True, timeout=BUILD_SECONDS_MAX)
    assert done.returncode == 0, f"{done.stdout}{done.stderr}"
