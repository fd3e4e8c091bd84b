"""An identity provider for tests: signs JWTs and publishes his keys."""

import base64
import json
from functools import cache
from typing import Any

from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.hashes import SHA256, SHA384, SHA512

HASHES = {"RS256": SHA256(), "RS384": SHA384(), "RS512": SHA512()}


@cache
def private_key(name: str) -> rsa.RSAPrivateKey:
    """Return the same key for the same name."""
    return rsa.generate_private_key(65537, 2048)


def token(payload: Any, *, key: str = "k1", **header: Any) -> str:
    """Sign with RS256 or as the header says; what is no such algorithm is signed with RS256."""
    header = {"alg": "RS256", "kid": key, "typ": "JWT", **header}
    signed = f"{text(json.dumps(header).encode())}.{text(json.dumps(payload).encode())}"
    algorithm = HASHES.get(header["alg"], HASHES["RS256"])
    return f"{signed}.{text(private_key(key).sign(signed.encode(), PKCS1v15(), algorithm))}"


def published(*names: str) -> bytes:
    """Return a key set as an identity provider shows it."""
    return json.dumps({"keys": [jwk(name) for name in names]}).encode()


def jwk(name: str) -> dict[str, str]:
    numbers = private_key(name).public_key().public_numbers()
    n, e = (number.to_bytes(256, "big").lstrip(b"\0") for number in (numbers.n, numbers.e))
    return {"kty": "RSA", "use": "sig", "kid": name, "n": text(n), "e": text(e)}


def text(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")
