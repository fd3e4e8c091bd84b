"""Lowering of the FQL syntax tree to Python closures."""
