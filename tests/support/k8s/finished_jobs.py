"""A Job controller that runs each Job of a fake namespace to its end in one step."""

from collections.abc import Callable

from fauna_operator.model import names
from fauna_operator.model.objects import CONTAINER, Manifest
from support.k8s.fake_jobs import BackupEnvironment

Command = Callable[[list[str]], tuple[int, str]]  # returns the exit code and the last line


def unfinished_jobs(namespace: BackupEnvironment) -> list[Manifest]:
    jobs = (each for (kind, _), each in namespace.objects.items() if kind == "Job")
    return [job for job in jobs if "status" not in job]


def arguments(job: Manifest) -> list[str]:
    return list(job["spec"]["template"]["spec"]["containers"][0]["args"])


def flags(job_arguments: list[str]) -> dict[str, str]:
    """Return the options of a command line, with "" for a switch."""
    return dict(each.partition("=")[::2] for each in job_arguments if each.startswith("--"))


def run_jobs(namespace: BackupEnvironment, command: Command) -> None:
    """Run the command of each unfinished Job once, and record its outcome as Kubernetes does."""
    for job in unfinished_jobs(namespace):
        code, message = command(arguments(job))
        name, ended = job["metadata"]["name"], {"exitCode": code, "message": message}
        metadata = {
            "name": f"{name}-pod",
            "labels": {names.JOB_NAME: name},
            "ownerReferences": [{"uid": job["metadata"]["uid"]}],
        }
        status = {"containerStatuses": [{"name": CONTAINER, "state": {"terminated": ended}}]}
        namespace.put({"kind": "Pod", "metadata": metadata, "status": status})
        job["status"] = {
            "conditions": [{"type": "Failed" if code else "Complete", "status": "True"}]
        }
