"""Temporary Git repositories."""

from pathlib import Path

from devcluster.commands import run

SETTINGS = ("user.name=Test", "user.email=test@example.com", "commit.gpgsign=false")


def commit_everything(folder: Path) -> None:
    """Commit every file in a folder that is not ignored, and create the repository if needed."""
    git = ("git", *(word for setting in SETTINGS for word in ("-c", setting)))
    run(*git, "init", "--quiet", folder=folder)
    run(*git, "add", "--all", folder=folder)
    run(*git, "commit", "--quiet", "--no-verify", "--message=test", folder=folder)
