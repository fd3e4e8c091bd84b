"""Mutations of the column cache: the changes that it must notice, and its limit."""

from mutation.model import Mutation

READS = "tests/unit/faunadb/node/state/test_column_reads.py"
CACHE = "tests/unit/faunadb/store/columns/test_cache.py"
REPORTS = "tests/unit/faunadb/fql/test_column_cache.py"
SIZES = "tests/unit/faunadb/store/columns/test_array_sizes.py"
BOUNDS = "tests/unit/faunadb/store/columns/test_vector_bounds.py"
PAUSED = f"{READS}::test_paused_reports_see_their_own_times_whatever_happens_to_their_table[0]"

MUTATIONS = (
    Mutation(
        name="column cache is not told of writes",
        file="node/state/applied.py",
        old="        self.columns.applied(transactions)\n",
        new="",
        test=PAUSED,
    ),
    Mutation(
        name="entries that the column cache replaces are not in the read set",
        file="fql/lookups/operators.py",
        old="            probe.skip(one.terms, one.lower, one.upper)\n",
        new="            pass\n",
        test=f"{REPORTS}::test_large_lookup_skips_most_entries_and_still_depends_on_them",
    ),
    Mutation(
        name="column cache ignores the ends of a plan's range",
        file="fql/lookups/cached.py",
        old="            mask[undecided] = _by_value(rt, block, rest, one)\n",
        new="            pass\n",
        test=f"{REPORTS}::test_large_lookup_skips_most_entries_and_still_depends_on_them",
    ),
    Mutation(
        name="column cache survives a snapshot",
        file="node/state/applied.py",
        old="        self.columns.clear()\n",
        new="",
        test=f"{READS}::test_snapshot_clears_the_cache",
    ),
    Mutation(
        name="column cache keeps expired documents",
        file="store/columns/reading.py",
        old="        if self._ts >= segment.valid_before:\n",
        new="        if False:\n",
        test=f"{READS}::test_standby_reports_show_what_it_has_replayed",
    ),
    Mutation(
        name="column cache keeps segments whose writes it has forgotten",
        file="store/columns/cache.py",
        old="            elif floor < ts:\n",
        new="            else:\n",
        test=f"{CACHE}::test_transaction_that_overflows_the_log_is_not_missed",
    ),
    Mutation(
        name="column cache forgets the writes that leave its log",
        file="store/columns/cache.py",
        old="_replace(ts=floor, stale=stale)",
        new="_replace(ts=floor)",
        test=f"{CACHE}::test_writes_without_reports_cost_only_their_own_documents",
    ),
    Mutation(
        name="column cache skips index entries without recording them",
        file="store/rows.py",
        old="        span.buffer.record_range_read(span.start, start)\n",
        new="",
        test=f"{REPORTS}::test_report_that_skips_entries_depends_on_them_and_on_its_own_documents",
    ),
    Mutation(
        name="concurrent queries each fill the column cache",
        file="store/columns/reading.py",
        old="(table := self._table()) and table.fills_count:\n",
        new="(table := self._table()) and False:\n",
        test=f"{READS}::test_concurrent_reports_fill_each_segment_once",
    ),
    Mutation(
        name="new table of the column cache lacks the recent writes",
        file="store/columns/cache.py",
        old="            if key.startswith(head) and ts > table.floor:\n",
        new="            if False:\n",
        test=f"{READS}::test_report_that_is_older_than_the_table_fills_it_for_its_own_time",
    ),
    Mutation(
        name="segment serves a time at which an expired document was visible",
        file="store/columns/reading.py",
        old="rows.segment(max(expiries, default=0), ",
        new="rows.segment(0, ",
        test=f"{CACHE}::test_segment_does_not_serve_a_time_before_an_expiry_that_it_omits",
    ),
    Mutation(
        name="column cache survives a migration",
        file="store/columns/reading.py",
        old="max((one.before_us for one in coll.migrations), default=0)",
        new="0",
        test=f"{CACHE}::test_only_a_migration_of_its_collection_drops_a_table",
    ),
    Mutation(
        name="column cache stores a segment without room for its log",
        file="store/columns/cache.py",
        old="added_bytes = slot.size_bytes - ",
        new="added_bytes = slot.segment.size_bytes - ",
        test=f"{CACHE}::test_no_limit_is_exceeded_by_a_single_byte",
    ),
    Mutation(
        name="matrix of vectors has room for the nulls",
        file="model/arrays/vectors.py",
        old="np.empty((len(lengths), HEADER_BYTES + dimensions), np.int8)",
        new="np.zeros((len(values), HEADER_BYTES + dimensions), np.int8)",
        test=f"{SIZES}::test_memory_follows_the_vectors_that_exist_through_any_writes",
    ),
    Mutation(
        name="estimate of a similarity ignores the error of its codes",
        file="model/arrays/vectors.py",
        old="products * scales, errors + ",
        new="products * scales, 0 * errors + ",
        test=f"{BOUNDS}::test_bound_is_reached_and_is_small_for_ordinary_vectors",
    ),
    Mutation(
        name="exact similarity trusts a sum that is almost a tie",
        file="model/arrays/vectors.py",
        old="        sums[row] = math.fsum(terms[row].tolist())\n",
        new="        pass\n",
        test=f"{BOUNDS}::test_sum_that_is_almost_a_tie_is_rounded_correctly",
    ),
    Mutation(
        name="column cache allocates before it checks the size",
        file="store/columns/segments.py",
        old="                self._reserve(self._packed_bytes)\n",
        new="                pass\n",
        test=f"{SIZES}::test_array_that_exceeds_the_limit_is_never_allocated",
    ),
)
