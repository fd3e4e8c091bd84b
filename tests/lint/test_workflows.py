"""The hosted workflows publish a release only after every test stage, and sign all of it."""

import re
from typing import Any

import run_tests
from devcluster.images import TARGETS
from devcluster.release import CHARTS
from stage_runner import ROOT
from support.yaml_text import load_yaml

FOLDER = ROOT / ".github/workflows"
MAKEFILE = (ROOT / "Makefile").read_text()
JOBS = load_yaml((FOLDER / "release.yml").read_text())["jobs"]
PUBLISH = JOBS["publish"]
REQUIRED = [JOBS[name] for name in PUBLISH["needs"]]
ON_DEBIAN = [job for job in REQUIRED if job.get("uses") == "./.github/workflows/debian.yml"]


def script(job: dict[str, Any]) -> str:
    return "\n".join(step.get("run", "") for step in job["steps"])


def inputs(job: dict[str, Any], action: str) -> list[dict[str, Any]]:
    """Return the inputs of each step of a job that uses an action."""
    return [step["with"] for step in job["steps"] if step.get("uses", "").startswith(f"{action}@")]


def stages_of(command: str) -> set[str]:
    """Return the stages that a command runs, according to the Makefile."""
    target = re.escape(command.removeprefix("make "))
    found = re.search(rf"^{target}:.*\n\t.*run_tests\.py ([\w -]*)", MAKEFILE, re.MULTILINE)
    return set(run_tests.named_stages(found[1].split())) if found else set()


def test_every_stage_runs_before_a_release_is_published() -> None:
    stages = {stage for job in ON_DEBIAN for stage in stages_of(job["with"]["command"])}

    assert run_tests.named_stages(["test-full"]).keys() == stages


def test_failed_or_skipped_test_prevents_a_release() -> None:
    [debian] = load_yaml((FOLDER / "debian.yml").read_text())["jobs"].values()
    [step] = [each for each in debian["steps"] if each.get("run") == "${{ inputs.command }}"]

    assert {"CI": "true", "FAUNA_TEST_PROVIDER": "local"} == debian["env"]
    for each in (*REQUIRED, debian, step):
        assert not each.keys() & {"if", "continue-on-error"}
    # With a status function such as always(), the job would also run after a failure.
    assert "github.event_name == 'push'" == PUBLISH["if"]


def test_published_files_are_those_that_were_built_and_installed() -> None:
    [uploaded] = inputs(JOBS["build"], "actions/upload-artifact")
    [downloaded] = inputs(PUBLISH, "actions/download-artifact")
    install = JOBS["install"]["with"]

    assert "make release" in script(JOBS["build"])
    assert "dist/release" == uploaded["path"]
    assert JOBS["install"] in ON_DEBIAN
    assert install["with-release-files"]
    assert install["command"].startswith(f"FAUNA_RELEASE_FILES={uploaded['path']} make ")
    stage = install["command"].partition("NAMES=")[2]
    assert ("tests/e2e/test_release.py",) == run_tests.SELECTIONS[stage].paths
    assert uploaded["name"] == downloaded["name"]
    assert f'gh release create "$GITHUB_REF_NAME" {downloaded["path"]}/* ' in script(PUBLISH)
    assert [] == inputs(PUBLISH, "actions/checkout")


def test_everything_that_is_published_is_signed() -> None:
    signed = re.findall(r'^cosign sign .*"\$REGISTRY/(\S+)@', script(PUBLISH), re.MULTILINE)
    attested = inputs(PUBLISH, "actions/attest-build-provenance")

    assert [*TARGETS, *(f"charts/{name}" for name in CHARTS)] == signed
    assert re.search(r"^cosign sign-blob .* release/SHA256SUMS$", script(PUBLISH), re.MULTILINE)
    assert ["SHA256SUMS", *TARGETS] == [
        (each.get("subject-checksums") or each["subject-name"]).rpartition("/")[2]
        for each in attested
    ]


def test_workflows_and_the_manual_use_only_existing_make_targets() -> None:
    targets = set(re.findall(r"^([a-z0-9-]+):", MAKEFILE, re.MULTILINE))
    paths = [*FOLDER.iterdir(), *ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")]
    mention = re.compile(r"(?:`|run: |command: )make ([a-z0-9-]+)")

    used = {(path.name, each) for path in paths for each in mention.findall(path.read_text())}

    assert [] == [(name, target) for name, target in used if target not in targets]
