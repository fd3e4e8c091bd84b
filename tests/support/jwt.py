"""A test identity provider that signs JWTs and builds the matching JSON Web Key Set."""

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
    """Return an RSA key that is generated once per name."""
    return rsa.generate_private_key(65537, 2048)


def token(payload: Any, *, key: str = "k1", **header: Any) -> str:
    """Return a JWT signed with the named key. An unknown `alg` header is signed with RS256."""
    header = {"alg": "RS256", "kid": key, "typ": "JWT", **header}
    signed = f"{base64url(json.dumps(header).encode())}.{base64url(json.dumps(payload).encode())}"
    algorithm = HASHES.get(header["alg"], HASHES["RS256"])
    return f"{signed}.{base64url(private_key(key).sign(signed.encode(), PKCS1v15(), algorithm))}"


def published(*names: str) -> bytes:
    """Return the JSON Web Key Set for the named keys."""
    return json.dumps({"keys": [jwk(name) for name in names]}).encode()


def jwk(name: str) -> dict[str, str]:
    numbers = private_key(name).public_key().public_numbers()
    n, e = (number.to_bytes(256, "big").lstrip(b"\0") for number in (numbers.n, numbers.e))
    return {"kty": "RSA", "use": "sig", "kid": name, "n": base64url(n), "e": base64url(e)}


def base64url(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")
