"""Exact counts of the work that an operation causes in real processes.

`measurement.py` runs `workload.py` with a preloaded library. In it, `lockstep.c` makes the workload
and the members that it starts deterministic, and the other C files count. `baseline.py` compares
the counts with the recorded ones. docs/internals/testing.md describes what is counted.
"""
