"""The administrator's restrictions on container images and on the endpoints of backup stores.

`pod_error` judges a rendered pod, so it covers every field that can name an image or a store. The
other checks apply the same rules to a spec, so that a controller can refuse before it begins.
Each check returns a message for the user, or "" if everything is allowed.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any
from urllib.parse import parse_qs, urlsplit

import msgspec

from fauna_operator.model import Spec
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.render.customize import KINDS, pod_template
from fauna_operator.render.stores import store_access

STORE_FLAGS = ("--store=", "--fencing-store=")


class Restrictions(msgspec.Struct, frozen=True):
    """The patterns of the allowed images and endpoints. An empty list allows everything."""

    images: tuple[str, ...] = ()
    endpoints: tuple[str, ...] = ()

    def image_error(self, image: str, pod_spec: Mapping[str, Any]) -> str:
        """Check `image`, unless it is "", and every image that a complete or partial pod names."""
        if not self.images:
            return ""
        for each in filter(None, (image, *pod_images(pod_spec))):
            if not any(_matches_image(pattern, each) for pattern in self.images):
                return _refusal(f"image {each}", "allowedImages", self.images)
        return ""

    def store_error(self, storage: BackupStore | None) -> str:
        """Check the endpoint of a store. A PVC has none and is always allowed."""
        if storage is None or not storage.as_dict:
            return ""
        return self._arguments_error(store_access(storage.as_dict, writes=False).arguments)

    def pod_error(self, pod_spec: Mapping[str, Any]) -> str:
        """Check the images of a pod and the stores in the arguments of its containers."""
        arguments = (arg for each in pod_spec["containers"] for arg in each.get("args") or ())
        return self.image_error("", pod_spec) or self._arguments_error(arguments)

    def template_error(self, spec: Spec, kind: str) -> str:
        """Check the images of one of the `KINDS` of pod that a cluster runs."""
        if not self.images:
            return ""
        return self.image_error(spec.image.reference, pod_template(spec, kind).get("spec", {}))

    def spec_error(self, spec: Spec, *, bootstrapped: bool) -> str:
        """Check a FaunaCluster. `spec.bootstrap` has no effect once it is `bootstrapped`."""
        errors = [self.template_error(spec, kind) for kind in KINDS]
        errors.append(self.store_error(spec.backup.storage))
        if spec.standby_source is not None:
            errors.append(self.store_error(spec.standby_source.storage))
        if spec.fencing is not None:
            errors.append(self.store_error(spec.fencing.storage))
        if not bootstrapped and (source := spec.bootstrap.source) and source.backup:
            errors.append(self.store_error(source.backup.storage))
        return next(filter(None, errors), "")

    def _arguments_error(self, arguments: Iterable[object]) -> str:
        if not self.endpoints:
            return ""
        urls = [arg for arg in map(str, arguments) if arg.startswith(STORE_FLAGS)]
        for endpoint in (each for url in urls for each in _endpoints(url.partition("=")[2])):
            if not any(_matches_endpoint(pattern, endpoint) for pattern in self.endpoints):
                return _refusal(f"store endpoint {endpoint}", "allowedEndpoints", self.endpoints)
        return ""


def _refusal(subject: str, setting: str, patterns: tuple[str, ...]) -> str:
    return (
        f"the operator does not allow the {subject}; use one that matches {', '.join(patterns)}, "
        f"or have an administrator add it to the Helm value {setting}"
    )


def pod_images(pod_spec: Mapping[str, Any]) -> Iterator[str]:
    """Yield the images of all containers and image volumes. Templates may hold any JSON."""
    for field in ("containers", "initContainers", "ephemeralContainers", "volumes"):
        items = pod_spec.get(field)
        for item in items if isinstance(items, list) else ():
            image = item.get("image") if isinstance(item, dict) else None
            if image := image.get("reference") if isinstance(image, dict) else image:
                yield str(image)


def _endpoints(url: str) -> list[str]:
    """Return the endpoints of a store's URL, or the bucket or account at the provider's default.

    >>> _endpoints("s3://b/a?endpoint=http%3A%2F%2Fh%3A9000"), _endpoints("s3://b/a?region=eu-1")
    (['http://h:9000'], ['s3://b'])
    >>> _endpoints("az://backups?account=shop"), _endpoints("file:///backups")
    (['az://shop'], [])
    """
    parts = urlsplit(url)
    options = parse_qs(parts.query)
    if parts.scheme == "file":
        return []
    # The region becomes part of a host name, so an unusual one could select another host.
    regions = [each for each in options.get("region", ()) if not re.fullmatch(r"[\w-]+", each)]
    hosts = options.get("account", [""]) if parts.scheme == "az" else [parts.netloc]
    return options.get("endpoint") or [f"{parts.scheme}://{host}" for host in hosts] + regions


def _matches_image(pattern: str, image: str) -> bool:
    """Match an image. `*` spans slashes only after a slash, so it cannot change the registry.

    >>> _matches_image("r.example/*", "r.example/a/b:1"), _matches_image("db:*", "db:5000/other")
    (True, False)
    """
    return bool(
        re.fullmatch(re.escape(pattern).replace(r"/\*", "/.*").replace(r"\*", "[^/]*"), image)
    )


def _matches_endpoint(pattern: str, endpoint: str) -> bool:
    """Match an endpoint. `*` matches only characters of a host name.

    >>> [_matches_endpoint("https://*.example", f"https://{h}.example/") for h in ("a", "evil/")]
    [True, False]
    """
    expression = re.escape(pattern.rstrip("/")).replace(r"\*", r"[\w.-]*")
    return bool(re.fullmatch(expression, endpoint.rstrip("/")))
