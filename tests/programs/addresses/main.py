"""Callers get addresses that work. `scripts/test addresses` starts this with a folder and a part of a name."""

import sys
from pathlib import Path

from families import BehindNat, BothFamilies, OnlyIpv4, OnlyIpv6
from moves import Moves
from runner import run

GROUPS = [Moves, OnlyIpv4, OnlyIpv6, BothFamilies, BehindNat]

run([group for group in GROUPS if sys.argv[2] in group.__name__], Path(sys.argv[1]))
