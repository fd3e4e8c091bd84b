"""The program of `helm test`. Its argument is the folder with the Secret of a FaunaDatabase."""

import json
import secrets
import ssl
import sys
import urllib.error
import urllib.request
from pathlib import Path

KEY = Path(sys.argv[1])
ENDPOINT = (KEY / "FAUNA_ENDPOINT").read_text()
CA = KEY / "ca.crt"


def query(text: str) -> object:
    """Return the result of a query, or exit with its error."""
    headers = {"Authorization": f"Bearer {(KEY / 'FAUNA_SECRET').read_text()}"}
    body = json.dumps({"query": text}).encode()
    request = urllib.request.Request(f"{ENDPOINT}/query/1", body, headers)
    context = ssl.create_default_context(cafile=CA if CA.exists() else None)
    try:
        with urllib.request.urlopen(request, timeout=60, context=context) as response:
            return json.load(response)["data"]
    except urllib.error.HTTPError as error:
        sys.exit(f"{ENDPOINT} refused the query with status {error.code}: {error.read().decode()}")
    except OSError as error:
        sys.exit(f"{ENDPOINT} cannot be reached: {error}. Check the cluster and NetworkPolicies.")


written = secrets.token_hex()
query('(Collection.byName("Check") ?? Collection.create({ name: "Check", ttl_days: 1 })).name')
document = query(f'Check.create({{ text: "{written}" }}).id')
if (found := query(f'Check.byId("{document}")!.text')) != written:
    sys.exit(f"Wrote {written!r} to {ENDPOINT}, but read {found!r}.")
print(f"Wrote a document to {ENDPOINT} and read it back.")
