// The side panel that creates a document.

import { readDefinitions } from "../../api/browse";
import type { Client } from "../../api/client";
import { createDocument } from "../../api/documents";
import { link } from "../../app/route";
import { useUnsaved } from "../../app/session";
import { documentTemplate } from "../../browse/fields";
import { Button } from "../../ui/controls";
import { useAction, useLoad, useWhileShown } from "../../ui/hooks";
import { ErrorNotice, Loaded } from "../../ui/states";
import { parseFields } from "../../values/parse";
import { FieldsEditor, Panel } from "./Panel";

export const NEW_DOCUMENT = "new"; // in place of an ID, which is a number

interface Props {
  client: Client;
  collection: string;
  onCreated(id: string): void;
  onClose(): void;
}

export function NewDocumentPanel({ client, collection, onCreated, onClose }: Props) {
  const key = `new ${client.path} ${collection}`;
  const work = {
    title: `New document in ${collection}`,
    link: link(["data", collection, NEW_DOCUMENT], client.path),
  };
  const draft = useUnsaved<string>(key, work);
  const { start, reset, isBusy, error } = useAction(work, `create ${key}`);
  const show = useWhileShown(onCreated);
  const template = useLoad(
    async () => documentTemplate((await readDefinitions(client, collection)).stored),
    [],
  );

  const create = () =>
    start(async () => {
      const sent = draft.value;
      const id = await createDocument(
        client,
        collection,
        parseFields(sent ?? template.data ?? "{}"),
      );
      if (draft.value === sent) draft.set(undefined);
      show(id);
      return `Document ${id} was created.`;
    });

  return (
    <Panel title="New document" onClose={onClose}>
      <Loaded state={template} fallback={draft.value === undefined ? undefined : "{}"}>
        {(initial) => (
          <>
            <FieldsEditor
              text={draft.value ?? initial}
              onChange={(text) => draft.set(text === initial ? undefined : text)}
              onSubmit={create}
              error={error}
              focusAt={4}
            />
            <ErrorNotice error={error} />
            <div class="toolbar bottom">
              <small class="stats">
                <code>{'{ name: "Ada", born: Date("1815-12-10") }'}</code>
              </small>
              <Button
                disabled={draft.value === undefined || isBusy}
                onClick={() => (draft.set(undefined), reset())}
              >
                Discard
              </Button>
              <Button kind="primary" disabled={isBusy} onClick={create}>
                Create
              </Button>
            </div>
          </>
        )}
      </Loaded>
    </Panel>
  );
}
