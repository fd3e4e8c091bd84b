// The content of the query editor of each database. It outlives a reload of the tab.

import { useLayoutEffect } from "preact/hooks";

import type { Client, QueryResult } from "../../api/client";
import { link, navigate } from "../../app/route";
import { session, useSlot, type Slot } from "../../app/session";
import { entriesIn, storedEditors, storeEntry } from "../../app/storage";
import type { Choices } from "../../ui/Columns";
import type { Page } from "../../values/value";
import { addToHistory, mayBeStored } from "./history";

export interface QueryDraft {
  text: string;
  /** The scope to run as, such as "@role/clerk", or "" for the user's own secret. */
  scope: string;
  /** True if the user has typed the text, and has not run it since. */
  isUnsaved?: boolean;
}

const keyOf = (client: Client) => `query ${client.path}`;

export const workOf = (client: Client) => ({ title: "Query", link: link(["query"], client.path) });

export interface Shown {
  /** The client that has the privileges with which the result was read. */
  client: Client;
  result: QueryResult;
  /** The time at which the query ran. */
  time: Date;
  /** The rows of all pages that were loaded, and the number of those before the last page. */
  loaded: Slot<{ page: Page | undefined; firstNewRow: number }>;
  choices: Slot<Choices>;
}

export const resultOf = (client: Client) =>
  session.slot<Shown | null>(`result ${client.path}`, null);

function draftOf(client: Client): Slot<QueryDraft> {
  const stored = entriesIn<QueryDraft>(storedEditors).get(keyOf(client));
  return session.slot(keyOf(client), stored ?? { text: "", scope: "" });
}

export function changeDraft(client: Client, changes: Partial<QueryDraft>): void {
  const slot = draftOf(client);
  const draft = { ...slot.value, ...changes };
  slot.set(draft);
  const isStored = mayBeStored(client, draft.text);
  const isAtRisk = (draft.isUnsaved || !isStored) && draft.text.trim();
  session.track(slot, isAtRisk ? workOf(client) : undefined);
  storeEntry(storedEditors, keyOf(client), isStored ? draft : { ...draft, text: "" });
}

export function useQueryDraft(client: Client): Slot<QueryDraft> {
  useLayoutEffect(() => changeDraft(client, {}), []); // Track the text that a reload has kept.
  return useSlot(draftOf(client));
}

/** Replace the editor's text. Unsaved text moves to the history, or else stays as a comment. */
export function replaceQuery(client: Client, text: string): void {
  const { text: earlier, isUnsaved } = draftOf(client).value;
  if (!isUnsaved || !earlier.trim()) return changeDraft(client, { text, isUnsaved: false });
  addToHistory(client, earlier);
  if (mayBeStored(client, earlier)) return changeDraft(client, { text, isUnsaved: false });
  changeDraft(client, { text: `${earlier.replace(/^/gm, "// ")}\n${text}` });
}

/** Show `text` in the query editor, without running it. */
export function openInEditor(client: Client, text: string): void {
  replaceQuery(client, text);
  resultOf(client).set(null);
  navigate(["query"]);
}
