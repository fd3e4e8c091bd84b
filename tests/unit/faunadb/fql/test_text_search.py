"""Text indexes: their definition, the words that match, ranking, paging and upgrades."""

import hashlib
import json
import random
import re
import tracemalloc
import unicodedata
from importlib import metadata
from pathlib import Path
from typing import Any

import pytest
import Stemmer

from faunadb import unicode
from faunadb.errors import QueryError
from faunadb.fql.fsl.files import InvalidSchemaFiles
from faunadb.model import words
from faunadb.model.codec import QueryResponse
from faunadb.store.catalog import definitions, index_backfill
from faunadb.store.history.mvcc_gc import RemovalPlanner
from faunadb.store.horizon import DAY_US
from faunadb.store.indexes import text as text_entries
from faunadb.store.indexes import text_search
from faunadb.store.indexes.text import _weight, analyze
from faunadb.store.keyspace import keys
from faunadb.store.meter import UNMETERED
from faunadb.store.writes import buffer
from support.effort import seeds
from support.fql.engine_store import EngineStore
from support.fql.real_store import RealStore
from support.node.cluster import Cluster, query
from support.node.helpers import run_workers, value

INDEX = "{ search: { text: [{ field: 'title' }, { field: 'body' }], language: '%s' } }"
COLLECTION = f"Collection.create({{ name: 'T', history_days: 1, indexes: {INDEX} }}).name"
SCHEMA = """collection T {
  index search {
    text [.title, .body]
    language "english"
  }
}"""
VOCABULARY = ("run", "runs", "running", "runner", "happy", "happiness", "cat", "cats", "car", "x")


def store_with(language: str = "english") -> EngineStore:
    store = EngineStore()
    store.data(COLLECTION % language)
    return store


@pytest.mark.sampled(13)
@pytest.mark.parametrize(
    ("language", "text", "search", "is_found"),
    [
        ("english", "The printers were jammed.", "jamming PRINTER", True),
        ("english", "The printers were jammed.", "printer paper", False),
        ("english", "the customer\u2019s e-mail", "customer mail", True),
        ("english", "Crème brûlée", "creme BRULEE", True),
        ("english", "Cre\u0300me", "crème", True),
        ("english", "\uff26\uff35\uff2c\uff2c ﬁle co\u00adoperate", "full file cooperate", True),
        ("english", "Acme™ 😀rocks", "acme rocks", True),
        ("english", "anything", " ?! ", False),
        ("english", "a\u0000b\u0001c", "c b", True),
        ("english", "z" * 600, "z" * 600, True),
        ("none", "printers", "printer", False),
        ("none", "Łódź İstanbul Øre", "lodz istanbul ore", True),
        ("german", "Die Häuser der Straße", "haus STRASSE", True),
        ("spanish", "las canciones", "canción", True),
        ("russian", "красивый дом", "красивая дома", True),
        ("greek", "ΟΔΌΣ", "οδος", True),
        ("hindi", "हिन्दी किताब", "किताब", True),
        ("hindi", "हिन्दी किताब", "क", False),
        ("none", "東京タワーに行く", "東京 タワー", True),
        ("none", "한국어 검색", "검색", True),
        ("portuguese", "informações", "informação", True),
        ("portuguese", "informações", "INFORMACOES", True),
        ("portuguese", "informacao", "informação", True),
        ("portuguese", "informac\u0327o\u0303es", "informação", True),
        ("french", "annulée", "annuler", True),
        ("french", "annulée", "annulee", True),
        ("turkish", "kitaplar\u0131m\u0131z", "kitap", True),
        ("none", "海上运输", "上海", False),
        ("none", "我在上海工作", "上海", True),
        ("none", "我在上海工作", "海", True),
        ("none", "天上、海里", "上海", False),
        ("none", "京都の東にある寺", "東京", False),
        ("none", "東京と京都", "東京都", False),
        ("english", "iPhone手机壳", "手机 iphones", True),
        ("none", "\uff76\uff9e\uff72\uff84\uff9e", "ガイド", True),
        ("none", "ガイド", "ガイト", False),
        ("none", "ฉันกินข้าว", "กิน", True),
        ("none", "ฉันกินข้าว", "นิก", False),
        ("none", "ฉันกินข้าว", "ข่าว", False),
        ("english", "C++ and C", "C#", False),
        ("english", "C# and C++", "C", False),
        ("english", "(C#), C++17, F\uff03.", "c# c++ f#", True),
        ("english", "Notepad++ #tag a+b x#y", "notepad tag a b x y", True),
        ("english", "Reset your password.", '"your PASSWORD" resets', True),
        ("english", "Reset your password.", '"password your"', False),
        ("english", "Reset your password.", "\u201creset password\u201d", False),
        ("english", "Reset your passwords.", '"password"', False),
        ("english", "Reset your password.", '"password reset', True),
        ("english", "27 or 32 inches and more", '27" and 32"', True),
        ("english", "anything", '""', False),
        ("french", "Crème, brûlée", '"creme brulee"', True),
        ("none", "去 New York 的飞机", '"york 的飞"', True),
    ],
)
def test_words_that_match(language: str, text: str, search: str, is_found: bool) -> None:
    store = store_with(language)
    store.data("T.create({ title: 5, body: [null, [body]] }).id", body=text)

    assert is_found == store.data("T.search(words).nonEmpty()", words=search)


