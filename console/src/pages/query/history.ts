// The queries that were run in this tab since signing in, newest first.

import type { Client } from "../../api/client";
import { storedHistory } from "../../app/storage";

const ENTRIES_MAX = 100;
const QUERY_CHARACTERS_MAX = 20_000;
// The secret of a key or token, a JWT, or a call that takes a password.
const CONFIDENTIAL = /\bfn[\w-]{30,}|\beyJ[\w-]+\.|password|\.\s*(login|verify)\s*\(/i;

export interface Entry {
  query: string;
  database: string;
  timeMs: number;
}

export function readHistory(): Entry[] {
  try {
    const entries: Entry[] = JSON.parse(storedHistory.get() ?? "[]");
    return entries.filter((entry) => typeof entry.query === "string");
  } catch {
    return [];
  }
}

/** Return whether a query is short enough to store, and seems to have no secret or password. */
export function mayBeStored(client: Client, query: string): boolean {
  if (query.length > QUERY_CHARACTERS_MAX) return false;
  return !client.isSecretIn(query) && !CONFIDENTIAL.test(query);
}

export function addToHistory(client: Client, query: string): void {
  if (!mayBeStored(client, query)) return;
  const database = client.path.join("/");
  const others = readHistory().filter((each) => each.query !== query || each.database !== database);
  const entries = [{ query, database, timeMs: Date.now() }, ...others];
  storedHistory.set(JSON.stringify(entries.slice(0, ENTRIES_MAX)));
}

export function clearHistory(): void {
  storedHistory.set(null);
}
