"""Connections to members: framing, the handshake, TLS, snapshot transfer and the admin client."""
