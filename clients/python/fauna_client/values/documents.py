"""Documents and the references to them.

Note: these are not dataclasses, because FastAPI would then send their internal layout. It sends
`dict(document)` and `vars(reference)`, so a reference stores only the attributes that apply to it.
"""

import typing
from collections.abc import ItemsView, Iterator, KeysView, Mapping, ValuesView
from dataclasses import FrozenInstanceError
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, Never, TypeVar, overload

from fauna_client.values.scalars import Moment
from fauna_client.values.serialization import Serializable

F_co = TypeVar("F_co", bound=Mapping[str, Any], covariant=True, default=dict[str, Any])
Coll_co = TypeVar("Coll_co", bound=str, covariant=True, default=str)
Id_co = TypeVar("Id_co", bound=str | None, covariant=True, default=str | None)


class _Identified(Serializable, Generic[Coll_co, Id_co]):
    """A frozen value with a collection and an `id`, or a `name` in a collection such as `Role`."""

    coll: Coll_co
    id: Id_co = None  # type: ignore[assignment]

    def __init__(self, coll: str, doc_id: str | None, name: str | None) -> None:
        key = "name" if doc_id is None else "id"
        identifier = name if doc_id is None else doc_id
        if identifier is None or (doc_id is not None and name is not None):
            raise ValueError(f"a {type(self).__name__} of {coll} needs either an id or a name")
        if not isinstance(coll, str) or not isinstance(identifier, str):
            raise TypeError(f"coll and {key} must be strings, not {coll!r} and {identifier!r}")
        vars(self).update({key: identifier, "coll": coll})

    @property
    def _identity(self) -> tuple[str, str | None, str | None]:
        return self.coll, self.id, vars(self).get("name")

    if not TYPE_CHECKING:  # A type checker would otherwise permit an assignment to any name.

        def __setattr__(self, name: str, value: object) -> None:
            raise FrozenInstanceError(f"cannot assign to {name!r} of a {type(self).__name__}")

    def __delattr__(self, name: str) -> None:
        raise FrozenInstanceError(f"cannot delete {name!r} of a {type(self).__name__}")

    def __repr__(self) -> str:
        arguments = ", ".join(f"{name}={value!r}" for name, value in vars(self).items())
        return f"{type(self).__name__}({arguments})"


class Reference(_Identified[Coll_co, Id_co]):
    """A reference to a document by `id`, or by `name` in a system collection such as `Role`.

    If the query found that the document is missing, the reference is false, as is `exists`, and
    `cause` gives the reason. Any other reference equals its `Document`, as in FQL. The type
    arguments are the types of `coll` and `id`.
    """

    exists: bool = True
    cause: str = ""

    def __init__(
        self,
        *,
        coll: Coll_co,
        id: Id_co = None,  # type: ignore[assignment]  # noqa: A002 - the name in FQL
        name: str | None = None,
        exists: bool = True,
        cause: str = "",
    ) -> None:
        super().__init__(coll, id, name)
        if not exists:
            vars(self).update(exists=False, cause=cause)

    @property
    def name(self: Reference[str, None]) -> str:
        """The name of a definition, such as a role. Raises `AttributeError` if there is an `id`."""
        if "name" not in vars(self):
            raise AttributeError(
                f"{self!r} has no fields, such as 'name'; read them in the query with a projection"
            )
        return str(vars(self)["name"])

    def __bool__(self) -> bool:
        return self.exists

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Document):
            other = other.reference
        return vars(self) == vars(other) if isinstance(other, Reference) else NotImplemented

    def __hash__(self) -> int:
        return hash(self._identity)

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: Any) -> Any:
        """Accept a reference, its JSON form or its document, and check the type of `coll`."""
        from pydantic_core import core_schema  # noqa: PLC0415

        def attributes(value: Any) -> Any:
            reference = value.reference if isinstance(value, Document) else value
            return vars(reference) if isinstance(reference, Reference) else value

        coll = (typing.get_args(source) or [str])[0]
        types = {"id": str, "name": str, "coll": coll, "exists": bool, "cause": str}
        fields = {
            name: core_schema.typed_dict_field(
                handler.generate_schema(kind), required=name == "coll"
            )
            for name, kind in types.items()
        }
        return core_schema.no_info_after_validator_function(
            lambda arguments: cls(**arguments),
            core_schema.no_info_before_validator_function(
                attributes, core_schema.typed_dict_schema(fields, extra_behavior="ignore")
            ),
            serialization=core_schema.simple_ser_schema("any"),
        )

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: Any, handler: Any) -> dict[str, Any]:
        return dict(handler(schema))


@Mapping.register
class Document(_Identified[Coll_co, Id_co], Generic[F_co, Coll_co, Id_co]):
    """A document, as a read-only mapping of `id`, `coll`, `ts`, any `ttl`, and its `fields`.

    `dict(document)` converts it to a dictionary. As a query argument, it is sent as a reference.

    The type arguments are the types of `fields`, `coll` and `id`. If the first is a `TypedDict`, a
    type checker accepts only `document.fields["name"]`, because it can check that name.

    Note: the class is a `Mapping` only at run time. A type checker would otherwise accept it as an
    argument for which a query needs an object.
    """

    ts: datetime | Moment
    fields: F_co
    ttl: datetime | Moment | None = None

    def __init__(
        self,
        *,
        coll: Coll_co,
        ts: datetime | Moment,
        fields: F_co,
        id: Id_co = None,  # type: ignore[assignment]  # noqa: A002 - the name in FQL
        name: str | None = None,
        ttl: datetime | Moment | None = None,
    ) -> None:
        super().__init__(coll, id, name)
        vars(self).update(ts=ts, fields=fields)
        if ttl is not None:
            vars(self).update(ttl=ttl)

    @property
    def name(self: Document[dict[str, Any]]) -> Any:
        """The value of `document["name"]`. Raises `AttributeError` if there is none."""
        if "name" not in self:
            raise AttributeError(f"the document {self.id} of {self.coll} has no field 'name'")
        return self["name"]

    @property
    def reference(self) -> Reference[Coll_co, Id_co]:
        return Reference(coll=self.coll, id=self.id, name=vars(self).get("name"))

    @overload
    def __getitem__(self: Document[dict[str, Any]], name: str) -> Any: ...

    @overload  # A document with generated types is read through `fields`, but `dict` accepts it.
    def __getitem__(self, name: Never) -> Any: ...

    def __getitem__(self, name: str) -> Any:
        return self.fields[name] if name in self.fields else self._metadata()[name]

    def get(self: Document[dict[str, Any]], name: str, default: Any = None) -> Any:
        return self.fields[name] if name in self.fields else self._metadata().get(name, default)

    def __contains__(self, name: object) -> bool:
        return name in self.fields or name in self._metadata()

    def __iter__(self) -> Iterator[str]:
        return iter(self.keys())

    def __len__(self) -> int:
        return len(self.keys())

    def keys(self) -> KeysView[Any]:
        return self._to_json().keys()

    def values(self) -> ValuesView[Any]:
        return self._to_json().values()

    def items(self) -> ItemsView[str, Any]:
        return self._to_json().items()

    def __eq__(self, other: object) -> bool:
        return self.items() == other.items() if isinstance(other, Mapping) else NotImplemented

    def __hash__(self) -> int:
        return hash(self._identity)

    def _to_json(self) -> dict[str, Any]:
        return {**self._metadata(), **self.fields}

    def _metadata(self) -> dict[str, Any]:
        return {name: value for name, value in vars(self).items() if name != "fields"}
