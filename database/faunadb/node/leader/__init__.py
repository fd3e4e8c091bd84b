"""The leader's side of queries: evaluating writes, proposing them and confirming reads.

`leadership` is the entry point and exists on every member. The other modules serve one term.
"""
