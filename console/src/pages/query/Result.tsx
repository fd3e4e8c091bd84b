// The result of a query, as a table or as JSON, with its statistics and further pages.

import { useMemo, useState } from "preact/hooks";

import type { Client, QueryResult } from "../../api/client";
import { nextPage } from "../../api/documents";
import { Editor } from "../../editor/Editor";
import { Button, Tabs } from "../../ui/controls";
import { useAction, useDraft } from "../../ui/hooks";
import { Empty, ErrorNotice, Notice } from "../../ui/states";
import { ValueTable } from "../../ui/ValueTable";
import { formatJson } from "../../values/format";
import { pageOf, type Page, type Value } from "../../values/value";

const VIEWS = ["Table", "JSON"] as const;

const count = (number: number, noun: string) =>
  `${number.toLocaleString()} ${noun}${number === 1 ? "" : "s"}`;

function valueOf({ items, after }: Page): Value {
  const fields = new Map<string, Value>([["data", items]]);
  return after ? fields.set("after", after) : fields;
}

export function Result({ client, result }: { client: Client; result: QueryResult }) {
  const [view = "Table", setView] = useDraft<(typeof VIEWS)[number]>("result view");
  const [page, setPage] = useState(() => pageOf(result.data));
  const more = useAction();
  const { data, stats, summary } = result;
  const list = page?.items ?? (Array.isArray(data) ? data : undefined);
  const json = useMemo(
    () => (view === "JSON" ? formatJson(page ? valueOf(page) : data) : ""),
    [view, page],
  );

  async function loadMore({ items, after }: Page) {
    const next = await nextPage(client, after);
    setPage({ items: [...items, ...next.items], after: next.after });
  }

  return (
    <>
      <div class="toolbar">
        <Tabs label="Result format" options={VIEWS} selected={view} onSelect={setView} />
        <span class="stats" role="status">
          {list && <span>{count(list.length, "row")}</span>}
          <span>{stats.query_time_ms} ms</span>
          <span>{count(stats.read_ops, "read op")}</span>
          <span>{count(stats.write_ops, "write op")}</span>
        </span>
        {page?.after && (
          <Button disabled={more.isBusy} onClick={() => more.start(() => loadMore(page))}>
            Load more
          </Button>
        )}
      </div>
      <ErrorNotice error={more.error} />
      {summary && (
        <Notice tone="neutral">
          <pre>{summary}</pre>
        </Notice>
      )}
      {view === "JSON" ? (
        <Editor label="Result as JSON" text={json} />
      ) : list?.length === 0 ? (
        <Empty icon="table" title="No results" />
      ) : (
        <ValueTable label="Result" rows={list ?? [data]} />
      )}
    </>
  );
}
