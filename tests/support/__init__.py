"""Fakes, harnesses and helpers that several tests share."""
