"""Drives a program for another system from outside. `run` starts this; README.md has its variables."""

import unittest

from alone import Alone, OnWindows  # noqa: F401
from cluster import Cluster  # noqa: F401

if __name__ == "__main__":
    unittest.main()
