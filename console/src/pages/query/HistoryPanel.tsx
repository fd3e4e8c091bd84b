// The list of earlier queries. Selecting one puts it in the editor and does not run it.

import { useState } from "preact/hooks";

import { Button } from "../../ui/controls";
import { Dialog } from "../../ui/Dialog";
import { Empty } from "../../ui/states";
import { clearHistory, readHistory } from "./history";

const TIME_FORMAT = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });

export function HistoryPanel({ onSelect }: { onSelect(query: string): void }) {
  const [isClearing, setClearing] = useState(false);
  const entries = readHistory();
  return (
    <aside class="panel narrow" aria-label="Query history">
      <div class="toolbar">
        <h2>History</h2>
        <Button kind="quiet" disabled={!entries.length} onClick={() => setClearing(true)}>
          Clear
        </Button>
      </div>
      <div class="scroll">
        {entries.length === 0 && (
          <Empty icon="clock" title="No queries yet">
            Queries are saved in this browser, unless they mention a secret or a password.
          </Empty>
        )}
        {entries.map(({ query, database, timeMs }) => (
          <button type="button" class="history-entry" onClick={() => onSelect(query)}>
            <code>{query}</code>
            <small>
              {TIME_FORMAT.format(timeMs)}
              {database && ` · ${database}`}
            </small>
          </button>
        ))}
      </div>
      {isClearing && (
        <Dialog
          title="Clear the query history?"
          action={{ label: "Clear", isDestructive: true, run: async () => clearHistory() }}
          onClose={() => setClearing(false)}
        />
      )}
    </aside>
  );
}
