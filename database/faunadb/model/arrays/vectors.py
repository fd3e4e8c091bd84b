"""Embeddings as rows of 32-bit floats with the length 1, whose products estimate their cosines."""

from collections.abc import Callable

import msgspec
import numpy as np

from faunadb.model.arrays.packed import Packed
from faunadb.model.arrays.scalars import Array
from faunadb.model.field_types import CheckTime
from faunadb.model.value_codec import NULL

DIMENSIONS_MIN = 32  # A shorter array is more likely to be data that a query examines.
DIMENSIONS_MAX = 8192
_ELEMENT_BYTES_MAX = 9  # in the encoding of an array
_PLAIN_RANGE = 1e-100, 1e100  # The square of such a number neither overflows nor loses digits.
Vector = list[float] | bytes
Reserve = Callable[[int], None]  # It gets the bytes of an array before that is allocated.
_decode = msgspec.msgpack.Decoder(list[Vector | None]).decode


def error_max(dimensions: int) -> float:
    """Return a bound for the difference of a product of two rows from the exact cosine.

    Rounding the two factors adds 2u to each term, where u is 2**-24. Multiplying and adding in any
    order add at most n * u / (1 - n * u). The absolute values of the terms sum to at most 1. This
    is twice that bound, which also covers the errors of all steps with 64 bits.
    """
    return (dimensions + 8) * 2.0**-23


def unit_rows(vectors: list[Vector], dimensions: int) -> Array | None:
    """Return a row for each vector, or None if one has another length or an extreme element.

    The row of a vector with the length 0 has only zeros.
    """
    if any(len(one) != (4 if isinstance(one, bytes) else 1) * dimensions for one in vectors):
        return None
    rows = np.empty((len(vectors), dimensions))
    with np.errstate(invalid="ignore"):  # for a signalling NaN
        for row, vector in zip(rows, vectors, strict=True):
            row[:] = np.frombuffer(vector, "<f4") if isinstance(vector, bytes) else vector
    largest = np.abs(rows).max(axis=1, initial=0.0)
    low, high = _PLAIN_RANGE
    if not ((largest == 0) | ((largest > low) & (largest < high))).all():
        return None
    with np.errstate(under="ignore"):
        lengths = np.sqrt(np.einsum("ij,ij->i", rows, rows))
        return (rows / np.where(lengths, lengths, 1.0)[:, None]).astype(np.float32)


def matrix_of(
    values: Packed, check_time: CheckTime, reserve: Reserve, dimensions: int = 0
) -> Array | None:
    """Return the `unit_rows` of the values that are not null, or None unless all are embeddings."""
    lengths = np.diff(values.offsets)[values.first_bytes() != NULL[0]]
    if lengths.max(initial=0) > _ELEMENT_BYTES_MAX * (DIMENSIONS_MAX + 1):
        return None
    matrix = np.empty((0, dimensions), np.float32)
    filled = 0
    for chunk in values.chunks():
        check_time()
        try:
            vectors = [one for one in _decode(values.as_array(chunk)) if one is not None]
        except msgspec.DecodeError:
            return None
        if not vectors:
            continue
        if not filled:
            first = vectors[0]
            dimensions = dimensions or len(first) // (4 if isinstance(first, bytes) else 1)
            # Each element takes at least a byte, so the matrix has at most four times their size.
            if not DIMENSIONS_MIN <= dimensions <= min(DIMENSIONS_MAX, lengths.min()):
                return None
            reserve(4 * len(lengths) * dimensions)
            matrix = np.empty((len(lengths), dimensions), np.float32)
        if (rows := unit_rows(vectors, dimensions)) is None:
            return None
        matrix[filled : filled + len(rows)] = rows
        filled += len(rows)
    return matrix if dimensions else None
