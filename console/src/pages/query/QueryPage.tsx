// The query editor.

import { QueryError } from "faunadb-client";
import { useRef, useState } from "preact/hooks";

import { Slot, useKept, useSlot } from "../../app/session";
import { completeFrom, readEnvironment, type Environment } from "../../editor/completion";
import { Editor } from "../../editor/Editor";
import { findProblems } from "../../editor/problems";
import type { Choices } from "../../ui/Columns";
import { Button } from "../../ui/controls";
import { useAction, useLoad } from "../../ui/hooks";
import { Empty, ErrorNotice, Notice, Spinner } from "../../ui/states";
import { countText, formatLine, moduleText } from "../../values/format";
import { pageOf, type Value } from "../../values/value";
import type { PageProps } from "../page";
import { changeDraft, replaceQuery, resultOf, useQueryDraft, workOf } from "./draft";
import { addToHistory } from "./history";
import { HistoryPanel } from "./HistoryPanel";
import { Result } from "./Result";
import { RunAs } from "./RunAs";

const EXAMPLES_MAX = 4;
const RUN_KEYS = /Mac|iPhone|iPad/.test(navigator.userAgent) ? "⌘ Enter" : "Ctrl Enter";

export function QueryPage({ client }: PageProps) {
  const draft = useQueryDraft(client);
  const last = useSlot(resultOf(client));
  const sent = useKept(`sent ${client.path}`, "");
  const hasHistory = useKept("history panel", false);
  const { start, cancel, reset, isBusy, error } = useAction(workOf(client), `run ${client.path}`);
  const [environment, setEnvironment] = useState(() => readEnvironment(client));
  const loaded = useLoad(() => environment, [environment]);
  const latestEnvironment = useRef(environment);
  latestEnvironment.current = environment;
  const { text, scope } = draft.value;
  const replace = (query: string) => replaceQuery(client, query);

  function runAs(next: string) {
    if (next === scope) return;
    changeDraft(client, { scope: next });
    last.set(null);
    reset();
  }

  function run(explain = false) {
    const query = draft.value.text; // The shortcut can arrive before the next render.
    if (!query.trim()) return;
    start(async (signal) => {
      sent.set(query);
      last.set(null);
      addToHistory(client, query);
      changeDraft(client, { isUnsaved: false });
      const scoped = client.as(scope);
      const result = await scoped.run(query, {}, { explain, signal });
      const pages = new Slot({ page: pageOf(result.data), firstNewRow: 0 });
      last.set({
        client: scoped,
        result,
        time: new Date(),
        loaded: pages,
        choices: new Slot<Choices>([]),
      });
      if (result.stats.write_ops > 0) setEnvironment(readEnvironment(client));
      return `The query succeeded, with ${countText(result.stats.write_ops, "write op")}.`;
    });
  }

  const canRun = !isBusy && text.trim() !== "";
  const summary = error instanceof QueryError && text === sent.value ? error.summary : "";
  return (
    <div class="columns">
      <div class="stack">
        <div class="toolbar">
          <h1>Query</h1>
          <Button kind="quiet" icon="clock" onClick={() => hasHistory.set(!hasHistory.value)}>
            History
          </Button>
          <RunAs client={client} scope={scope} disabled={isBusy} onChange={runAs} />
          <Button disabled={!canRun} onClick={() => run(true)}>
            Run and explain
          </Button>
          <Button kind="primary" icon="play" disabled={!canRun} onClick={() => run()}>
            Run <kbd aria-hidden="true">{RUN_KEYS}</kbd>
          </Button>
        </div>
        <div class="query-editor">
          <Editor
            label="Query"
            text={text}
            onChange={(next) => changeDraft(client, { text: next, isUnsaved: true })}
            onSubmit={() => run()}
            completion={completeFrom(() => latestEnvironment.current)}
            problems={findProblems(summary, "*query*", text)}
            placeholder="Write an FQL query"
            focusAt={text.length}
            undoesReplacement
          />
        </div>
        <section class="stack" aria-label="Output">
          {isBusy && (
            <>
              <Spinner />
              <div class="toolbar bottom">
                <Button kind="quiet" icon="close" onClick={cancel}>
                  Cancel
                </Button>
              </div>
            </>
          )}
          {error && <Failure error={error} />}
          {!isBusy && last.value && <Result {...last.value} />}
          {!isBusy && !error && !last.value && (
            <Examples environment={loaded.data} onSelect={replace} />
          )}
        </section>
      </div>
      {hasHistory.value && <HistoryPanel onSelect={replace} />}
    </div>
  );
}

function Failure({ error }: { error: Error }) {
  if (!(error instanceof QueryError && error.summary)) return <ErrorNotice error={error} />;
  const aborted =
    error.abort === undefined ? "" : `\nAborted with ${formatLine(error.abort as Value)}`;
  return (
    <Notice tone="danger">
      <pre>
        <strong>{error.code}</strong>
        {`\n${error.summary}${aborted}`}
      </pre>
    </Notice>
  );
}

function Examples(props: { environment?: Environment; onSelect(query: string): void }) {
  const queries = Object.entries(props.environment?.types ?? {})
    .filter(([, type]) => type.type_hint === "user_collection")
    .map(([name]) => `${moduleText(name.replace(/Collection$/, ""))}.all()`)
    .slice(0, EXAMPLES_MAX);
  return (
    <Empty icon="query" title="Results appear here">
      <p>Write a query, or start from an example.</p>
      <p class="examples">
        {[...queries, "Collection.all()"].map((query) => (
          <Button onClick={() => props.onSelect(query)}>
            <code>{query}</code>
          </Button>
        ))}
      </p>
    </Empty>
  );
}
