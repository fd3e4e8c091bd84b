// The side panel that shows, edits and deletes one document. It follows other clients' changes.

import { useEffect, useState } from "preact/hooks";

import type { Client } from "../../api/client";
import {
  deleteDocument,
  readDocument,
  recreateDocument,
  saveDocument,
  type Address,
} from "../../api/documents";
import { contentOf, isForbidden, type Missing, type Version } from "../../api/stored";
import { link } from "../../app/route";
import { useUnsaved } from "../../app/session";
import { Button, Tabs } from "../../ui/controls";
import { Dialog } from "../../ui/Dialog";
import { FieldChanges } from "../../ui/Diff";
import { useAction, useLoad, useWhileShown } from "../../ui/hooks";
import { Empty, ErrorNotice, Loaded, Notice } from "../../ui/states";
import { formatFql, shortTime } from "../../values/format";
import { changes, merge } from "../../values/merge";
import { parseFields } from "../../values/parse";
import type { Fields } from "../../values/value";
import { DeletedHistory, DocumentHistory } from "./DocumentHistory";
import { FieldsEditor, Panel } from "./Panel";

const VIEWS = ["Fields", "History"] as const;
const CHANGED = "This document has changed since you opened it.";

/** Unsaved text, and the fields from which the user began. */
interface Draft {
  base: Fields;
  text: string;
  /** The latest version that was read, which outlives the document and the connection. */
  seen: Version;
}

/** The version with which the dialog opened, and the one that the user consents to delete. */
interface Deletion {
  opened: Version;
  shown: Version;
}

interface Props {
  client: Client;
  address: Address;
  /** A change of this value reloads the document. */
  revision: string;
  onChanged(): void;
  onClose(): void;
}

