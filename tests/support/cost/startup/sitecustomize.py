"""The hook that every Python process of a measurement runs at startup, including query workers."""

from support.cost.probe import join

join()
