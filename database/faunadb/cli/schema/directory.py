"""A local directory of schema files. A file's name is its path below the directory."""

import re
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click

Files = dict[str, str]


@contextmanager
def _file_errors(verb: str, path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise click.ClickException(f"cannot {verb} {path}: {error.strerror}") from None
    except UnicodeError:
        raise click.ClickException(f"cannot {verb} {path}: it is not UTF-8 text") from None


def read_files(directory: Path, suffix: str = ".fsl") -> Files:
    """Return the `suffix` files that are not blank. Names that start with a dot are skipped.

    Note: an unreadable folder is an error, because a push would delete its definitions.
    """
    return dict(_walk(directory, "", suffix)) if directory.exists() else {}


def read_schema(directory: Path) -> Files:
    """Return the `.fsl` files as `read_files` does, and refuse a directory without any."""
    if files := read_files(directory):
        return files
    raise click.ClickException(
        f"{directory} has no .fsl file with any content. Create one, or run `schema pull`."
    )


def _walk(folder: Path, prefix: str, suffix: str) -> Iterator[tuple[str, str]]:
    with _file_errors("read", folder):
        paths = sorted(path for path in folder.iterdir() if not path.name.startswith("."))
    for path in paths:
        with _file_errors("read", path):
            name = prefix + path.name
            if path.is_dir():
                yield from _walk(path, f"{name}/", suffix)
            elif name.lower().endswith(suffix) and not name.endswith(suffix):
                raise click.ClickException(f"cannot use {path}: rename it to end in {suffix}.")
            elif name.endswith(suffix) and (text := path.read_bytes().decode("utf-8-sig")).strip():
                if "\r" in text.strip() and "\n" not in text:  # Only a line feed ends a comment.
                    raise click.ClickException(
                        f"cannot read {path}: its lines end with only a carriage return. Save it "
                        "with Unix or Windows line endings."
                    )
                yield name.encode().decode(), text  # The name must be UTF-8 too.


def visible_name(name: str, taken: Files) -> str:
    """Return `name`, or for a hidden file a name that `read_files` does not skip.

    >>> visible_name(".old/.a.fsl", {"_.old/_.a.fsl": ""})
    '__.old/_.a.fsl'
    """
    visible = re.sub(r"(^|/)(?=\.)(?!\.\.?/)", r"\1_", name)
    while visible != name and visible in taken:
        visible = f"_{visible}"
    return visible


def check_targets(directory: Path, files: Files, changed: list[str]) -> None:
    """Refuse a change outside `directory`, and `files` that `read_files` would not return."""
    counts = Counter(name.casefold() for name in files)
    for name in changed:
        if not (directory / name).resolve().is_relative_to(directory.resolve()):
            reason = f"it leads out of {directory}. Rename the file, or replace the symbolic link"
        elif not name.endswith(".fsl") or any(part.startswith(".") for part in name.split("/")):
            reason = "a push would skip it. Rename the file in the database"
        elif counts[name.casefold()] > 1:
            reason = "another name differs from it only in case. Rename the file in the database"
        else:
            continue
        raise click.ClickException(f"nothing was written. Cannot use {name}, because {reason}.")


def read_file(path: Path) -> str:
    """Return the text of a file with Unix line endings, or "" if it does not exist."""
    with _file_errors("read", path):
        return path.read_text("utf-8-sig") if path.exists() else ""


def write_file(path: Path, text: str | None) -> None:
    """Write a file, or delete it if `text` is None."""
    with _file_errors("write", path):
        if text is None:
            path.unlink()
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(text.encode())
