"""The verification of servers whose certificates other people have issued."""

import ssl


def verifying_context(ca_pem: str | None = None) -> ssl.SSLContext:
    """Return a client's context that trusts `ca_pem`, or the system's CAs if that is None.

    Unlike the default context, it accepts a CA without a key usage, which is what
    `openssl req -x509` creates.
    """
    context = ssl.create_default_context(cadata=ca_pem)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
