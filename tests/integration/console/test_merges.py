"""The console's merge of schema files and its refresh of an editor, on generated edits."""

import copy
import json
import random
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Page

from support.effort import seeds
from support.process.cluster import ROOT
from support.process.markers import needs_browser

pytestmark = [pytest.mark.process, needs_browser]

MODULES = """
import { EditorState } from "@codemirror/state";
import { refresh } from "./src/editor/refresh";
import { mergeFile } from "./src/pages/schema/blocks";
Object.assign(window, { EditorState, refresh, mergeFile });
"""
ACTIONS = ["read", "write", "create", "delete", 'call // "}', "history_read"]
ANNOTATION = "@role(admin)"
# The head of each block, with its content. A plain line has None.
type Tree = list[tuple[str, Tree | None]]
type Fact = tuple[str, ...]


@pytest.fixture(scope="module")
def page(browser: Browser) -> Iterator[Page]:
    bundle = subprocess.check_output(
        ["node_modules/.bin/esbuild", "--bundle"], input=MODULES, cwd=ROOT / "console", text=True
    )
    with browser.new_page() as blank:
        blank.add_script_tag(content=bundle)
        yield blank


def text_of(tree: Tree, indent: str = "") -> str:
    return "".join(
        f"{indent}{head}\n"
        if inner is None
        else f"{indent}{head} {{\n{text_of(inner, indent + '  ')}{indent}}}\n"
        for head, inner in tree
    )


def facts_in(text: str) -> list[Fact]:
    """Return each line with the heads of the blocks around it, going by indentation alone."""
    facts, heads = [], list[str]()
    for line in text.replace(f"{ANNOTATION}\n", f"{ANNOTATION} ").splitlines():
        if line.strip() not in ("", "}"):
            heads[(len(line) - len(line.lstrip())) // 2 :] = [line.strip()]
            facts.append(tuple(heads))
    return facts


def edited(tree: Tree, rng: random.Random, author: str) -> Tree:
    """Change a few blocks. A new block is a copy of its neighbor, so that lines are ambiguous."""
    tree = copy.deepcopy(tree)
    for number in range(rng.randint(1, 2)):
        level = tree
        while level and (inner := rng.choice(level)[1]) and rng.random() < 0.65:
            level = inner
        place = rng.randrange(len(level))
        head, inner = level[place]
        name = f"{head.split()[-2]} {author}{number}" if inner is not None else ""
        unused = [each for each in ACTIONS if (each, None) not in level]
        match rng.choice(["add", "add", "remove", "replace", "move", "annotate"]):
            case "remove" if len(level) > 1:
                del level[place]
            case "move":
                level.insert(rng.randrange(len(level)), level.pop(place))
            case "replace":
                level[place] = (name or rng.choice(unused), inner)
            case "annotate" if level is tree and ANNOTATION not in head:
                level[place] = (f"{ANNOTATION}\n{head}", inner)
            case _:
                new = (name or rng.choice(unused), copy.deepcopy(inner))
                level.insert(place + rng.randint(0, 1), new)
    return tree


def similar_roles() -> Tree:
    return [
        (f"role r{role}", [(f"privileges C{n}", [("read", None), ("write", None)]) for n in (1, 2)])
        for role in range(4)
    ]


def merge_all(page: Page, triples: list[list[str]]) -> list[str | None]:
    return page.evaluate("all => all.map(texts => mergeFile(...texts) ?? null)", triples)


def test_merge_keeps_every_edit_in_its_block_or_reports_a_conflict(page: Page) -> None:
    triples = []
    for seed in seeds(500, 5000):
        rng, base = random.Random(seed), similar_roles()
        trees = base, edited(base, rng, "own"), edited(base, rng, "other")
        triples.append([text_of(tree) for tree in trees])

    results = merge_all(page, triples)

    for texts, merged in zip(triples, results, strict=True):
        if merged is None:
            continue
        base, own, other, found = (set(facts_in(text)) for text in (*texts, merged))
        expected = (own & other) | ((own | other) - base)
        # A block that one has moved and the other has removed may stay.
        moved = [set(facts_in(text)) for text in texts[1:] if has_moved_lines(texts[0], text)]
        assert expected <= found <= expected.union(*moved), "\n".join([*texts, merged])
    assert results.count(None) < len(results) / 2


def has_moved_lines(base: str, text: str) -> bool:
    before, after = facts_in(base), facts_in(text)
    return [each for each in before if each in after] != [each for each in after if each in before]


def test_edits_inside_different_definitions_never_conflict(page: Page) -> None:
    triples, expected = [], []
    for seed in seeds(100, 1000):
        rng, base = random.Random(seed), similar_roles()
        own, other, both = (list(base) for _ in range(3))
        for tree, place in zip((own, other), rng.sample(range(len(base)), 2), strict=True):
            head, inner = base[place]
            assert inner is not None
            changed = [(name, edited(lines or [], rng, "")) for name, lines in inner]
            tree[place] = both[place] = (head, [*changed])
        texts = [text_of(tree).replace(f"{ANNOTATION}\n", "") for tree in (base, own, other, both)]
        triples.append(texts[:3])
        expected.append(texts[3])

    assert expected == merge_all(page, triples)


def test_refresh_keeps_the_selection_on_its_field(page: Page) -> None:
    def text(fields: dict[str, Any]) -> str:
        return "{\n" + ",\n".join(f"  {k}: {json.dumps(v)}" for k, v in fields.items()) + "\n}"

    cases, expected = [], []
    for seed in seeds(200, 2000):
        rng = random.Random(seed)
        old = {name: rng.choice([1, "a", {"city": "Lyon"}]) for name in "bdfh"}
        name = rng.choice([*old])
        new = {
            each: old[name] if each == name else rng.choice([1, 2, "a", old.get(each, 1)])
            for each in "abcdefghi"
            if each == name or rng.random() < 0.6
        }
        starts = [text(fields).index(f"  {name}: ") + 5 for fields in (old, new)]
        ranges = [[start, start + len(json.dumps(old[name]))] for start in starts]
        cases.append([text(old), text(new), *ranges[0]])
        expected.append([text(new), *ranges[1]])

    assert expected == page.evaluate(
        """all => all.map(([doc, text, anchor, head]) => {
          const old = EditorState.create({ doc, selection: { anchor, head } });
          const { state } = old.update(refresh(old, text));
          return [`${state.doc}`, state.selection.main.from, state.selection.main.to];
        })""",
        cases,
    )