@pytest.mark.slow
def test_words_are_independent_of_normalization_form_and_case() -> None:
    def analyzed(text: str) -> list[str]:
        return [*map(words.folded, words.split_tokens(text))]

    for char in map(chr, range(0x80, 0x3100)):
        if unicodedata.category(unicode.masked(char))[0] == "L":
            expected = analyzed(f"a{char}b")
            assert expected == analyzed(unicodedata.normalize("NFD", f"a{char}b")), char
            assert expected == analyzed(unicode.pinned(str.upper, f"a{char}b")), char


def test_every_language_keeps_names_with_signs_apart() -> None:
    for language in words.LANGUAGES:
        assert 3 == len({words.stems(name, language) for name in ("c", "c#", "c++")}), language


def test_unspaced_text_matches_exactly_its_substrings() -> None:
    rng, store = random.Random(0), store_with()
    texts = ["".join(rng.choices("上海のが、", k=12)) for _ in range(30)]
    searches = ["".join(rng.choices("上海のが", k=1 + number % 5)) for number in range(40)]
    store.data("texts.forEach(text => T.create({ body: text }))", texts=texts)

    found = store.data("all.map(text => T.search(text).map(.body).toArray())", all=searches)

    for search, bodies in zip(searches, found, strict=True):
        assert sorted(text for text in texts if search in text) == sorted(bodies), search


def test_phrase_does_not_span_two_strings() -> None:
    store = store_with()
    store.data("T.create({ title: 'red', body: ['fox', 'red hen', 'fox'] }).id")
    searches = ['"red fox"', '"fox red"', '"red hen"']

    assert [0, 0, 1] == store.data("all.map(text => T.search(text).count())", all=searches)


@pytest.mark.parametrize(
    ("search", "titles"),
    [
        ("how do I reset my password", ["reset your password", "password rules"]),
        ("how do I", ["how do I do it"]),
        ('"how do" rules', ["how do I do it", "password rules"]),
    ],
)
def test_search_for_any_word_ignores_stop_words_beside_others(
    search: str, titles: list[str]
) -> None:
    store = store_with()
    stored = ["password rules", "how do I do it", "reset your password"]
    store.data("titles.forEach(title => T.create({ title: title }))", titles=stored)

    found = store.data("T.search(s, { anyWord: true }).map(.title).toArray()", s=search)

    assert titles == found


@pytest.mark.parametrize(
    ("text", "search", "options", "parts"),
    [
        ("😀 The Printers, a printer", "printer", {}, ["Printers", "printer"]),
        ("ﬁne Straße cre\u0300me!", "strasse creme", {}, ["Straße", "cre\u0300me"]),
        ("co\u00adoperate now", "cooperate", {}, ["co\u00adoperate"]),
        ("As informações", "informação", {"language": "portuguese"}, ["informações"]),
        ("red, hen and red fox", '"red hen" hen', {}, ["red, hen"]),
        ("jam jammed job", "jamm", {"prefix": True}, ["jammed"]),
        ("how to reset", "how reset", {"anyWord": True}, ["reset"]),
        ("海上、海、去上海了", "上海", {}, ["上海"]),
        ("a上上上 b", "上上", {}, ["上上上"]),
        ("ฉันกินข้าว", "กินข", {"prefix": True}, ["กินข้"]),
        ("C, C++ or C#", "c#", {}, ["C#"]),
        ("", '"a b" c', {}, []),
    ],
)
def test_highlights_are_the_matching_parts_of_the_original_text(
    text: str, search: str, options: dict[str, Any], parts: list[str]
) -> None:
    script = "body.highlights(search, options).map(h => body.slice(h.start, h.end))"

    assert parts == EngineStore().data(script, body=text, search=search, options=options)


