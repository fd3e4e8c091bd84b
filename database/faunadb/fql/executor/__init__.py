"""Evaluation of sets, index lookups, projections, member access and pagination cursors."""
