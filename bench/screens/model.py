"""The description of an application and its screens, and helpers that generate its documents."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from random import Random
from typing import Any

from fauna_client import Reference

# The value of `Time.now()` in every screen. It is later than the writes of the test store.
NOW = datetime(2033, 6, 15, 12, 0, 0, 123_456, tzinfo=UTC)
WORDS = """
    account agenda annual basic budget canvas change classic contract copper design draft early
    feature final garden green harbor invoice launch linen market meeting modern north offer
    olive partner plan project quarter release renewal report review river sample silver summer
    support team travel update urban weekly winter
""".split()  # noqa: SIM905 - a list would take one line for each word
FIRST_NAMES = ("Ada", "Bruno", "Chen", "Dara", "Émile", "Farah", "Greta", "Hugo", "Ines", "Jonas")
LAST_NAMES = ("Abbott", "Berg", "Costa", "Dubois", "Evans", "Fischer", "García", "Haddad", "Ito")
COUNTRIES = ("DE", "DE", "FR", "GB", "NL", "SE", "US", "US")

Row = tuple[str, int, dict[str, Any]]  # the collection, the ID and the fields of a document


@dataclass(frozen=True)
class Screen:
    """The query that draws one screen, sent with a token of the document `user`.

    If `is_second_page` is true, `query` must return a page or an object with the cursor in `after`.
    The measured request is then `Set.paginate` of that cursor.
    """

    name: str
    user: Reference[str, Any]
    query: str
    arguments: Mapping[str, Any] = field(default_factory=dict)
    is_second_page: bool = False


@dataclass(frozen=True)
class Application:
    """A database and its screens. `rows` takes a factor for the size of the large collections."""

    name: str
    schema: str
    rows: Callable[[Random, float], Iterator[Row]]
    screens: tuple[Screen, ...]


def ref(collection: str, number: int) -> Reference[str, Any]:
    return Reference(coll=collection, id=str(number))


def ids(count: float) -> range:
    """Return the IDs from 1 to `count`, which is rounded and is at least 1."""
    return range(1, max(1, round(count)) + 1)


def skewed(random: Random, among: range) -> int:
    """Return one of the IDs, with a preference for the first ones."""
    return among[int(len(among) * random.random() ** 2)]


def words(random: Random, count: int) -> str:
    return " ".join(random.choices(WORDS, k=count)).capitalize()


def person(random: Random) -> str:
    return f"{random.choice(FIRST_NAMES)} {random.choice(LAST_NAMES)}"


def recent(random: Random, days: int) -> datetime:
    """Return a time within the last `days` days."""
    return NOW - timedelta(milliseconds=random.randrange(days * 86_400_000))
