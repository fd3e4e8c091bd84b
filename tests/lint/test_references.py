"""Checks that the generated reference pages match their sources."""

import pytest

from generate_references import GENERATORS, REFERENCE, render


@pytest.mark.parametrize("name", GENERATORS)
def test_generated_page_is_up_to_date(name: str) -> None:
    assert render(name) == (REFERENCE / name).read_text(), "run `make references`"
