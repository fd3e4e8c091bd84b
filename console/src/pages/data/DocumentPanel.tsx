// The side panel that shows, edits and deletes one document.

import type { ComponentChildren } from "preact";
import { useMemo, useRef, useState } from "preact/hooks";

import { readDefinitions } from "../../api/browse";
import type { Client } from "../../api/client";
import {
  createDocument,
  deleteDocument,
  isConflict,
  readDocument,
  saveDocument,
  type Address,
  type Version,
} from "../../api/documents";
import { documentTemplate } from "../../browse/fields";
import { Editor } from "../../editor/Editor";
import { Button, Tabs } from "../../ui/controls";
import { Dialog } from "../../ui/Dialog";
import { useAction, useDraft, useLoad, useUnloadWarning } from "../../ui/hooks";
import { Empty, ErrorNotice, Loaded, Notice } from "../../ui/states";
import { formatFql, shortTime } from "../../values/format";
import { ParseError, parseFields } from "../../values/parse";
import { DocumentHistory, VersionDiff } from "./DocumentHistory";

const VIEWS = ["Fields", "History"] as const;
const CHANGED = "This document has changed since you opened it.";

function Panel(props: { title: string; onClose(): void; children: ComponentChildren }) {
  return (
    <aside class="panel" aria-label="Document">
      <div class="toolbar">
        <h2>{props.title}</h2>
        <Button kind="quiet" icon="close" label="Close" onClick={props.onClose} />
      </div>
      {props.children}
    </aside>
  );
}

interface FieldsEditorProps {
  text: string;
  onChange(text: string): void;
  onSubmit(text: string): void;
  error?: Error;
  focusAt?: number;
}

function FieldsEditor({ text, onChange, onSubmit, error, focusAt }: FieldsEditorProps) {
  const latest = useRef(text); // the shortcut can arrive before the next render
  latest.current = text;
  const offset = error instanceof ParseError ? error.offset : undefined;
  return (
    <Editor
      label="Document fields"
      text={text}
      onChange={(next) => onChange((latest.current = next))}
      onSubmit={() => onSubmit(latest.current)}
      problems={
        offset === undefined ? [] : [{ message: error!.message, from: offset, to: offset + 1 }]
      }
      focusAt={focusAt}
    />
  );
}

interface NewProps {
  client: Client;
  collection: string;
  onCreated(id: string): void;
  onClose(): void;
}

export function NewDocumentPanel(props: NewProps) {
  const { client, collection, onClose } = props;
  const template = useLoad(
    async () => documentTemplate((await readDefinitions(client, collection)).stored),
    [],
  );
  return (
    <Panel title="New document" onClose={onClose}>
      <Loaded state={template}>{(text) => <NewFields {...props} template={text} />}</Loaded>
    </Panel>
  );
}

function NewFields({ client, collection, onCreated, template }: NewProps & { template: string }) {
  const [text = template, setText] = useDraft<string>(`new ${client.path} ${collection}`);
  const { start, isBusy, error } = useAction();
  const create = (fields: string) =>
    start(async () => {
      const id = await createDocument(client, collection, parseFields(fields));
      setText(undefined);
      onCreated(id);
    });
  return (
    <>
      <FieldsEditor text={text} onChange={setText} onSubmit={create} error={error} focusAt={4} />
      <ErrorNotice error={error} />
      <div class="toolbar bottom">
        <small class="stats">
          <code>{'{ name: "Ada", born: Date("1815-12-10") }'}</code>
        </small>
        <Button kind="primary" disabled={isBusy} onClick={() => create(text)}>
          Create
        </Button>
      </div>
    </>
  );
}

interface Props {
  client: Client;
  address: Address;
  onChanged(): void;
  onClose(): void;
}

