// Notices, and the empty, loading and error states of a page.

import { QueryError, Unauthorized } from "faunadb-client";
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";

import { failingFieldOf, isCancellation, isTimeout } from "../api/client";
import { databaseAt } from "../app/route";
import type { Failure } from "../browse/failures";
import { clockText, formatLine } from "../values/format";
import type { Value } from "../values/value";
import { Button } from "./controls";
import type { Loading } from "./hooks";
import { Icon, type IconName } from "./Icon";

const IDS_SHOWN = 10;
const FALLBACK_MS = 2000;

export type Tone = "danger" | "warning" | "success" | "info" | "neutral";

export function Notice({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return (
    <div class={`notice ${tone}`} role={tone === "danger" ? "alert" : "status"}>
      {children}
    </div>
  );
}

/** A notice with a list. It shows nothing if the list is empty. */
export function ListNotice({ tone, title, items }: { tone: Tone; title: string; items: string[] }) {
  if (items.length === 0) return null;
  return (
    <Notice tone={tone}>
      <div>
        <strong>{title}</strong>
        <ul>
          {items.map((item) => (
            <li>{item}</li>
          ))}
        </ul>
      </div>
    </Notice>
  );
}

export function FailureNotice({ failures = [] }: { failures?: Failure[] }) {
  const items = failures.map(({ field, errors, isEverywhere }) => {
    const ids = [...errors.keys()];
    const more = isEverywhere
      ? " and many more, so it is left out"
      : ids.length > IDS_SHOWN
        ? ` and ${ids.length - IDS_SHOWN} more`
        : "";
    const documents = `${ids.length > 1 ? "documents" : "document"} ${ids.slice(0, IDS_SHOWN).join(", ")}`;
    return `${field} fails for ${documents}${more}: ${errors.get(ids[0]!)}`;
  });
  return <ListNotice tone="warning" title="Some computed values are missing:" items={items} />;
}

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** The name of the database at `address`, or of the current one. */
export function DatabaseName({ address }: { address?: string }) {
  return (
    <small class="database-name">
      <Icon name="database" />
      {databaseAt(address)}
    </small>
  );
}

/** Return the message that the console shows for an error. */
export function explain(error: Error): string {
  if (error instanceof Unauthorized) {
    return "The secret is not valid for this database, or the database does not exist.";
  }
  if (!(error instanceof QueryError)) return error.message;
  if (error.status >= 500) {
    return `${error.message} If the request changes data, check whether it was applied.`;
  }
  if (error.status === 403 || error.code === "permission_denied") {
    return "Your secret does not have permission to do this.";
  }
  if (isTimeout(error)) return "The query exceeded its time limit.";
  if (error.code === "invalid_query" && error.summary) return error.summary;
  if (error.abort !== undefined)
    return `The query aborted with ${formatLine(error.abort as Value)}`;
  const failing = failingFieldOf(error);
  if (failing)
    return `The computed field ${failing.field} of ${failing.collection} fails: ${error.message}`;
  const failures = /^constraint failures:\n(( .*\n)+)/m.exec(error.summary)?.[1] ?? "";
  return `${error.message}\n${failures}`.trim();
}

export function ErrorNotice({ error, onRetry }: { error?: Error; onRetry?: () => void }) {
  if (!error) return null;
  const text = explain(error);
  return (
    <Notice tone={isCancellation(error) ? "neutral" : "danger"}>
      {text.startsWith("error: ") ? <pre>{text}</pre> : <p>{text}</p>}
      {onRetry && <Button onClick={onRetry}>Try again</Button>}
    </Notice>
  );
}

export function Empty(props: { icon: IconName; title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <Icon name={props.icon} />
      <strong>{props.title}</strong>
      <div>{props.children}</div>
    </div>
  );
}

export function Spinner() {
  return <div class="spinner" role="progressbar" aria-label="Loading" />;
}

/** The error of a load, and the mark of a result that may be out of date. */
function LoadNotice({ state: { error, asOf, isLoading, reload } }: { state: Loading<unknown> }) {
  if (!asOf) return <ErrorNotice error={error} onRetry={reload} />;
  return (
    <Notice tone={error && !isCancellation(error) ? "danger" : "neutral"}>
      <p>
        This is as of {clockText(asOf)}, and may be out of date. {error && explain(error)}
      </p>
      <Button disabled={isLoading} onClick={reload}>
        Read again
      </Button>
    </Notice>
  );
}

interface LoadedProps<T> {
  state: Loading<T>;
  /** Stands in for a result that is missing, so that unsaved text is shown without the server. */
  fallback?: T;
  children(data: T): ComponentChildren;
}

/** Render the result of `useLoad` below its notice, or a spinner. */
export function Loaded<T>({ state, fallback, children }: LoadedProps<T>) {
  const { error } = state;
  const [isLate, setLate] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setLate(true), FALLBACK_MS);
    return () => clearTimeout(timer);
  }, []);
  const { data = error || isLate ? fallback : undefined } = state;
  return (
    <>
      <LoadNotice state={state} />
      {data !== state.data && !error && (
        <Notice tone="neutral">The server has not responded yet. This is your draft.</Notice>
      )}
      {data === undefined ? !error && <Spinner /> : <>{children(data)}</>}
    </>
  );
}
