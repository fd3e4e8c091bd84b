"""The parsing of YAML with libyaml, which is about ten times as fast as `yaml.safe_load`."""

from typing import Any

import yaml


def load_yaml(text: str) -> Any:
    """Return the only document in `text`."""
    return yaml.load(text, yaml.CSafeLoader)


def load_yaml_documents(text: str) -> list[Any]:
    """Return the documents in `text` that are not empty."""
    return [each for each in yaml.load_all(text, yaml.CSafeLoader) if each]
