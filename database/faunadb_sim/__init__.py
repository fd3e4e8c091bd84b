"""The deterministic simulator: runs real members on a simulated disk, network and clock.

Each seed injects its own mix of faults, checks safety invariants after every event, and finally
checks that the client history is linearizable. `run` describes the phases of a run, and `__main__`
is the command line. This package is not shipped.
"""
