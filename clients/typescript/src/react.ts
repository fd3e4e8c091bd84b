// A React hook for live queries, which is the entry point `faunadb-client/react`.

import { useEffect, useMemo, useRef, useSyncExternalStore } from "react";

import type { Client } from "./client.js";
import type { LiveQuery, LiveState } from "./live.js";
import type { Query } from "./template.js";

export interface LiveQueryOptions {
  /** Whether to keep the data of the previous query until a changed one has its first result. */
  keepPreviousData?: boolean | undefined;
}

const SKIPPED: LiveState<never> = { isCurrent: false };
const subscribeToNothing = () => () => {};

/**
 * Return the state of a live query, and render again whenever it changes.
 *
 * The query is compared by its text and its values, so it may be written in the component. Hooks
 * with the same client advance together. On a server, or if the query is null, the state has no
 * result. Data is never kept from another client, which may be that of another user.
 */
export function useLiveQuery<T>(
  client: Client,
  query: Query<T> | null,
  { keepPreviousData }: LiveQueryOptions = {},
): LiveState<T> {
  const shown = useRef<{ client: Client; live: LiveQuery<T> | null }>({ client, live: null });
  const previous = keepPreviousData && shown.current.client === client ? shown.current.live : null;
  const candidate = query && client.live(query, { placeholder: previous?.state.data });
  const live = useMemo(() => candidate, [client, candidate?.key]);
  useEffect(() => void (shown.current = { client, live }), [client, live]);
  const getState = () => live?.state ?? SKIPPED;
  return useSyncExternalStore(live?.subscribe ?? subscribeToNothing, getState, getState);
}
