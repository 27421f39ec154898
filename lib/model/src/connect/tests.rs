//! Tests of intentions, settings and rotations.
