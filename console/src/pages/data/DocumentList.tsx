// The documents of a collection that match the user's selection, one page at a time.

import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";

import { PAGE_SIZE, readCount, readOutline, readPage } from "../../api/browse";
import { isCancellation, isTimeout, type Client } from "../../api/client";
import { session, useKept } from "../../app/session";
import { entriesIn, storedSelections, storeEntry } from "../../app/storage";
import { labelOf } from "../../browse/fields";
import {
  ALL_FIELDS,
  EVERYTHING,
  searchedIndex,
  setText,
  type Outline,
  type Selection,
} from "../../browse/selection";
import { ColumnChooser, useColumns, type Choices } from "../../ui/Columns";
import { Button } from "../../ui/controls";
import { Download } from "../../ui/Download";
import { useLoad } from "../../ui/hooks";
import { Empty, ErrorNotice, FailureNotice, Loaded, Spinner } from "../../ui/states";
import { ValueTable } from "../../ui/ValueTable";
import { clockText, countText } from "../../values/format";
import type { Value } from "../../values/value";
import { openInEditor } from "../query/draft";
import { IndexAdvice } from "./IndexAdvice";
import { SelectionForm } from "./SelectionForm";

const SLOW_MS = 2000;
const NO_DOCUMENTS: Value[] = [];

interface Props {
  client: Client;
  collection: string;
  selectedId?: string;
  /** A change of this value reloads the page. */
  revision: string;
  onRefresh(): void;
  onIndexCreated(): void;
}

export function DocumentList(props: Props) {
  const { client, collection, revision } = props;
  const key = `selection ${client.path} ${collection}`;
  const kept = useKept(key, entriesIn<Selection>(storedSelections).get(key) ?? EVERYTHING);
  const selection = kept.value;
  const select = (next: Selection) => (kept.set(next), storeEntry(storedSelections, key, next));
  // If it cannot be read again, neither can the page, which reports that.
  const loaded = useLoad(() => readOutline(client, collection), [], { revision });
  return (
    <Loaded state={loaded.data ? { ...loaded, error: undefined, asOf: undefined } : loaded}>
      {(outline) => {
        const set = setText(selection, outline);
        const unsorted = setText({ ...selection, sort: undefined }, outline);
        return (
          <>
            <SelectionForm outline={outline} selection={selection} onSelect={select} />
            <div class="toolbar generated">
              <code role="note" aria-label="Generated query" tabIndex={0}>
                {set}
              </code>
              <Button kind="quiet" icon="query" onClick={() => openInEditor(client, set)}>
                Open in editor
              </Button>
            </div>
            {/* The table outlives a change of the sort, so that its heading keeps the focus. */}
            <Matches key={unsorted} {...props} {...{ outline, selection, select, set }} />
          </>
        );
      }}
    </Loaded>
  );
}

interface MatchesProps extends Props {
  outline: Outline;
  selection: Selection;
  select(selection: Selection): void;
  set: string;
}

