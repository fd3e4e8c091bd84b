// The changes to a collection as they happen, newest first.

import { EventError } from "faunadb-client";
import { useEffect, useMemo, useState } from "preact/hooks";

import type { Client } from "../../api/client";
import { changeSource, watch, type Change } from "../../api/history";
import { contentOf } from "../../api/stored";
import { documentLink } from "../../app/route";
import { useKept } from "../../app/session";
import { Button } from "../../ui/controls";
import { FieldChanges } from "../../ui/Diff";
import { Badge, Empty, ErrorNotice, Notice } from "../../ui/states";
import { Cell } from "../../ui/ValueTable";
import { isoTime } from "../../values/format";
import { time } from "../../values/value";

const CHANGES_MAX = 200;
const TONES = { add: "success", update: "info", remove: "danger" } as const;

/** The events so far, and the position from which the stream continues after a visit elsewhere. */
interface Log {
  changes: Change[];
  token?: string;
  cursor?: string;
  hasGap?: boolean;
}

function Row({ collection, change }: { collection: string; change: Change }) {
  const [before, after] = useMemo(() => [contentOf(change.before), contentOf(change.after)], []);
  return (
    <tr>
      <td>
        <Badge tone={TONES[change.type]}>{change.type}</Badge>
      </td>
      <td>
        <Cell value={time(isoTime(change.txnTs))} />
      </td>
      <td>
        <a class="value" href={documentLink(collection, change.id)}>
          {change.id}
        </a>
      </td>
      <td class="rest">
        {change.type === "update" && !change.before && (
          <small>Your secret may not read the earlier version, so these are all fields.</small>
        )}
        <FieldChanges before={before} after={after} />
      </td>
    </tr>
  );
}

export function LiveEvents({ client, collection }: { client: Client; collection: string }) {
  const log = useKept<Log>(`events ${client.path} ${collection}`, { changes: [] });
  const update = (part: Partial<Log>) => log.set({ ...log.value, ...part });
  const { changes, hasGap } = log.value;
  const [isConnected, setConnected] = useState(false);
  const [error, setError] = useState<Error>();
  const [attempt, setAttempt] = useState(0);

  useEffect(() => {
    const controller = new AbortController();
    async function follow() {
      const token = log.value.token ?? (await changeSource(client, collection));
      update({ token });
      const options = {
        cursor: log.value.cursor,
        signal: controller.signal,
        onConnection: setConnected,
      };
      for await (const change of watch(client, token, options)) {
        update({
          cursor: change.cursor,
          changes: [change, ...log.value.changes].slice(0, CHANGES_MAX),
        });
      }
    }
    setError(undefined);
    setConnected(false);
    follow().catch((problem) => {
      if (!log.value.token) return setError(problem);
      update({ token: undefined, cursor: undefined, hasGap: true });
      const isTooOld =
        problem instanceof EventError && problem.code === "invalid_stream_start_time";
      if (isTooOld) setAttempt(attempt + 1);
      else setError(problem);
    });
    return () => controller.abort();
  }, [attempt]);

  return (
    <>
      <ErrorNotice error={error} onRetry={() => setAttempt(attempt + 1)} />
      {hasGap && !error && (
        <Notice tone="warning">The stream began again, so some events may be missing.</Notice>
      )}
      {changes.length === 0 ? (
        <Empty icon="pulse" title="No changes yet">
          Writes to {collection} appear here as they are committed.
        </Empty>
      ) : (
        <div class="scroll" tabIndex={0}>
          <table class="events" aria-label="Events">
            <thead>
              <tr>
                <th>Event</th>
                <th>Time (UTC)</th>
                <th>ID</th>
                <th>Changes</th>
              </tr>
            </thead>
            <tbody>
              {changes.map((change) => (
                <Row key={change} collection={collection} change={change} />
              ))}
            </tbody>
          </table>
        </div>
      )}
      <div class="toolbar bottom">
        <span role="status">
          {error && <Badge tone="danger">Stopped</Badge>}
          {!error && (
            <Badge tone={isConnected ? "success" : "warning"}>
              {isConnected ? "Listening" : "Connecting"}
            </Badge>
          )}
        </span>
        <span class="stats">The latest {CHANGES_MAX} events are shown.</span>
        <Button disabled={!changes.length} onClick={() => update({ changes: [], hasGap: false })}>
          Clear
        </Button>
      </div>
    </>
  );
}