@pytest.mark.parametrize(
    "arguments",
    [
        "'a', { language: 'klingon' }",
        "'a', { language: [] }",
        "'a', { prefx: true }",
        "'a', 1",
        "many",
    ],
)
def test_invalid_highlights_are_refused(arguments: str) -> None:
    assert "invalid_argument" == EngineStore().error(
        f"'a'.highlights({arguments})", many="a " * 101
    )


def stem_of(word: str) -> str:
    return words.stems(word, "english")[0]


def expected_count(documents: dict[int, list[str]], stem: str, start: str) -> int:
    """Count the documents with a stem, or the stems and other spellings that have a prefix."""
    with_stem = with_prefix = 0
    for fields in documents.values():
        spellings = set(" ".join(fields).split())
        stems = set(map(stem_of, spellings))
        entries = [*stems, *(word for word in spellings if word != stem_of(word))]
        with_stem += stem in stems
        with_prefix += sum(entry.startswith(start) for entry in entries) if start else 0
    return max(with_stem, with_prefix)


def expected_ids(
    documents: dict[int, list[str]], text: str, *, prefix: bool, is_any: bool = False
) -> list[str]:
    """Rank the documents without an index. `text` can begin with a phrase."""
    *quoted, rest = text.split('"')
    wanted = rest.split()
    clauses = [({(stem_of(word), "")}, "") for word in wanted[: -1 if prefix else None]]
    if prefix:
        clauses.append(({(stem_of(wanted[-1]), wanted[-1])}, ""))
    if quoted:
        clauses.append(({(stem_of(word), "") for word in quoted[1].split()}, f" {quoted[1]} "))
    distinct = [*set().union(*[terms for terms, _ in clauses])]
    counts = [expected_count(documents, *term) for term in distinct]
    limit = text_search.COUNTED_FOR_ANY_MAX if is_any else text_search.COUNTED_FOR_ALL_MAX
    rarities = dict(zip(distinct, text_search._rarities(counts, limit), strict=True))
    ranked = []
    for doc_id, fields in documents.items():
        weights: dict[str, int] = {}
        spelled = []
        for field in fields:
            found = [*map(stem_of, field.split())]
            spelled += zip(field.split(), found, strict=True)
            for stem in set(found):
                weights[stem] = weights.get(stem, 0) + _weight(found.count(stem), len(found))
        scores = {
            (exact, start): max(
                (
                    weights[stem]
                    for word, stem in spelled
                    if stem == exact
                    or (start and (word.startswith(start) or stem.startswith(start)))
                ),
                default=0,
            )
            for terms, _ in clauses
            for exact, start in terms
        }
        matched = [
            terms
            for terms, phrase in clauses
            if all(map(scores.get, terms)) and any(phrase in f" {field} " for field in fields)
        ]
        if matched and (is_any or len(matched) == len(clauses)):
            score = sum(scores[term] * rarities[term] for term in set().union(*matched))
            ranked.append((-score, doc_id))
    return [str(doc_id) for _, doc_id in sorted(ranked)]


