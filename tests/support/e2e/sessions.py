"""A common interface to `fauna_client` and the official driver.

A history checker needs to know the outcome of each query. Both sessions reduce it to four cases: a
value, an FQL error (`Refused`), a failure that had no effect (`NotApplied`), or `Unknown`.
"""

from collections.abc import Sequence
from datetime import timedelta
from typing import Any, Protocol

import httpx
from fauna import fql as driver_fql
from fauna.client import Client as Driver
from fauna.encoding import QuerySuccess
from fauna.errors import (
    ContendedTransactionError,
    FaunaException,
    QueryTimeoutError,
    ServiceError,
    ThrottlingError,
)
from fauna.http.httpx_client import HTTPXClient

import fauna_client
from devcluster.deploy import Database, trusting
from support.effort import IS_SMALL

QUERY_TIMEOUT_S = 10.0
# Some tests allow `fauna_client` no failure. In the gate, a slow response must not count as one.
CLIENT_QUERY_TIMEOUT_S = 60.0 if IS_SMALL else QUERY_TIMEOUT_S
CONNECT_TIMEOUT_S = 60.0


def connect(database: Database, secret: str = "", url: str = "") -> fauna_client.Client:
    """Return a client that trusts the published CA. The defaults are the root and a node port."""
    return fauna_client.Client(
        url or database.endpoint(),
        secret=secret or database.secret(),
        ca_file=database.ca_file(),
        query_timeout=60,
    )


class Refused(Exception):
    """The query failed with the FQL error `code` and had no effect."""

    def __init__(self, code: str) -> None:
        super().__init__(code)
        self.code = code


class NotApplied(Exception):
    """The query failed and is known to have had no effect."""


class Unknown(Exception):
    """The query may or may not have been applied."""


class Retried(Unknown):
    """A retry got the query's result without writing, but an earlier attempt may still write.

    The call has not failed. It happens when a member closes its port just as a request arrives.
    """


class Session(Protocol):
    def run(self, text: str, **values: Any) -> tuple[Any, int]:
        """Run a query with `${name}` placeholders and return (value, transaction time).

        Raises `Refused`, `NotApplied` or `Unknown`.
        """
        ...

    def close(self) -> None: ...


class ClientSession:
    """A session over `fauna_client`, which discovers members and fails over by itself."""

    def __init__(self, endpoints: Sequence[str], secret: str, ca_file: str | None = None) -> None:
        self._client = fauna_client.Client(
            endpoints=endpoints,
            secret=secret,
            ca_file=ca_file,
            connect_timeout=CONNECT_TIMEOUT_S,
            query_timeout=CLIENT_QUERY_TIMEOUT_S,
        )
        self._client.connect_timeout = 2.0

    def run(self, text: str, **values: Any) -> tuple[Any, int]:
        try:
            result = self._client.run(fauna_client.fql(text, **values))
        except fauna_client.QueryError as error:
            if not error.certain:
                is_result = error.code == "constraint_failure"
                raise (Retried if is_result else Unknown)(str(error)) from error
            if error.status == 400:
                raise Refused(error.code) from error
            raise NotApplied(str(error)) from error
        except fauna_client.Unauthorized as error:
            if not error.certain:
                raise Unknown(str(error)) from error
            raise Refused("unauthorized") from error
        except fauna_client.Unavailable as error:
            raise NotApplied(str(error)) from error
        except fauna_client.OutcomeUnknown as error:
            raise Unknown(str(error)) from error
        if not result.certain:
            raise Retried
        return result.value, result.txn_ts

    def close(self) -> None:
        self._client.close()


class DriverSession:
    """A session over the official driver that moves to the next endpoint after a failure."""

    def __init__(
        self, endpoints: Sequence[str], secret: str, ca_file: str | None = None, first: int = 0
    ) -> None:
        timeout = httpx.Timeout(QUERY_TIMEOUT_S + 1, connect=2.0)
        self._http_clients = [
            httpx.Client(timeout=timeout, trust_env=False, verify=trusting(ca_file))
            for _ in endpoints
        ]
        self._drivers = [
            Driver(
                endpoint=endpoint,
                secret=secret,
                http_client=HTTPXClient(http),
                query_timeout=timedelta(seconds=QUERY_TIMEOUT_S),
                max_attempts=1,
            )
            for endpoint, http in zip(endpoints, self._http_clients, strict=True)
        ]
        self._current = first

    def run(self, text: str, **values: Any) -> tuple[Any, int]:
        driver = self._drivers[self._current % len(self._drivers)]
        try:
            response: QuerySuccess = driver.query(driver_fql(text, **values))
        except (ThrottlingError, ContendedTransactionError, QueryTimeoutError) as error:
            self._current += 1
            outcome_unknown = error.status_code == 503  # QueryTimeoutError covers 440 and 503
            raise (Unknown if outcome_unknown else NotApplied)(str(error)) from error
        except ServiceError as error:
            if error.status_code == 400:
                raise Refused(error.code) from error
            self._current += 1
            raise (NotApplied if error.status_code == 401 else Unknown)(str(error)) from error
        except (FaunaException, httpx.HTTPError, ValueError) as error:
            self._current += 1
            raise (NotApplied if _is_connect_error(error) else Unknown)(str(error)) from error
        return response.data, response.txn_ts or 0

    def close(self) -> None:
        for http in self._http_clients:
            http.close()


def _is_connect_error(error: BaseException) -> bool:
    """Return whether the request failed before a connection was established.

    Such a request had no effect. Treating many of them as unknown would slow down the checker.
    """
    connect_errors = httpx.ConnectError | httpx.ConnectTimeout
    return isinstance(error, connect_errors) or isinstance(error.__cause__, connect_errors)
