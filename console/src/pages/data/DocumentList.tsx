// The documents of a collection that match the user's selection, one page at a time.

import { useEffect, useState } from "preact/hooks";

import { PAGE_SIZE, readCount, readOutline, readPage } from "../../api/browse";
import { isCancellation, isTimeout, type Client } from "../../api/client";
import { EVERYTHING, setText, type Outline, type Selection } from "../../browse/selection";
import { Button } from "../../ui/controls";
import { Download } from "../../ui/Download";
import { useDraft, useLoad } from "../../ui/hooks";
import { Empty, ErrorNotice, Loaded } from "../../ui/states";
import { ValueTable } from "../../ui/ValueTable";
import { countText } from "../../values/format";
import { openInEditor } from "../query/draft";
import { IndexAdvice } from "./IndexAdvice";
import { SelectionForm } from "./SelectionForm";

const SLOW_MS = 2000;

interface Props {
  client: Client;
  collection: string;
  selectedId?: string;
  /** A change of this number reloads the page. */
  revision: number;
  onRefresh(): void;
  onIndexCreated(): void;
}

export function DocumentList(props: Props) {
  const { client, collection, revision } = props;
  const [selection = EVERYTHING, select] = useDraft<Selection>(
    `selection ${client.path} ${collection}`,
  );
  const loaded = useLoad(() => readOutline(client, collection), [revision]);
  return (
    <Loaded state={loaded}>
      {(outline) => {
        const set = setText(selection, outline);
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
            <Matches key={set} {...props} {...{ outline, selection, select, set }} />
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
  const [number, setNumber] = useState(0);
  const page = useLoad((signal) => readPage(client, set, number, signal), [number, revision]);
  const [isSlow, setSlow] = useState(false);
  useEffect(() => {
    const timer = page.isLoading ? setTimeout(() => setSlow(true), SLOW_MS) : undefined;
    return () => clearTimeout(timer);
  }, [page.isLoading]);
  const isUnfinished = isTimeout(page.error) || isCancellation(page.error);
  const hasNext = page.data !== undefined && page.data.length > PAGE_SIZE;
  const { sort, search, filters } = selection;
  const sorted = sort?.path.length === 1 ? { ...sort, column: `${sort.path[0]}` } : undefined;

  function sortBy(column: string) {
    const field = outline.fields.find(({ path }) => path.length === 1 && path[0] === column);
    const descending = sorted?.column === column;
    const isLast = descending && sorted.descending;
    select({ ...selection, sort: isLast ? undefined : { path: [column], ...field, descending } });
  }

  return (
    <>
      {(isSlow || isUnfinished) && <IndexAdvice {...props} onCreated={props.onIndexCreated} />}
      <Loaded state={page}>
        {(documents) =>
          documents.length ? (
            <ValueTable
              label="Documents"
              rows={documents.slice(0, PAGE_SIZE)}
              selectedId={props.selectedId}
              sorted={sorted}
              onSort={sortBy}
            />
          ) : (
            <Empty icon="file" title={search || filters.length ? "No matches" : "No documents"}>
              There are none here that your secret may read.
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
        <Download client={client} name={collection} source={set} />
        <span class="stats" role="status" aria-label="Position">
          <span>Page {number + 1}</span>
          {page.data &&
            (hasNext || number > 0 ? (
              <Count
                key={revision}
                client={client}
                set={setText({ ...selection, sort: undefined }, outline)}
              />
            ) : (
              <span>{countText(page.data.length, "document")}</span>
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
  const count = useLoad((signal) => readCount(client, set, { signal, timeoutMs }), [requests]);
  if (count.data !== undefined) return <span>{countText(count.data, "document")}</span>;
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