@pytest.mark.parametrize("seed", seeds(1, 4))
def test_search_equals_ranking_without_an_index(seed: int) -> None:
    """This holds within the writing query, on every page, and at earlier times."""
    rng, store = random.Random(seed), store_with()
    documents: dict[int, list[str]] = {}

    def text(count_max: int) -> str:
        return " ".join(rng.choices(VOCABULARY, range(1, 11), k=rng.randint(1, count_max)))

    for _ in range(15):
        then, before, script = store.now_us, dict(documents), []
        for doc_id in rng.choices(range(40), k=10):
            script.append(f"T({doc_id})?.delete()")
            documents.pop(doc_id, None)
            if rng.random() < 0.8:
                title, body = documents[doc_id] = [text(3), text(12)]
                script.append(f"T.create({{ id: {doc_id}, title: '{title}', body: '{body}' }})")
        wanted, prefix = text(3), rng.random() < 0.5
        wanted = wanted[: len(wanted) - rng.randrange(3) * prefix].strip() or "r"
        wanted, is_any = rng.choice([wanted, f'"{text(2)}" {wanted}']), rng.random() < 0.5
        options = json.dumps({"prefix": prefix, "anyWord": is_any})
        search = f"T.search('{wanted}', {options}).map(.id)"
        expected = expected_ids(documents, wanted, prefix=prefix, is_any=is_any)

        assert expected == store.data("\n".join([*script, f"{search}.toArray()"]))
        page = store.data(f"{search}.pageSize(3)")
        paged = page["data"]
        while page.get("after"):
            page = store.data("Set.paginate(after)", after=page["after"])
            paged += page["data"]
        assert expected == paged
        assert expected[::-1] == store.data(f"{search}.reverse().toArray()")
        past = f"at (Time.epoch({then}, 'microseconds')) {{ {search}.toArray() }}"
        assert expected_ids(before, wanted, prefix=prefix, is_any=is_any) == store.data(past)


def test_update_and_expiry_remove_a_document_from_the_results() -> None:
    store = store_with()
    store.data("T.create({ id: 1, title: 'red fox' }); T.create({ id: 2, title: 'red fox' }).id")
    store.data(
        "T(1)!.update({ title: 'red hen' }); T(2)!.update({ ttl: Time.now().add(2, 'seconds') })"
    )
    counts = "['fox', 'red fox', 'red hen'].map(text => T.search(text).count())"

    assert [1, 1, 1] == store.data(counts)
    assert [0, 0, 1] == store.data(counts)


def test_garbage_collection_removes_the_entries_of_expired_and_deleted_documents() -> None:
    store = store_with()
    store.data(
        """T.create({ id: 1, title: "red foxes" })
        T.create({ title: "red hens", ttl: Time.now().add(1, "hour") }).id"""
    )
    store.data("T(1)!.delete(); null")
    world, planner = store.world, RemovalPlanner(store.world.schemas.at)
    assert any(b"hens" in key for key in world.kv.pairs)

    for _ in range(20):
        with world.kv.read() as reader:
            command = planner.next(reader, store.now_us + 2 * DAY_US)
        if command is not None:
            world.append(command)
            world.apply()

    assert not any(key.startswith(keys.INDEXES) for key in world.kv.pairs)


