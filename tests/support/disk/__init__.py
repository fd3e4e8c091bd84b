"""Helpers that run a member's storage on a simulated or real disk."""
