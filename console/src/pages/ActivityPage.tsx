// The queries in progress and the most expensive query shapes, on all members.

import { useState } from "preact/hooks";

import type { Client } from "../api/client";
import { Button, Select } from "../ui/controls";
import { Dialog } from "../ui/Dialog";
import { useLoad } from "../ui/hooks";
import { Badge, Empty, Loaded, Notice } from "../ui/states";
import { clockText } from "../values/format";
import type { PageProps } from "./page";

const TOTALS = { calls: "Calls", cpu_s: "CPU", wait_s: "Wait", keys: "Keys", errors: "Errors" };
const INTERVALS_S = { "Since the members started": 0, "Measure for 5 seconds": 5 };
type Total = keyof typeof TOTALS;
type Interval = keyof typeof INTERVALS_S;

interface Row {
  id: string;
  database: string;
  query: string;
  name?: string;
}

interface Shape extends Row, Record<Total, number> {
  evaluations?: number;
  plan: string;
  hint: string;
}

interface Activity {
  count: number;
  shapes: Shape[];
  queries: (Row & { age_s: number; member: string; source: string; cancelled: boolean })[];
  missing_members: string[];
}

async function send(client: Client, request: object, signal?: AbortSignal) {
  const body = JSON.stringify(request);
  const activity = await client.get<Activity>("activity/1", { body, signal });
  return { ...activity, time: new Date() };
}

export function ActivityPage({ client }: PageProps) {
  return (
    <div class="page activity">
      <Running client={client} />
      <Shapes client={client} />
    </div>
  );
}

function AsOf({ time }: { time?: Date }) {
  return <small class="muted">{time && `As of ${clockText(time)}`}</small>;
}

function Missing({ names }: { names: string[] }) {
  if (names.length === 0) return null;
  return <Notice tone="warning">These members did not respond: {names.join(", ")}</Notice>;
}

/** Callers choose the names, so the text of a named query stays available. */
function QueryText({ row: { name, query } }: { row: Row }) {
  if (!name) return <code>{query}</code>;
  return (
    <details>
      <summary>{name}</summary>
      <code>{query}</code>
    </details>
  );
}

function CostOfCall({ shape: { calls, cpu_s, keys, evaluations = 0 } }: { shape: Shape }) {
  if (calls === 0) return null;
  const mean = (total: number, digits: number) => (total / calls).toFixed(digits);
  return (
    <div class="muted">
      Per call: {mean(1000 * cpu_s, 2)} ms CPU, {mean(keys, 1)} keys, {mean(evaluations, 2)}{" "}
      evaluations
    </div>
  );
}

function Running({ client }: { client: Client }) {
  const state = useLoad((signal) => send(client, { action: "list" }, signal), [], {
    poll: "cheap",
  });
  const [doomed, setDoomed] = useState<Row>();
  async function cancel({ id }: Row) {
    const { count } = await send(client, { action: "cancel", id });
    state.reload();
    if (count === 0) throw new Error("The query has ended, or its member did not respond.");
  }
  return (
    <section class="card">
      <div class="toolbar">
        <h1>In progress{state.data && ` (${state.data.count})`}</h1>
        {state.data && state.data.count > state.data.queries.length && (
          <small>The {state.data.queries.length} oldest are listed.</small>
        )}
        <AsOf time={state.data?.time} />
      </div>
      <Missing names={state.data?.missing_members ?? []} />
      <Loaded state={state}>
        {({ queries }) =>
          queries.length === 0 ? (
            <Empty icon="clock" title="No queries in progress" />
          ) : (
            <table aria-label="Queries in progress">
              <thead>
                <tr>
                  {["Query", "Database", "Age", "Member", "Client"].map((title) => (
                    <th>{title}</th>
                  ))}
                  <th aria-label="Actions" />
                </tr>
              </thead>
              <tbody>
                {queries.map((each) => (
                  <tr key={each.id}>
                    <td>
                      <QueryText row={each} />
                    </td>
                    <td>{each.database}</td>
                    <td>{each.age_s.toFixed(1)} s</td>
                    <td>{each.member}</td>
                    <td>{each.source}</td>
                    <td class="actions">
                      {each.cancelled ? (
                        <Badge tone="neutral">Stopping</Badge>
                      ) : (
                        <Button onClick={() => setDoomed(each)}>Stop</Button>
                      )}
                    </td>
                  </tr>
                ))}
              </tbody>
            </table>
          )
        }
      </Loaded>
      {doomed && (
        <Dialog
          title="Stop this query?"
          action={{ label: "Stop", isDestructive: true, run: () => cancel(doomed) }}
          onClose={() => setDoomed(undefined)}
        >
          <code>{doomed.query}</code>
          <p>Its client gets an error. A write that is already being committed still succeeds.</p>
        </Dialog>
      )}
    </section>
  );
}

function Shapes({ client }: { client: Client }) {
  const [sort, setSort] = useState<Total>("cpu_s");
  const [period, setPeriod] = useState<Interval>("Since the members started");
  const request = { action: "top", sort, interval_s: INTERVALS_S[period] };
  const state = useLoad((signal) => send(client, request, signal), [sort, period]);
  const totals = Object.keys(TOTALS) as Total[];
  const periods = Object.keys(INTERVALS_S) as Interval[];
  return (
    <section class="card">
      <div class="toolbar">
        <h1>Most expensive queries</h1>
        <AsOf time={state.isLoading ? undefined : state.data?.time} />
        <Select label="Period" options={periods} selected={period} onSelect={setPeriod} />
        <Button icon="refresh" label="Refresh the totals" onClick={state.reload} />
      </div>
      <Missing names={state.data?.missing_members ?? []} />
      <Loaded state={state.isLoading ? { ...state, data: undefined } : state}>
        {({ shapes }) => (
          <table aria-label="Query shapes">
            <thead>
              <tr>
                <th>Query</th>
                <th>Database</th>
                {totals.map((name) => (
                  <th aria-sort={name === sort ? "descending" : undefined}>
                    <button type="button" onClick={() => setSort(name)}>
                      {TOTALS[name]}
                    </button>
                  </th>
                ))}
              </tr>
            </thead>
            <tbody>
              {shapes.map((each) => (
                <tr>
                  <td>
                    <QueryText row={each} />
                    <CostOfCall shape={each} />
                    {each.plan && <div class="muted">Plan: {each.plan}</div>}
                    {each.hint && <div class="muted">Hint: {each.hint}</div>}
                  </td>
                  <td>{each.database}</td>
                  {totals.map((name) => (
                    <td>
                      {name.endsWith("_s")
                        ? `${each[name].toFixed(3)} s`
                        : each[name].toLocaleString("en")}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        )}
      </Loaded>
    </section>
  );
}