@pytest.mark.slow
def test_first_page_reads_few_postings_of_a_common_word(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(text_search, "COUNTED_IN_TOTAL_MAX", 50)  # in proportion to the documents
    store = store_with()
    store.data(
        """Set.sequence(0, 2000).forEach(n => T.create({
          title: if (n % 100 == 0) "common rare" else "common usual" }))"""
    )

    def bytes_read(search: str) -> Any:
        return store.query(f"T.search({search}).map(.id)")["stats"]["storage_bytes_read"]

    whole_list = store.query("T.search('common').count()")["stats"]["storage_bytes_read"]
    searches = ("'common'", "'common rare'", "'common usual'", "'\"common usual\"'")
    for search in (*searches, "'co', { prefix: true }", "'common rare', { anyWord: true }"):
        assert bytes_read(search) < whole_list / 10, search


@pytest.mark.parametrize("documents", [1, 12])
def test_prefix_of_many_words_needs_few_scans(
    monkeypatch: pytest.MonkeyPatch, documents: int
) -> None:
    """Each scan stays open until the search ends, and copies the query's own writes."""
    store = store_with("none")
    body = " ".join(f"a{number}" for number in range(500))
    store.data(f"Set.sequence(0, {documents}).forEach(_ => T.create({{ body: '{body}' }}))")
    live_pairs, scans = buffer.Buffer.live_pairs, list[None]()

    def count_scan(*arguments: Any, **options: Any) -> Any:
        scans.append(None)
        return live_pairs(*arguments, **options)

    monkeypatch.setattr(buffer.Buffer, "live_pairs", count_scan)

    assert documents == store.data("T.search('a', { prefix: true }).count()")
    assert 0 < len(scans) < 30


@pytest.mark.parametrize(
    "search", ["'red'", "'red fox'", "'r', { prefix: true }", "'red fox', { anyWord: true }"]
)
def test_search_does_not_meet_the_documents_that_its_loop_writes(search: str) -> None:
    store = store_with()
    store.data("Set.sequence(0, 30).forEach(n => T.create({ title: 'red fox', n: 0 }))")
    store.data(
        f"""T.search({search}).forEach(t => {{
          T.create({{ title: t.title }})
          t.update({{ title: "the red fox of the forest", n: t.n + 1 }})
        }})"""
    )

    assert [60, 30] == store.data("[T.all().count(), T.where(.n == 1).count()]")


@pytest.mark.parametrize("seed", seeds(1, 3))
def test_long_write_that_searches_conflicts_with_each_write_that_changes_its_results(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """The other write commits after the worker's evaluation, so it must be seen.

    A changed count is no conflict, so the rarities are fixed.
    """
    monkeypatch.setattr(text_search, "_rarities", lambda *_: [3, 1])
    rng, host = random.Random(seed), Cluster(1).elect()
    host.data(COLLECTION % "english")

    def write(doc_id: int) -> None:
        text = " ".join(rng.choices(VOCABULARY, k=rng.randrange(6)))
        host.data(f"T({doc_id})?.delete(); T.create({{ id: {doc_id}, title: '{text}' }}).id")

    for doc_id in range(12):
        write(doc_id)
    for _ in range(25):
        text, prefix = " ".join(rng.sample(VOCABULARY, 2)[: rng.randint(1, 2)]), rng.random() < 0.5
        text = rng.choice([text, f'"{text}"'])
        options = json.dumps({"prefix": prefix, "anyWord": rng.random() < 0.3})
        search = f"T.search('{text}', {options}).take(2).map(.id).toArray()"
        outcomes = host.submit(query(f"'a'.matches('(a*)*'); T.create({{}}); {search}"))
        host.cluster.pump()
        finish = host.workers.evaluate()
        write(rng.randrange(14))
        finish()
        host.cluster.pump()
        run_workers(host)

        assert host.data(search) == value(outcomes[0])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(3))
def test_index_that_is_built_during_writes_equals_a_ranking_without_an_index(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """The writes commit between the evaluation of each step and its proposal."""
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)
    monkeypatch.setattr(index_backfill, "STEP_ENTRIES_MAX", 25)
    rng, host = random.Random(seed), Cluster(1).elect()
    host.workers.holds_builds = True
    documents: dict[int, list[str]] = {}

    def write(doc_id: int) -> None:
        title = documents.pop(doc_id, [""])[0]
        script = f"T({doc_id})?.delete()"
        if rng.random() < 0.8:
            title = " ".join([*title.split()[1:], *rng.choices(VOCABULARY, k=2)])
            documents[doc_id] = [title]
            script += f"; T.create({{ id: {doc_id}, title: '{title}' }})"
        host.data(f"{script}; null")

    host.data("Collection.create({ name: 'T' }).name")
    for doc_id in [*range(20)] * 2:
        write(doc_id)
    host.data(f"T.definition.update({{ indexes: {INDEX % 'english'} }}).name")
    while host.data("T.definition.indexes.search.status") == "building":
        host.cluster.tick()
        if host.workers.jobs:
            finish = host.workers.evaluate()
            for doc_id in rng.sample(range(22), 8):
                write(doc_id)
            finish()

    for text in (*VOCABULARY, "run cat", "x happy", "ca"):
        found = host.data(f"T.search('{text}', {{ prefix: true }}).map(.id).toArray()")
        assert expected_ids(documents, text, prefix=True) == found


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    ("call", "code", "is_type_error"),
    [
        ("search()", "invalid_function_invocation", True),
        ("search(1)", "invalid_argument", True),
        ("search(null)", "invalid_argument", True),
        ("search('a', true)", "invalid_argument", True),
        ("search('a', { prefix: 1 })", "invalid_argument", True),
        ("search('a', { anyWord: 'yes' })", "invalid_argument", True),
        ("search('a', { prefx: true })", "invalid_argument", True),
        (f"search('{'a' * 1001}')", "invalid_argument", False),
        (f"search('{'a ' * 101}')", "invalid_argument", False),
        ("search('a').eventSource()", "invalid_receiver", False),
    ],
    ids=lambda value: str(value)[:30],
)
def test_invalid_call_is_reported_with_its_position(
    call: str, code: str, is_type_error: bool
) -> None:
    store = store_with()
    response = store.query(f"T.{call}")

    assert code == response["data"]["code"]
    assert "at *query*:1:" in response["summary"]
    assert is_type_error == (store.error(f"T.{call}", typecheck=True) == "invalid_query")
    for options in ("prefix: true", "anyWord: true", "prefix: false, anyWord: null"):
        assert [] == store.data(f"T.search('a', {{ {options} }}).toArray()", typecheck=True)


