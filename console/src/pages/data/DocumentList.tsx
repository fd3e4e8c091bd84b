// The documents of a collection, one page at a time.

import { useState } from "preact/hooks";

import type { Client } from "../../api/client";
import { PAGE_SIZE, readPage } from "../../api/documents";
import { Button } from "../../ui/controls";
import { useLoad } from "../../ui/hooks";
import { Empty, Loaded } from "../../ui/states";
import { ValueTable } from "../../ui/ValueTable";
import { fieldsOf, textOf } from "../../values/value";

interface Props {
  client: Client;
  collection: string;
  selectedId?: string;
  /** A change of this number reloads the page. */
  revision: number;
}

export function DocumentList({ client, collection, selectedId, revision }: Props) {
  // The ID at which each page after the first begins.
  const [starts, setStarts] = useState<string[]>([]);
  const page = useLoad(() => readPage(client, collection, starts.at(-1)), [starts, revision]);
  const next = page.data?.[PAGE_SIZE];

  return (
    <>
      <Loaded state={page}>
        {(documents) =>
          documents.length ? (
            <ValueTable
              label="Documents"
              rows={documents.slice(0, PAGE_SIZE)}
              selectedId={selectedId}
            />
          ) : (
            <Empty icon="file" title="No documents">
              There are none here that your secret may read.
            </Empty>
          )
        }
      </Loaded>
      <div class="toolbar bottom">
        <Button kind="quiet" icon="refresh" disabled={page.isLoading} onClick={page.reload}>
          Refresh
        </Button>
        <span class="stats">Page {starts.length + 1}</span>
        <Button
          disabled={page.isLoading || !starts.length}
          onClick={() => setStarts(starts.slice(0, -1))}
        >
          Previous
        </Button>
        <Button
          disabled={page.isLoading || !next}
          onClick={() => setStarts([...starts, textOf(fieldsOf(next).get("id"))])}
        >
          Next
        </Button>
      </div>
    </>
  );
}
