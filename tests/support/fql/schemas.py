"""Schemas for tests that need no database."""

from faunadb.model.schema import ROOT, Schema

EMPTY_SCHEMA = Schema(ROOT, 0, {}, {}, {})
