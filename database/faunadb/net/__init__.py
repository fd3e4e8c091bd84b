"""Connections between members: framing, the handshake, mutual TLS and snapshot transfer."""
