"""The former paths of measurements are links to this file. It names the new command, and runs it."""

import os
import sys
from pathlib import Path

arguments = ["measure", Path(sys.argv[0]).stem, *sys.argv[1:]]
print("note: this command is now: scripts/test", *arguments, file=sys.stderr)
script = Path(__file__).resolve().parents[2] / "scripts/test"
os.execv(script, [script, *arguments])
