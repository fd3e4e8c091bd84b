"""A running member follows the three phases of a CA rotation in its files."""

import ssl
import time
from pathlib import Path

import httpx
import pytest

from fauna_operator import pki
from faunadb.net.tls import RenewingContext
from support.process.cluster import TIMEOUT_S, cluster, wait_until

pytestmark = pytest.mark.process


def write_files(folder: Path, pair: pki.KeyPair, bundle: bytes) -> None:
    folder.mkdir(exist_ok=True)
    for name, data in (("ca.crt", bundle), ("tls.crt", pair.certificate), ("tls.key", pair.key)):
        (folder / name).write_bytes(data)


def test_member_reports_what_it_loads_and_forgets_a_dropped_ca(tmp_path: Path) -> None:
    with cluster(1) as members:
        address, tls, now = members[1].address, members.folder / "tls", time.time()
        old = pki.KeyPair((tls / "ca.crt").read_bytes(), (tls / "ca.key").read_bytes())
        new = pki.create_ca("orders", now)
        both = old.certificate + new.certificate

        def issue(ca: pki.KeyPair) -> pki.KeyPair:
            return pki.issue(ca, cluster_id=members.cluster_id, names=(address.host,), now=now)

        def get(context: ssl.SSLContext, path: str = "/cluster") -> httpx.Response | None:
            with httpx.Client(verify=context, trust_env=False, timeout=TIMEOUT_S) as http:
                try:
                    return http.get(address.admin_endpoint + path)
                except httpx.TransportError:
                    return None

        stolen = pki.client_context(both, issue(old))
        write_files(tmp_path, issue(old), old.certificate)
        job = RenewingContext(tmp_path)
        for signer, bundle in ((old, both), (new, both), (new, new.certificate)):
            assert get(stolen) is not None
            pair = issue(signer)
            write_files(tls / "m1", pair, bundle)
            write_files(tmp_path, issue(signer), bundle)
            [fingerprint] = pki.fingerprints(pair.certificate)
            expected = {"fingerprint": fingerprint, "trusted": [*pki.fingerprints(bundle)]}

            def is_loaded(expected: object = expected) -> bool:
                response = get(job.current())
                return response is not None and response.json()["certificates"] == expected

            wait_until(is_loaded, "the member has loaded the files")

        assert get(stolen) is None
        metrics = get(job.current(), "/metrics")
        assert metrics is not None
        assert (1, 1) == (metrics.text.count(fingerprint), metrics.text.count('use="ca"'))
