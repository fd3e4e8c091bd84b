"""The data for the pages with joins in `workloads.py`, and the check of each system's answers.

The load generator only counts the rows of a response. `verify` therefore first compares whole pages
with those that follow from the data.
"""

import json
from collections.abc import Mapping
from functools import cache
from random import Random
from typing import Any

from bench.compare.mongodb import MongoDB
from bench.compare.systems import LOAD_BATCH, Fauna, Postgres, System, batches
from bench.compare.workloads import (
    BLOG_PAGES,
    BLOG_ROWS,
    CATEGORIES,
    CATEGORY,
    FIRST_KEY,
    KEY,
    Document,
    Operation,
)

AUTHORS = 500
POSTS = 4000
LIKES_MAX = 10  # for each post
FOLLOWED = 10  # by each author
VERIFIED_PAGES = 50
FQL_COLLECTIONS = {  # the indexes, and the fields of the row `r`
    "Author": ("", "name: r.name, bio: r.bio"),
    "Post": (
        'byTopic: {terms: [{field: ".topic"}], values: [{field: ".created", order: "desc"}]}',
        """topic: r.topic, created: r.created, title: r.title, body: r.body,
        author: Author(r.author)""",
    ),
    "Likes": (
        """pair: {terms: [{field: ".post"}, {field: ".fan"}]},
        byPost: {terms: [{field: ".post"}], aggregates: [{kind: "count"}]}""",
        "post: Post(r.post), fan: Author(r.fan)",
    ),
    "Follows": (
        'pair: {terms: [{field: ".fan"}, {field: ".author"}]}',
        "fan: Author(r.fan), author: Author(r.author)",
    ),
}
MONGODB_INDEXES = {
    "Post": {"topic": 1, "created": -1},
    "Likes": {"post": 1, "fan": 1},
    "Follows": {"fan": 1, "author": 1},
}
SQL_SCHEMA = """
create table author (key int primary key, name text, bio text);
create table post (
    key int primary key, topic int, created int, title text, body text, author int not null);
create index on post (topic, created desc);
create table likes (post int, fan int, primary key (post, fan));
create table follows (fan int, author int, primary key (fan, author));
alter database postgres set random_page_cost = 1.1;  -- the data is in memory
"""


@cache
def tables() -> Mapping[str, list[Document]]:
    """Return the rows of each table. Their field `key` counts from `FIRST_KEY`."""
    random = Random(0)
    authors = range(FIRST_KEY, FIRST_KEY + AUTHORS)
    posts = range(FIRST_KEY, FIRST_KEY + POSTS)
    rows: dict[str, list[Document]] = {
        "Author": [{"name": f"name-{key}", "bio": f"about {key}"} for key in authors],
        "Post": [
            {
                "topic": key % CATEGORIES,
                "created": created,
                "title": f"title {key}",
                "body": "text " * 40,
                "author": random.choice(authors),
            }
            for key, created in zip(posts, random.sample(posts, POSTS), strict=True)
        ],
        "Likes": [
            {"post": post, "fan": fan}
            for post in posts
            for fan in random.sample(authors, random.randint(0, LIKES_MAX))
        ],
        "Follows": [
            {"fan": fan, "author": author}
            for fan in authors
            for author in random.sample(authors, FOLLOWED)
        ],
    }
    return {
        name: [{"key": key, **row} for key, row in enumerate(table, FIRST_KEY)]
        for name, table in rows.items()
    }


def load(system: System) -> None:
    """Create the tables with their indexes and rows."""
    match system:
        case Fauna():
            for name, (indexes, fields) in FQL_COLLECTIONS.items():
                system.query(f'Collection.create({{name: "{name}", indexes: {{{indexes}}}}})')
                for batch in batches(tables()[name], LOAD_BATCH):
                    system.query(
                        "", batch, f".forEach(r => {name}.create({{id: r.key, {fields}}}))"
                    )
        case MongoDB():
            for name, key in MONGODB_INDEXES.items():
                system.create_index(name, key)
            for name, rows in tables().items():
                system.load(name, rows)
        case Postgres():
            system.sql(SQL_SCHEMA)
            for name, rows in tables().items():
                source = f"json_populate_recordset(null::{name}, '{json.dumps(rows)}')"
                system.sql(f"insert into {name} select * from {source}; vacuum analyze {name};")


def verify(system: System) -> None:
    """Raise `AssertionError` unless the system returns the expected pages for some readers."""
    for reader in range(FIRST_KEY, FIRST_KEY + VERIFIED_PAGES):
        rows = _expected_rows(reader)
        for name, (fields, operation) in BLOG_PAGES.items():
            expected = [{field: row[field] for field in fields} for row in rows]
            found = _answer(system, operation, reader)
            assert expected == found, f"{name} for {reader}: expected {expected}, found {found}"


def _expected_rows(reader: int) -> list[Document]:
    data = tables()
    posts = [post for post in data["Post"] if post["topic"] == reader % CATEGORIES]
    followed = {row["author"] for row in data["Follows"] if row["fan"] == reader}
    rows = []
    for post in sorted(posts, key=lambda post: -post["created"])[:BLOG_ROWS]:
        author = data["Author"][post["author"] - FIRST_KEY]
        fans = [row["fan"] for row in data["Likes"] if row["post"] == post["key"]]
        flags = {"liked": reader in fans, "following": post["author"] in followed}
        rows.append(post | author | flags | {"likes": len(fans)})
    return rows


def _answer(system: System, operation: Operation, reader: int) -> Any:
    def filled(template: Any) -> Any:
        text = json.dumps(template).replace(str(KEY), str(reader))
        return json.loads(text.replace(str(CATEGORY), str(reader % CATEGORIES)))

    if isinstance(system, Fauna):
        return system.query(*filled(operation.fql))
    if isinstance(system, MongoDB):
        return system.run(filled(operation.mongodb))["cursor"]["firstBatch"]
    assert isinstance(system, Postgres)
    statement, *arguments = filled(operation.sql)
    bind = " ".join(map(str, arguments))
    return json.loads(
        system.sql(f"select json_agg(page) from ({statement}) page \\bind {bind} \\g")
    )
