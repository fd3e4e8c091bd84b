"""A kubectl for the two sites of `site_world`, each of which is a kubeconfig context.

The world takes one tick whenever the command sleeps, so that ticks count the steps that the
operators take in sequence.
"""

import copy
import json
from collections.abc import Callable
from dataclasses import dataclass, field

from fauna_operator.model import names
from fauna_operator.model.objects import Manifest
from fauna_operator.model.role_changes import KIND
from fauna_plugin.kubectl import ROLE_CHANGE, Kubectl, NotFound
from support.k8s.site_world import World

TICKS_MAX = 200  # of all commands in one world


@dataclass
class Terminal:
    """The state that the kubectls of a user share.

    `on_step` is called before each call, after each write and before each sleep.
    """

    world: World
    on_step: Callable[[], None] = lambda: None
    denied: set[tuple[str, str]] = field(default_factory=set)  # the site and the verb
    writable: list[tuple[str, ...]] = field(default_factory=list)  # the sites, after each tick

    def sleep(self, _seconds: float) -> None:
        self.on_step()
        self.world.run(1)
        sites = self.world.sites
        self.writable.append(tuple(name for name in sites if sites[name].is_writable))
        assert len(self.writable) < TICKS_MAX, "the command does not end"


class SiteKubectl(Kubectl):
    """The kubectl of one site."""

    def __init__(self, terminal: Terminal, context: str) -> None:
        super().__init__("kubectl", context, context)
        self._terminal, self._site = terminal, terminal.world.sites[context]

    def with_options(self, **overrides: str) -> SiteKubectl:
        return SiteKubectl(self._terminal, overrides.get("context", self.context))

    def is_allowed(self, verb: str, kind: str) -> bool:
        return (self.context, verb) not in self._terminal.denied

    def get(self, kind: str, name: str) -> Manifest:
        self._terminal.on_step()
        key = KIND if kind == ROLE_CHANGE else names.KIND, name
        if key not in self._site.objects:
            raise NotFound(name)
        found = copy.deepcopy(self._site.objects[key])
        found["metadata"]["namespace"] = self.context
        return found

    def find(self, kind: str, selector: str = "", *, everywhere: bool = False) -> list[Manifest]:
        self._terminal.on_step()
        return [copy.deepcopy(self._site.objects[KIND, n]) for n in self._site.names_of(KIND)]

    def create(self, manifest: Manifest) -> Manifest:
        self._terminal.on_step()
        name = manifest["metadata"]["name"]
        self._site.request_change(name, **manifest["spec"])
        self._site.objects[KIND, name]["metadata"] |= manifest["metadata"]
        self._terminal.on_step()
        return manifest

    def set_spec(self, kind: str, name: str, fields: Manifest) -> None:
        self._terminal.on_step()
        self._terminal.world.give_consent(self._site, KIND, name, **fields)
        self._terminal.on_step()

    def text(self, *arguments: str, stdin: str | None = None) -> str:
        """Delete a request, which is the only other call."""
        name = arguments[2].rpartition("/")[2]
        version = json.loads(stdin or "")["preconditions"]["resourceVersion"]
        assert version == self._site.objects[KIND, name]["metadata"]["resourceVersion"]
        self._terminal.world.delete_object(self._site, KIND, name)
        return ""