function Matches(props: MatchesProps) {
  const { client, collection, revision, outline, selection, select, set } = props;
  const [position, setPosition] = useState({ set, number: 0 });
  const number = position.set === set ? position.number : 0;
  const setNumber = (next: number) => setPosition({ set, number: next });
  const page = useLoad(
    async (signal) => ({ number, ...(await readPage(client, outline, selection, number, signal)) }),
    [set, number],
    { poll: "costly", revision: `${revision} ${outline.computed}` },
  );
  const { documents = NO_DOCUMENTS, avoided } = page.data ?? {};
  const isPastEnd = page.data?.number === number && number > 0 && documents.length === 0;
  useLayoutEffect(() => void (isPastEnd && setNumber(number - 1)), [isPastEnd, number]);
  const rows = useMemo(() => documents.slice(0, PAGE_SIZE), [documents]);
  const columns = useColumns(
    session.slot<Choices>(`columns ${client.path} ${collection}`, []),
    rows,
  );
  const [slowSet, setSlowSet] = useState("");
  useEffect(() => {
    const timer = page.isLoading ? setTimeout(() => setSlowSet(set), SLOW_MS) : undefined;
    return () => clearTimeout(timer);
  }, [page.isLoading, set]);
  const isUnfinished = isTimeout(page.error) || isCancellation(page.error);
  const hasNext = documents.length > PAGE_SIZE;
  const { sort, search, filters } = selection;
  const index = searchedIndex(selection, outline);
  const sorted = sort?.path.length === 1 ? { ...sort, column: `${sort.path[0]}` } : undefined;

  function sortBy(column: string) {
    const field = outline.fields.find(({ path }) => path.length === 1 && path[0] === column);
    const descending = sorted?.column === column;
    const isLast = descending && sorted.descending;
    select({ ...selection, sort: isLast ? undefined : { path: [column], ...field, descending } });
  }

  return (
    <>
      {(slowSet === set || isUnfinished) && (
        <IndexAdvice {...props} onCreated={props.onIndexCreated} />
      )}
      <FailureNotice failures={page.data?.failures} />
      <Loaded state={page}>
        {({ number: shown }) =>
          documents.length ? (
            <ValueTable
              label="Documents"
              rows={rows}
              columns={columns}
              selectedId={props.selectedId}
              isBusy={page.isLoading}
              sorted={sorted}
              onSort={sortBy}
            />
          ) : shown > 0 ? (
            <Spinner />
          ) : (
            <Empty icon="file" title={search || filters.length ? "No matches" : "No documents"}>
              {search && index ? (
                <>
                  <p>
                    The text index has whole words of{" "}
                    {index.text.map(({ path }) => labelOf(path)).join(", ")}.
                  </p>
                  <p class="examples">
                    <Button onClick={() => select({ ...selection, searchIndex: ALL_FIELDS })}>
                      Search all fields
                    </Button>
                  </p>
                </>
              ) : (
                "There are none here that your secret may read."
              )}
            </Empty>
          )
        }
      </Loaded>
      <div class="toolbar bottom">
        {page.isLoading ? (
          <Button kind="quiet" icon="close" label="Cancel" onClick={page.cancel} />
        ) : (
          <Button kind="quiet" icon="refresh" label="Refresh" onClick={props.onRefresh} />
        )}
        <Download
          client={client}
          name={collection}
          source={{ set: setText(selection, outline, avoided), outline }}
        />
        <ColumnChooser columns={columns} />
        <span class="stats" role="status" aria-label="Position">
          <span>Page {number + 1}</span>
          {page.data &&
            (hasNext || number > 0 ? (
              <Count
                key={revision}
                client={client}
                set={setText({ ...selection, sort: undefined }, outline, avoided)}
              />
            ) : (
              <span>{countText(page.data.documents.length, "document")}</span>
            ))}
        </span>
        <Button disabled={page.isLoading || !number} onClick={() => setNumber(number - 1)}>
          Previous
        </Button>
        <Button disabled={page.isLoading || !hasNext} onClick={() => setNumber(number + 1)}>
          Next
        </Button>
      </div>
    </>
  );
}

/** The size of a set. A count that takes long runs only if the user asks for it. */
function Count({ client, set }: { client: Client; set: string }) {
  const [requests, setRequests] = useState(0);
  const timeoutMs = requests ? undefined : SLOW_MS;
  const count = useLoad(
    (signal) => readCount(client, set, { signal, timeoutMs }),
    [requests, set],
    { poll: "costly" },
  );
  if (count.data !== undefined) {
    return (
      <span>
        {countText(count.data, "document")}
        {count.asOf && ` as of ${clockText(count.asOf)}`}
      </span>
    );
  }
  if (count.isLoading) {
    return (
      <button type="button" class="link" onClick={count.cancel}>
        Stop counting
      </button>
    );
  }
  const hasFailed = requests > 0 && !isCancellation(count.error);
  return (
    <>
      <button type="button" class="link" onClick={() => setRequests(requests + 1)}>
        Count all
      </button>
      {hasFailed && <ErrorNotice error={count.error} />}
    </>
  );
}
