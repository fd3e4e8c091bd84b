"""Helpers that run members as real processes and inject faults into them."""
