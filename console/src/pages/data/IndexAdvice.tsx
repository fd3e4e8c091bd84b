// The notice that names the index for a slow selection, and offers to create it.

import { useState } from "preact/hooks";

import { createIndex } from "../../api/browse";
import type { Client } from "../../api/client";
import type { IndexedField } from "../../api/schema";
import { pathText } from "../../browse/fields";
import { idealIndex, type IndexShape, type Outline, type Selection } from "../../browse/selection";
import { Button } from "../../ui/controls";
import { Dialog } from "../../ui/Dialog";
import { Notice } from "../../ui/states";

function fieldText({ path, mva, descending }: IndexedField): string {
  if (descending) return `desc(${pathText(path)})`;
  return mva ? `mva(${pathText(path)})` : pathText(path);
}

function indexText(index: IndexShape): string {
  const parts = (["terms", "values", "text"] as const)
    .filter((part) => index[part].length)
    .map((part) => `${part} [${index[part].map(fieldText).join(", ")}]`);
  return `index ${index.name} { ${parts.join("; ")} }`;
}

interface Props {
  client: Client;
  outline: Outline;
  selection: Selection;
  onCreated(): void;
}

export function IndexAdvice({ client, outline, selection, onCreated }: Props) {
  const [isCreating, setCreating] = useState(false);
  const index = idealIndex(selection, outline);
  if (!index) {
    if (!selection.filters.length) return null;
    return (
      <Notice tone="warning">
        No index can serve these conditions. Add a filter with "is", or with a range of numbers or
        times.
      </Notice>
    );
  }
  if ("status" in index) {
    if (index.status === "complete" && !index.staged && index.queryable) return null;
    return (
      <Notice tone="warning">
        <p>
          <code>{index.definition}</code> would help, but it is not ready. See the Indexes view.
        </p>
      </Notice>
    );
  }
  const create = () => createIndex(client, outline.name, index).then(onCreated);
  return (
    <>
      <Notice tone="warning">
        <p>
          This query may read the whole collection.{" "}
          {index.text.length ? "The search box would be faster with" : "It would be faster with"}{" "}
          <code>{indexText(index)}</code>
        </p>
        <Button onClick={() => setCreating(true)}>Create the index</Button>
      </Notice>
      {isCreating && (
        <Dialog
          title={`Add an index to ${outline.name}?`}
          action={{ label: "Create", run: create }}
          onClose={() => setCreating(false)}
        >
          <code>{indexText(index)}</code>
          <p>
            It is built in the background, takes disk space and makes writes slower. If you keep the
            schema in files, add this line there too, or the next push removes the index.
          </p>
        </Dialog>
      )}
    </>
  );
}
