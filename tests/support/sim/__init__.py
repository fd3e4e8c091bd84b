"""Helpers shared by the simulator's tests."""
