// The result of a query, as a table or as JSON, with its statistics, plan and further pages.

import type { Plan } from "faunadb-client";
import { useMemo, useState } from "preact/hooks";

import { nextPage } from "../../api/documents";
import { useKept, useSlot } from "../../app/session";
import { Editor } from "../../editor/Editor";
import { ColumnChooser, useColumns } from "../../ui/Columns";
import { Button, Tabs } from "../../ui/controls";
import { Download } from "../../ui/Download";
import { useAction } from "../../ui/hooks";
import { Empty, ErrorNotice, Notice } from "../../ui/states";
import { ValueTable } from "../../ui/ValueTable";
import { clockText, countText, formatJson } from "../../values/format";
import type { Page, Value } from "../../values/value";
import type { Shown } from "./draft";

type View = "Table" | "JSON" | "Plan";

function valueOf({ items, after }: Page): Value {
  const fields = new Map<string, Value>([["data", items]]);
  return after ? fields.set("after", after) : fields;
}

function Explanation({ plans, summary }: { plans: Plan[]; summary: string }) {
  const notes = (["unprepared", "reason"] as const).filter((name) => plans.some((p) => p[name]));
  const columns = ["operation", "collection", "index", "times", "documents", ...notes] as const;
  const rows = plans.map(
    (plan) => new Map(columns.map((name) => [name, plan[name]?.toLocaleString() ?? ""])),
  );
  return (
    <div class="scroll explanation" tabIndex={0}>
      {rows.length > 0 ? (
        <ValueTable label="Plan" rows={rows} />
      ) : (
        <p class="table-note">No collection or index was searched.</p>
      )}
      <pre>{summary}</pre>
    </div>
  );
}

export function Result({ client, result, time, loaded, choices }: Shown) {
  const { data, stats, summary } = result;
  const format = useKept<View>("result view", "Table");
  const [view, setView] = useState<View>(stats.plans ? "Plan" : format.value);
  const { page, firstNewRow } = useSlot(loaded).value;
  const more = useAction();
  const list = page?.items ?? (Array.isArray(data) ? data : undefined);
  const json = useMemo(
    () => (view === "JSON" ? formatJson(page ? valueOf(page) : data) : ""),
    [view, page],
  );

  const columns = useColumns(choices, list ?? [data]);
  const views: View[] = stats.plans ? ["Table", "JSON", "Plan"] : ["Table", "JSON"];

  function select(next: View) {
    setView(next);
    if (next !== "Plan") format.set(next);
  }

  async function loadMore({ items, after }: Page) {
    const next = await nextPage(client, after);
    if (loaded.value.page?.after !== after) return; // An earlier visit has requested it too.
    loaded.set({ page: { ...next, items: [...items, ...next.items] }, firstNewRow: items.length });
  }

  return (
    <>
      <div class="toolbar">
        <Tabs label="Result format" options={views} selected={view} onSelect={select} />
        <span class="stats long" role="status">
          {list && <span>{countText(list.length, "row")}</span>}
          <span>{stats.query_time_ms} ms</span>
          <span>{countText(stats.read_ops, "read op")}</span>
          <span>{countText(stats.write_ops, "write op")}</span>
        </span>
        <small>As of {clockText(time)}</small>
        {view === "Table" && <ColumnChooser columns={columns} />}
        <Download
          client={client}
          name="result"
          source={page ?? { items: list ?? [data], after: "" }}
        />
        {page?.after && (
          <Button disabled={more.isBusy} onClick={() => more.start(() => loadMore(page))}>
            Load more
          </Button>
        )}
      </div>
      <ErrorNotice error={more.error} />
      {summary && !stats.plans && (
        <Notice tone="neutral">
          <pre>{summary}</pre>
        </Notice>
      )}
      {view === "Plan" ? (
        <Explanation plans={stats.plans ?? []} summary={summary} />
      ) : view === "JSON" ? (
        <Editor label="Result as JSON" text={json} />
      ) : list?.length === 0 ? (
        <Empty icon="table" title="No results" />
      ) : (
        <ValueTable
          label="Result"
          rows={list ?? [data]}
          columns={columns}
          firstNewRow={firstNewRow}
        />
      )}
    </>
  );
}
