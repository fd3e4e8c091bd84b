"""Admission by waiting time, for the queue of the event loop and that of the workers.

`backlog.py` decides whether a request may join a queue. `costs.py` remembers what each query shape
has cost, which selects its lane. `loop_guard.py` limits the time of one evaluation, and
`utilization.py` measures how busy the event loop is. The rules are explained in
`docs/explanation/overload.md`. These modules perform no I/O.
"""