export function DocumentPanel(props: Props) {
  const { client, address, onClose } = props;
  const [view, setView] = useState<(typeof VIEWS)[number]>("Fields");
  const current = useLoad(() => readDocument(client, address), []);
  return (
    <Panel title={`${address.collection} ${address.id}`} onClose={onClose}>
      <Loaded state={current}>
        {(version) =>
          version ? (
            <>
              <div class="toolbar">
                <Tabs label="Document view" options={VIEWS} selected={view} onSelect={setView} />
                <small class="stats end" title={version.ts}>
                  <span>Changed {shortTime(version.ts)} UTC</span>
                  {version.ttl && <span>Expires {shortTime(version.ttl)} UTC</span>}
                </small>
              </div>
              {view === "Fields" ? (
                <Fields
                  {...props}
                  version={version}
                  isLoading={current.isLoading}
                  reload={current.reload}
                />
              ) : (
                <DocumentHistory
                  key={version.ts}
                  client={client}
                  address={address}
                  latest={version}
                />
              )}
            </>
          ) : (
            <Empty icon="file" title="Document not found">
              It does not exist, or your secret may not read it.
            </Empty>
          )
        }
      </Loaded>
    </Panel>
  );
}

/** Unsaved text, and the version on which it is based. */
interface Draft {
  base: Version;
  text: string;
}

function Fields(props: Props & { version: Version; isLoading: boolean; reload(): void }) {
  const { client, address, version, isLoading, reload, onChanged, onClose } = props;
  const [draft, setDraft] = useDraft<Draft>(
    `edit ${client.path} ${address.collection} ${address.id}`,
  );
  const [isDeleting, setDeleting] = useState(false);
  const { start, isBusy, error } = useAction();
  const saved = useMemo(() => formatFql(version.data), [version]);
  const base = draft?.base ?? version;
  const isStale = base.ts !== version.ts;
  useUnloadWarning(draft !== undefined);

  const save = (text: string) =>
    start(async () => {
      if (text === saved) return;
      try {
        await saveDocument(client, address, base, parseFields(text));
        setDraft(undefined);
      } catch (failure) {
        if (!isConflict(failure)) throw failure;
      }
      onChanged();
      reload();
    });

  async function remove() {
    try {
      await deleteDocument(client, address, version);
    } catch (failure) {
      if (!isConflict(failure)) throw failure;
      reload();
      setDeleting(false);
      return start(() => Promise.reject(new Error(`${CHANGED} It was not deleted.`)));
    }
    setDraft(undefined);
    onChanged();
    onClose();
  }

  return (
    <>
      <FieldsEditor
        text={draft?.text ?? saved}
        onChange={(text) => setDraft(text === saved ? undefined : { base, text })}
        onSubmit={save}
        error={error}
      />
      {draft && isStale && (
        <Notice tone="warning">
          <div>
            <p>{CHANGED} Your edit is not saved. This is the other change:</p>
            <VersionDiff before={base} after={version} />
            <Button onClick={() => setDraft({ ...draft, base: version })}>
              Keep my text instead
            </Button>
          </div>
        </Notice>
      )}
      <ErrorNotice error={error} />
      <div class="toolbar bottom">
        <Button kind="quiet" icon="trash" onClick={() => setDeleting(true)}>
          Delete
        </Button>
        <small class="stats end" role="status">
          {draft ? "Unsaved changes" : ""}
        </small>
        <Button disabled={!draft || isBusy} onClick={() => start(async () => setDraft(undefined))}>
          Discard
        </Button>
        <Button
          kind="primary"
          disabled={!draft || isBusy || isLoading || isStale}
          onClick={() => save(draft!.text)}
        >
          Save
        </Button>
      </div>
      {isDeleting && (
        <Dialog
          title="Delete this document?"
          action={{ label: "Delete", isDestructive: true, run: remove }}
          onClose={() => setDeleting(false)}
        >
          <p>
            Document {address.id} will be deleted from {address.collection}.
          </p>
        </Dialog>
      )}
    </>
  );
}