@pytest.mark.parametrize(
    ("members", "message"),
    [
        ("text []", "at least one field"),
        ('language "german"', "at least one field"),
        ("text [.a] values [.b]", "its results with `order`.\nat main.fsl:1:49"),
        ('text [.a] language "klingon"', "Expected one of the languages"),
        ("text [mva(.a)]", "Invalid field path"),
        ("text .a", "Expected an array of fields"),
        ("text [.ts]", "not a text field"),
    ],
)
def test_invalid_definition_is_refused(members: str, message: str) -> None:
    with pytest.raises((QueryError, InvalidSchemaFiles)) as caught:
        RealStore().schema("update", f"collection T {{ index search {{ {members} }} }}")

    assert message in f"{caught.value} {getattr(caught.value, 'constraint_failures', '')}"


@pytest.mark.slow
def test_staged_index_is_built_in_the_background_and_follows_writes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(index_backfill, "STEP_ENTRIES_MAX", 900)
    store = RealStore()
    store.schema("update", "collection T {}")
    store.data('Set.sequence(0, 600).forEach(n => T.create({ id: n, title: "old cats #{n}" }))')
    store.schema("update", SCHEMA, staged=True)
    store.data("T(1)!.update({ title: 'new dog' }); T(2)!.delete(); null")
    assert store.build() > 1
    store.data("T(3)!.update({ body: 'dogs' }).id")
    store.schema("commit")

    assert [598, 2] == store.data("[T.search('cat').count(), T.search('dog').count()]")
    store.schema("update", SCHEMA.replace("english", "none"))
    store.build()
    assert [0, 598] == store.data("[T.search('cat').count(), T.search('cats').count()]")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_staged", [False, True])
def test_index_of_a_small_collection_that_exceeds_a_transaction_is_built_in_the_background(
    monkeypatch: pytest.MonkeyPatch, is_staged: bool
) -> None:
    store = RealStore()
    store.schema("update", "collection T {}")
    store.data(
        "Set.sequence(0, 100).forEach(_ => T.create({ body: Array.sequence(0, 40).join() }))"
    )
    monkeypatch.setattr(buffer, "TRANSACTION_BYTES_MAX", 100_000)
    monkeypatch.setattr(index_backfill, "STEP_BYTES_MAX", 50_000)
    store.schema("update", SCHEMA, staged=is_staged)
    assert store.build() > 0
    if is_staged:
        store.schema("commit")

    assert 100 == store.data("T.search('0 39').count()")


@pytest.mark.slow
def test_analysis_of_a_long_text_needs_little_more_memory_than_the_text() -> None:
    text = "the printers were jamming\n" * 20_000
    tracemalloc.start()
    found, _ = analyze([text], "english", UNMETERED)
    _, peak_bytes = tracemalloc.get_traced_memory()
    tracemalloc.stop()

    assert 6 == len(found)  # Four stems and two other spellings: no word has been cut.
    assert peak_bytes < 4 * len(text)


def test_text_beyond_the_limit_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(text_entries, "FOLDED_TEXT_BYTES_MAX", 100)

    assert "invalid_request" == store_with().error("T.create({ body: body })", body="a " * 60)


