"""Embeddings in arrays: as 8-bit codes that estimate their cosines, and as rows of floats.

A row of a matrix of codes begins with two 32-bit floats, its scale and its error. The vector,
divided by its length, is within the distance `error` of `scale * codes`.
"""

import math
from collections.abc import Sequence

import msgspec
import numpy as np

from faunadb.model.arrays.packed import CHUNK_BYTES, Packed
from faunadb.model.arrays.scalars import Array
from faunadb.model.field_types import CheckTime
from faunadb.model.value_codec import NULL

DIMENSIONS_MIN = 32  # A shorter array is more likely to be data that a query examines.
DIMENSIONS_MAX = 8192
HEADER_BYTES = 8
_CODE_MAX = 127
_ELEMENT_BYTES_MAX = 9  # in the encoding of an array
_FLOATS_BYTES_MAX = 512 * 1024  # Temporary floats of this size stay in the processor's cache.
_PLAIN_SQUARES = 1e-100, 1e100  # `Math.similarity` neither scales these nor divides in two steps.
_IS_FLAT = np.isin(np.arange(256), [NULL[0], 0xC4, 0xC5])  # by first byte: null, or `Bytes`
Vector = list[float] | bytes
_decode = msgspec.msgpack.Decoder(list[Vector | None]).decode


def dimensions_of(vector: Vector) -> int:
    return len(vector) // 4 if isinstance(vector, bytes) else len(vector)


def float_rows(vectors: Sequence[Vector], dimensions: int) -> Array | None:
    """Return a row for each vector, or None if one has another length. No element is rounded."""
    if set(map(type, vectors)) == {bytes}:
        if set(map(len, vectors)) != {4 * dimensions}:
            return None
        return np.frombuffer(b"".join(vectors), "<f4").reshape(-1, dimensions)  # type: ignore[arg-type]
    if any(len(one) != (4 if isinstance(one, bytes) else 1) * dimensions for one in vectors):
        return None
    rows = np.empty((len(vectors), dimensions))
    with np.errstate(invalid="ignore"):  # for a signalling NaN
        for row, vector in zip(rows, vectors, strict=True):
            row[:] = np.frombuffer(vector, "<f4") if isinstance(vector, bytes) else vector
    return rows


# ---------------------------------------------------------------- exact cosines


def cosines(rows: Array, query: Array) -> list[float] | None:
    """Return the very results of `Math.similarity`, or None if a length is 0 or extreme."""
    count = len(rows)
    terms = np.empty((2 * count + 1, len(query)))
    with np.errstate(all="ignore"):
        terms[:count] = rows
        terms[count] = query
        np.multiply(terms[:count], terms[count], out=terms[count + 1 :])
        np.square(terms[: count + 1], out=terms[: count + 1])
        magnitudes = np.abs(terms).sum(axis=1)
        low, high = _PLAIN_SQUARES
        if not low < magnitudes[: count + 1].min() <= magnitudes[: count + 1].max() < high:
            return None
        sums = _rounded_sums(terms, magnitudes)
        found = sums[count + 1 :] / np.sqrt(sums[:count] * sums[count])
    return [max(-1.0, min(1.0, one)) + 0.0 for one in found.tolist()]


def _rounded_sums(terms: Array, magnitudes: Array) -> Array:
    """Return the `math.fsum` of each row. `magnitudes` are the sums of the absolute values.

    Adding and subtracting a larger number rounds the terms to a grid on which any sum of them is
    exact (Rump, Ogita and Oishi, 2008). Each remainder is exact too, and at most 2u times that
    number, where u is 2**-53. Adding n remainders therefore errs by at most 2 * (n * u)**2 times
    it. A row whose sum could round either way within twice that bound is added again.
    """
    offsets = 4 * magnitudes[:, None]
    parts = terms + offsets
    parts -= offsets
    exact = parts.sum(axis=1)
    rest = np.subtract(terms, parts, out=parts).sum(axis=1)
    error = offsets[:, 0] * (terms.shape[1] * 2.0**-52) ** 2
    sums: Array = exact + (rest - error)
    for row in (sums != exact + (rest + error)).nonzero()[0]:
        sums[row] = math.fsum(terms[row].tolist())
    return sums


