// The content of the query editor of each database. It outlives a reload of the tab.

import type { Client } from "../../api/client";
import { navigate } from "../../app/route";
import { storedEditors } from "../../app/storage";
import { drafts, useDraft } from "../../ui/hooks";
import { addToHistory, mayBeStored } from "./history";

export interface QueryDraft {
  text: string;
  /** The scope to run as, such as "@role/clerk", or "" for the user's own secret. */
  scope: string;
}

const keyOf = (client: Client) => `query ${client.path}`;

function readStored(): Map<string, QueryDraft> {
  try {
    return new Map(JSON.parse(storedEditors.get() ?? "[]"));
  } catch {
    return new Map();
  }
}

function currentDraft(client: Client): QueryDraft {
  const draft = drafts.get(keyOf(client)) as QueryDraft | undefined;
  return draft ?? readStored().get(keyOf(client)) ?? { text: "", scope: "" };
}

function change(client: Client, changes: Partial<QueryDraft>): QueryDraft {
  const draft = { ...currentDraft(client), ...changes };
  const storable = mayBeStored(client, draft.text) ? draft : { ...draft, text: "" };
  drafts.set(keyOf(client), draft);
  storedEditors.set(JSON.stringify([...readStored().set(keyOf(client), storable)]));
  return draft;
}

export function useQueryDraft(client: Client) {
  const [draft = currentDraft(client), show] = useDraft<QueryDraft>(keyOf(client));
  return [draft, (changes: Partial<QueryDraft>) => show(change(client, changes))] as const;
}

/** Show `text` in the query editor, without running it. The history keeps the earlier text. */
export function openInEditor(client: Client, text: string): void {
  const earlier = currentDraft(client).text;
  if (earlier.trim()) addToHistory(client, earlier);
  change(client, { text });
  drafts.delete(`result ${client.path}`);
  navigate(["query"]);
}
