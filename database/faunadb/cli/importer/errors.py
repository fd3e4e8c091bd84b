"""The error that ends an import."""

import click


class ImportFailed(click.ClickException):
    """The import cannot continue. The message includes what to do. The exit status is 1."""
