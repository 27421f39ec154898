"""Drives a program for another system from outside. `run` starts this; README.md has its variables."""

import unittest

from alone import Alone  # noqa: F401
from cluster import Cluster  # noqa: F401
from programs import IS_WINDOWS

# Other systems do not load these tests, because a release allows no skipped test.
if IS_WINDOWS:
    from alone import OnWindows  # noqa: F401

if __name__ == "__main__":
    unittest.main()
