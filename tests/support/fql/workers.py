"""FQL that makes a member evaluate a query in a worker process, however fast the machine is."""

# The worst case of this pattern is too slow for the event loop. The expression has the value 0.
ZERO_IN_WORKER = "'a'.indexOfRegex('(a*)*')!"
SUM_IN_WORKER = f"Set.sequence(0, 20000).fold({ZERO_IN_WORKER}, (a, b) => a + b)"
COUNT_IN_WORKER = f"Set.sequence({ZERO_IN_WORKER}, 5000).count()"
