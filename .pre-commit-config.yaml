# The checks of `make check`, run before each commit. The hooks use the tools in .venv, so their
# versions are the ones pinned in constraints.txt. Run `make dev`, then `pre-commit install`.
repos:
  - repo: local
    hooks:
      - id: ruff-format
        name: ruff format
        entry: .venv/bin/ruff format --force-exclude
        language: system
        types_or: [python, pyi]
        require_serial: true
      - id: ruff-check
        name: ruff check
        entry: .venv/bin/ruff check --force-exclude
        language: system
        types_or: [python, pyi]
        require_serial: true
      # The next two hooks check the whole project, because a change can break a module's importers.
      - id: mypy
        name: mypy
        entry: .venv/bin/mypy
        language: system
        files: \.pyi?$|^pyproject\.toml$|^constraints\.txt$
        pass_filenames: false
      - id: lint-imports
        name: import contracts
        entry: .venv/bin/lint-imports --no-cache
        language: system
        files: \.py$|^\.importlinter$
        pass_filenames: false
