"""Builds the images of the suite into one archive: images.py BASE OLD_PROGRAM ARCHIVE"""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from cluster import APPLICATION_IMAGE, PAUSE_IMAGE, PREVIOUS_TAG, REPOSITORY, VERSION
from image_build import BUILD_SECONDS_MAX, build, build_image
from podman import PODMAN, IsolatedPodman
from support import Machine

# The images share the layers of Muster's, so that a machine unpacks those only once.
RECIPES = {
    f"{REPOSITORY}:{PREVIOUS_TAG}": "FROM localhost/muster\nCOPY previous /usr/local/bin/muster\n",
    APPLICATION_IMAGE: "FROM localhost/muster\nCOPY busybox /usr/local/bin/\n",
    PAUSE_IMAGE: 'FROM scratch\nCOPY busybox /\nENTRYPOINT ["/busybox", "sleep", "inf"]\n',
}


def main(base: Path, old_program: Path, archive: Path) -> None:
    with tempfile.TemporaryDirectory(dir=archive.parent) as temporary, Machine(Path(temporary, "build")) as machine:
        engine = IsolatedPodman(machine)
        context = machine.folder / "context"
        build_image(engine, base, context)
        engine.podman(f"tag localhost/muster {REPOSITORY}:{VERSION}")

        shutil.copy(old_program, context / "previous")
        shutil.copy("/bin/busybox", context)
        for name, recipe in RECIPES.items():
            build(engine, context, recipe, name)

        archive.unlink(missing_ok=True)
        save = ["save", "--quiet", "--multi-image-archive", f"--output={archive}", f"{REPOSITORY}:{VERSION}", *RECIPES]
        subprocess.run([*engine.enter, *PODMAN, *save], env=engine.environment, check=True, timeout=BUILD_SECONDS_MAX)


main(*map(Path, sys.argv[1:]))