def test_entries_change_only_with_the_rules_version() -> None:
    """If a change to the code alters this digest, raise `RULES_VERSION`."""
    codes = (*range(0x500), *range(0xE01, 0xE3B), *range(0x3041, 0x3097), 0x4E00, 0xAC00, 0xFDFA)
    text = " ".join(f"a{chr(code)}{chr(code)}B" for code in codes)
    postings, folded_text = analyze([[text, "C# C++"]], "none", UNMETERED)
    digest = hashlib.sha256(b"".join([*postings, folded_text])).hexdigest()

    assert (3, "6d50888d1959d989") == (words.RULES_VERSION, digest[:16])


def test_stemmer_reports_the_version_of_its_package() -> None:
    """An index would otherwise not notice an upgrade."""
    assert metadata.version("pystemmer") == Stemmer.version()


@pytest.mark.parametrize(
    ("library", "name", "version"),
    [(Stemmer, "version", lambda: "99"), (unicode, "VERSION", "99")],
)
def test_upgrade_of_a_library_makes_searches_fail_until_the_index_is_rebuilt(
    monkeypatch: pytest.MonkeyPatch, library: Any, name: str, version: Any
) -> None:
    store = store_with()
    store.data("T.create({ title: 'cats' }).id")
    monkeypatch.setattr(library, name, version)
    store.data("Function.create({ name: 'reloadSchema', body: '() => 1' }).name")

    assert "invalid_index_invocation" == store.error("T.search('cat').count()")
    store.data("T.definition.update({}).name")
    assert 1 == store.data("T.search('cat').count()")


def test_long_text_is_analyzed_in_a_worker() -> None:
    host = Cluster(1).elect()
    host.data(COLLECTION % "english")
    one_word = "".join(map(chr, range(0xAC00, 0xAC00 + 3000)))  # Hangul, without a repetition.
    for text in ("a " * 20_000, " ".join(map(str, range(2000))), one_word):
        host.submit(query(f"T.create({{ body: '{text}' }}).id"))
        host.cluster.pump()
        assert 1 == len(host.workers.jobs)
        run_workers(host)

    assert [1, 1] == host.data("[T.search('a').count(), T.search('7 1999').count()]")


def test_where_and_order_do_not_use_a_text_index() -> None:
    store = store_with()
    store.data("['b', '?', 'a'].forEach(title => T.create({ title: title }))")

    assert 1 == store.data("T.where(.title == '?').count()")
    assert ["?", "a", "b"] == store.data("T.all().order(.title).map(.title).toArray()")
    assert ["a"] == store.data("T.search('a').where(.title >= 'a').map(.title).toArray()")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_rolled_back", [False, True])
@pytest.mark.parametrize(
    "write", ["T(1)!.update({ title: 'dog' })", "T(1)!.delete()", "T.create({ title: 'cat' })"]
)
def test_index_with_another_analyzer_allows_writes_and_refuses_searches(
    monkeypatch: pytest.MonkeyPatch, write: str, is_rolled_back: bool
) -> None:
    host = Cluster(1).elect()
    host.data(COLLECTION % "english")
    host.data("T.create({ id: 1, title: 'cat' }).id")

    def restart_with(version: int) -> None:
        monkeypatch.setattr(words, "RULES_VERSION", version)
        host.data(f"Function.create({{ name: 'reloadSchema{version}', body: '() => 1' }}).name")

    def check_refused() -> None:
        response = host.execute("T.search('cat').count()")
        assert isinstance(response, QueryResponse)
        assert b"built with another collation or text analysis" in response.data

    original = words.RULES_VERSION
    restart_with(original + 1)
    check_refused()
    host.data(f"{write}; T.create({{}}).id")
    if is_rolled_back:
        restart_with(original)
    check_refused()
    assert "failed" == host.data("T.definition.indexes.search.status")

    host.cluster.tick(250)
    assert host.data("T.where(.title == 'cat').count()") == host.data("T.search('cat').count()")


def test_examples_of_the_guide_return_what_it_shows() -> None:
    page = (Path(__file__).parents[4] / "docs/how-to/search.md").read_text()
    store = RealStore()
    examples = re.findall(r"```js\n(.*?)// (.*?)\n```", page, re.DOTALL)

    assert page.count("```js") == len(examples)
    for text, result in examples:
        assert json.loads(result) == store.data(text)
    pulled = store.schema("file", name="main.fsl").body["content"]
    assert re.findall(r"```text\n(.*?)\n```", page, re.DOTALL)[0] in pulled
