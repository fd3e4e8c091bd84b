// The browser for collections and their documents.

import { useRef, useState } from "preact/hooks";

import type { Client } from "../../api/client";
import { createCollection, readCollections } from "../../api/documents";
import { link, navigate } from "../../app/route";
import { Button, Form, Tabs } from "../../ui/controls";
import { IDENTIFIER_RULE, NameDialog } from "../../ui/Dialog";
import { useLoad, useWhileShown } from "../../ui/hooks";
import { Icon } from "../../ui/Icon";
import { Empty, Loaded } from "../../ui/states";
import { clockText } from "../../values/format";
import type { PageProps } from "../page";
import { DocumentList } from "./DocumentList";
import { DocumentPanel } from "./DocumentPanel";
import { Indexes } from "./Indexes";
import { LiveEvents } from "./LiveEvents";
import { NEW_DOCUMENT, NewDocumentPanel } from "./NewDocumentPanel";

const VIEWS = ["Documents", "Indexes", "Live events"] as const;

export function DataPage({ client, parts }: PageProps) {
  const names = useLoad(() => readCollections(client), [], { poll: "costly" });
  const first = useRef<string | undefined>(undefined); // It stays open if another one appears.
  first.current ??= names.data?.keys().next().value;
  const [dialog, setDialog] = useState<"create" | "open">();
  const [collection = first.current, id] = parts;
  const show = useWhileShown(navigate);
  const close = () => setDialog(undefined);

  async function create(name: string) {
    await createCollection(client, name);
    names.reload();
    show(["data", name]);
  }

  return (
    <div class="columns">
      <nav class="list" aria-label="Collections">
        <div class="toolbar">
          <h2>Collections</h2>
          <Button
            kind="quiet"
            icon="plus"
            label="New collection"
            onClick={() => setDialog("create")}
          />
        </div>
        <div class="scroll">
          {[...(names.data?.keys() ?? [])].map((name) => (
            <a
              key={name}
              href={link(["data", name])}
              aria-current={name === collection}
              title={name}
            >
              <Icon name="table" />
              <span>{name}</span>
            </a>
          ))}
        </div>
        {names.asOf && <small class="table-note">As of {clockText(names.asOf)}</small>}
      </nav>
      {collection ? (
        <Collection
          key={collection}
          client={client}
          collection={collection}
          definition={names.data?.get(collection)}
          id={id}
        />
      ) : (
        <div class="stack">
          <Loaded state={names}>
            {() => (
              <Empty icon="table" title="No collections">
                <p>This database has none, or your secret's role may not list them.</p>
                <p class="examples">
                  <Button kind="primary" onClick={() => setDialog("create")}>
                    Create a collection
                  </Button>
                  <Button onClick={() => setDialog("open")}>Open one by name</Button>
                </p>
              </Empty>
            )}
          </Loaded>
        </div>
      )}
      {dialog === "create" && (
        <NameDialog
          title="New collection"
          rule={IDENTIFIER_RULE}
          onSubmit={create}
          onClose={close}
        />
      )}
      {dialog === "open" && (
        <NameDialog
          title="Open a collection"
          label="Open"
          onSubmit={async (name) => navigate(["data", name])}
          onClose={close}
        />
      )}
    </div>
  );
}

interface CollectionProps {
  client: Client;
  collection: string;
  definition?: string;
  id?: string;
}

function Collection({ client, collection, definition, id }: CollectionProps) {
  const [view, setView] = useState<(typeof VIEWS)[number]>("Documents");
  const [sought, setSought] = useState("");
  const [refreshes, setRefreshes] = useState(0);
  const refresh = () => setRefreshes((each) => each + 1);
  const revision = `${refreshes} ${definition}`;
  const open = (...document: string[]) => navigate(["data", collection, ...document]);

  return (
    <>
      <div class="stack">
        <div class="toolbar">
          <h1>{collection}</h1>
          <Tabs label="View" options={VIEWS} selected={view} onSelect={setView} />
          <Form class="find" onSubmit={() => open(sought)}>
            <input
              type="text"
              aria-label="Find by ID"
              placeholder="Find by ID"
              title="A document's ID is a number."
              pattern="-?[0-9]{1,19}"
              required
              value={sought}
              onInput={(event) => setSought(event.currentTarget.value.trim())}
            />
          </Form>
          <Button icon="plus" label="New document" onClick={() => open(NEW_DOCUMENT)}>
            {!id && "New document"}
          </Button>
        </div>
        {view === "Documents" && (
          <DocumentList
            client={client}
            collection={collection}
            selectedId={id}
            revision={revision}
            onRefresh={refresh}
            onIndexCreated={() => setView("Indexes")}
          />
        )}
        {view === "Indexes" && <Indexes client={client} collection={collection} />}
        {view === "Live events" && <LiveEvents client={client} collection={collection} />}
      </div>
      {id === NEW_DOCUMENT ? (
        <NewDocumentPanel
          client={client}
          collection={collection}
          onCreated={(created) => (refresh(), open(created))}
          onClose={() => open()}
        />
      ) : (
        id && (
          <DocumentPanel
            key={id}
            client={client}
            address={{ collection, id }}
            revision={revision}
            onChanged={refresh}
            onClose={() => open()}
          />
        )
      )}
    </>
  );
}
