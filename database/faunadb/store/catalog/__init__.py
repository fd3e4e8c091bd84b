"""Writes to the catalog: definitions, child databases, staged schemas and index builds."""
