"""Connections between members: framing, mutual TLS and snapshot transfer."""