# ---------------------------------------------------------------- estimates


def direction(query: Array) -> Array | None:
    """Return a vector with the length 1 or 0, for `estimates`, or None unless it is finite."""
    if (rows := _scaled(query[None])) is None:
        return None
    with np.errstate(under="ignore"):
        unit: Array = rows[0] / max(1, np.sqrt(rows[0] @ rows[0]))
    return unit


def estimates(matrix: Array, unit: Array) -> tuple[Array, Array]:
    """Return an estimate of each row's cosine with a `direction`, and a bound for its error.

    By the Cauchy-Schwarz inequality, the codes change a cosine by at most their `error`, which is
    below 0.36. With u = 2**-24, a sum of n products errs by at most n * u of their magnitudes. One
    such sum gives the estimate, which is below 1.36, and the square roots of others give the two
    lengths and the `error`. That is less than 3.1 * n * u in all, and the single roundings add less
    than 20 * u. The bound has 4 * (n + 8) * u, which also covers the exact function's roundings.
    """
    products = np.empty(len(matrix), np.float32)
    count = _FLOATS_BYTES_MAX // unit.nbytes
    with np.errstate(under="ignore"):
        for start in range(0, len(matrix), count):
            codes = matrix[start : start + count, HEADER_BYTES:].astype(np.float32)
            np.matmul(codes, unit, out=products[start : start + count])
    scales, errors = matrix[:, :HEADER_BYTES].view(np.float32).T.astype(np.float64, order="C")
    return products * scales, errors + (len(unit) + 8) * 2.0**-22


def _scaled(rows: Array) -> Array | None:
    """Return 32-bit rows whose largest magnitude is `_CODE_MAX` or 0, or None unless finite."""
    with np.errstate(all="ignore"):
        largest = np.abs(rows).max(axis=1, keepdims=True)
        if not np.isfinite(largest).all():
            return None
        scaled: Array = (rows / np.where(largest, largest, 1)).astype(np.float32, copy=False)
        scaled *= _CODE_MAX
    return scaled


def _encode(scaled: Array, matrix: Array) -> None:
    """Fill `matrix` with the codes of the rows `scaled`, which it overwrites."""
    header = matrix[:, :HEADER_BYTES].view(np.float32)
    matrix[:, HEADER_BYTES:] = codes = np.rint(scaled)
    with np.errstate(under="ignore"):
        header[:, 0] = 1 / np.maximum(1, np.sqrt(np.vecdot(scaled, scaled)))
        scaled -= codes
        header[:, 1] = header[:, 0] * np.sqrt(np.vecdot(scaled, scaled))


def matrix_of(values: Packed, check_time: CheckTime, dimensions: int = 0) -> Array | None:
    """Return the codes of the values that are not null, or None unless all are embeddings."""
    first_bytes = values.first_bytes()
    lengths = np.diff(values.offsets)[first_bytes != NULL[0]]
    if lengths.max(initial=0) > _ELEMENT_BYTES_MAX * (DIMENSIONS_MAX + 1):
        return None
    matrix = np.empty((0, HEADER_BYTES + dimensions), np.int8)
    filled = 0
    has_arrays = not _IS_FLAT[first_bytes].all()  # They take much more memory when decoded.
    for chunk in values.chunks(CHUNK_BYTES if has_arrays else _FLOATS_BYTES_MAX // 2):
        check_time()
        try:
            vectors = [one for one in _decode(values.as_array(chunk)) if one is not None]
        except msgspec.DecodeError:
            return None
        if not vectors:
            continue
        if not filled:
            dimensions = dimensions or dimensions_of(vectors[0])
            # Each element takes at least a byte, so the matrix is hardly larger than the values.
            if not DIMENSIONS_MIN <= dimensions <= min(DIMENSIONS_MAX, lengths.min()):
                return None
            matrix = np.empty((len(lengths), HEADER_BYTES + dimensions), np.int8)
        rows = float_rows(vectors, dimensions)
        if rows is None or (scaled := _scaled(rows)) is None:
            return None
        _encode(scaled, matrix[filled : filled + len(rows)])
        filled += len(rows)
    return matrix if dimensions else None