export function DocumentPanel({ client, address, revision, onChanged, onClose }: Props) {
  const title = `${address.collection} ${address.id}`;
  const work = { title, link: link(["data", address.collection, address.id], client.path) };
  const draft = useUnsaved<Draft>(`edit ${client.path} ${title}`, work);
  const { start, reset, isBusy, error } = useAction(work, `save ${client.path} ${title}`);
  const [view, setView] = useState<(typeof VIEWS)[number]>("Fields");
  const [doomed, setDoomed] = useState<Deletion>();
  const current = useLoad(() => readDocument(client, address), [], { poll: "cheap", revision });
  const latest = typeof current.data === "object" ? current.data : undefined;
  useEffect(
    () => void (latest && draft.value && draft.set({ ...draft.value, seen: latest })),
    [latest?.ts],
  );
  const close = useWhileShown(onClose);
  const discard = () => (draft.set(undefined), reset());
  useEffect(() => () => void (draft.value || reset()), []);
  const isMissing = typeof current.data === "string";
  useEffect(() => void (isMissing && onChanged()), [isMissing]); // Remove it from the list too.

  function edit(text: string, found: Version | Missing) {
    const { base = (found as Version).data, seen = found as Version } = draft.value ?? {};
    draft.set(text === formatFql(base) && !isBusy ? undefined : { base, text, seen });
  }

  const save = (found: Version | Missing) =>
    start(async () => {
      const sent = draft.value;
      if (!sent) return;
      const fields = parseFields(sent.text);
      try {
        current.replace(
          typeof found === "string"
            ? await recreateDocument(client, address, sent.seen, fields)
            : await saveDocument(client, address, sent.base, fields),
        );
        // Text that was typed meanwhile is an edit of the text that was saved.
        draft.set(draft.value === sent ? undefined : { ...draft.value!, base: fields });
        return "Your changes were saved.";
      } finally {
        onChanged();
      }
    });

  async function remove({ opened, shown }: Deletion) {
    try {
      await deleteDocument(client, address, shown);
      discard();
      close();
    } catch (problem) {
      const found = await readDocument(client, address).catch(() => shown);
      setDoomed(typeof found === "object" ? { opened, shown: found } : undefined);
      throw problem;
    } finally {
      onChanged();
    }
  }

  const editor = (found: Version | Missing) => (
    <>
      <FieldsEditor
        text={draft.value?.text ?? formatFql((found as Version).data)}
        onChange={(text) => edit(text, found)}
        onSubmit={() => typeof found !== "string" && save(found)}
        error={error}
      />
      {draft.value && !isBusy && (
        <OtherChange
          draft={draft.value}
          found={found}
          onResolve={(next) => (draft.set(next), reset())}
        />
      )}
      <ErrorNotice error={error} />
      <div class="toolbar bottom">
        {typeof found !== "string" && (
          <Button
            kind="quiet"
            icon="trash"
            disabled={isBusy}
            onClick={() => setDoomed({ opened: found, shown: found })}
          >
            Delete
          </Button>
        )}
        <small class="stats end" role="status">
          {draft.value ? "Unsaved changes" : ""}
        </small>
        <Button disabled={!draft.value || isBusy} onClick={discard}>
          Discard
        </Button>
        <Button kind="primary" disabled={!draft.value || isBusy} onClick={() => save(found)}>
          {typeof found === "string" ? "Create it again" : "Save"}
        </Button>
      </div>
    </>
  );

  return (
    <Panel title={title} onClose={onClose}>
      <Loaded state={current} fallback={draft.value?.seen}>
        {(found) =>
          typeof found !== "string" ? (
            <>
              <div class="toolbar">
                <Tabs
                  label="Document view"
                  options={VIEWS}
                  selected={view}
                  onSelect={(next) => (setView(next), current.reload())}
                />
                <small class="stats end" title={found.ts}>
                  <span>Changed {shortTime(found.ts)} UTC</span>
                  {found.ttl && <span>Expires {shortTime(found.ttl)} UTC</span>}
                </small>
              </div>
              {view === "Fields" ? (
                editor(found)
              ) : (
                <DocumentHistory client={client} address={address} latest={found} />
              )}
            </>
          ) : draft.value ? (
            <>
              {null /* in place of the tabs, so that the editor keeps its focus and its history */}
              {editor(found)}
            </>
          ) : isForbidden(found) ? (
            <Empty icon="key" title="No permission">
              Your secret may not read this document.
            </Empty>
          ) : view === "History" ? (
            <DeletedHistory client={client} address={address} />
          ) : (
            <Empty icon="file" title="Document not found">
              It was deleted, has expired or never existed.
              <p class="examples">
                <Button icon="clock" onClick={() => setView("History")}>
                  History
                </Button>
              </p>
            </Empty>
          )
        }
      </Loaded>
      {doomed && (
        <Dialog
          title="Delete this document?"
          action={{ label: "Delete", isDestructive: true, run: () => remove(doomed) }}
          onClose={() => setDoomed(undefined)}
        >
          <p>
            Document {address.id} will be deleted from {address.collection}.
            {doomed.shown.ts !== doomed.opened.ts && " It now has these changes:"}
          </p>
          {doomed.shown.ts !== doomed.opened.ts && (
            <FieldChanges before={contentOf(doomed.opened)} after={contentOf(doomed.shown)} />
          )}
        </Dialog>
      )}
    </Panel>
  );
}

function parsedOrBase({ base, text }: Draft): Fields {
  try {
    return parseFields(text);
  } catch {
    return base; // The user is still typing, and a save reports the error.
  }
}

/** The change that another client has made since the user began to edit. */
function OtherChange(props: { draft: Draft; found: Version | Missing; onResolve(d: Draft): void }) {
  const { draft, found, onResolve } = props;
  if (typeof found === "string") {
    const event = isForbidden(found) ? "Your secret may no longer read it." : "It was deleted.";
    return (
      <Notice tone="warning">
        {CHANGED} {event} Your text is not saved.
      </Notice>
    );
  }
  if (changes(draft.base, found.data).size === 0) return null;
  const [own, other] = [parsedOrBase(draft), found.data];
  const { conflicts } = merge(draft.base, own, other);
  const prefer = (first: Fields, second: Fields) => () =>
    onResolve({ ...draft, base: other, text: formatFql(merge(draft.base, first, second).merged) });
  return (
    <Notice tone={conflicts.length ? "warning" : "info"}>
      <div>
        <p>
          {CHANGED}{" "}
          {conflicts.length
            ? `You both changed ${conflicts.join(", ")}. Either choice keeps all other changes.`
            : "Saving keeps this change too:"}
        </p>
        {conflicts.length > 0 && (
          <p class="buttons">
            <Button onClick={prefer(own, other)}>Keep my values</Button>
            <Button onClick={prefer(other, own)}>Keep their values</Button>
          </p>
        )}
        <FieldChanges before={draft.base} after={other} />
      </div>
    </Notice>
  );
}
