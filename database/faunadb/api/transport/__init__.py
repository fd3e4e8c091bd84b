"""The HTTP/1.1 and HTTP/2 server of the client port, with optional TLS."""
