// The button and the dialog that save a result as a file.

import { useState } from "preact/hooks";

import type { Client } from "../api/client";
import { MEGABYTES_MAX, readRows, ROWS_MAX, type Rows } from "../api/download";
import { formatCsv } from "../values/csv";
import { countText, formatJsonLine } from "../values/format";
import type { Value } from "../values/value";
import { Button } from "./controls";
import { Dialog } from "./Dialog";
import { useLoad } from "./hooks";
import { ErrorNotice, FailureNotice, Notice } from "./states";

const FORMATS = {
  CSV: formatCsv,
  JSON: (rows: Value[]) => `[${rows.map((row) => `\n  ${formatJsonLine(row)}`).join(",")}\n]\n`,
};
type Format = keyof typeof FORMATS;

interface Props {
  client: Client;
  /** The name of the file, without its extension. */
  name: string;
  source: Rows;
}

function saveFile(name: string, text: string): void {
  const href = URL.createObjectURL(new Blob([text]));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  URL.revokeObjectURL(href);
}

function DownloadDialog({ client, name, source, onClose }: Props & { onClose(): void }) {
  const [request, setRequest] = useState<{ format: Format }>();
  const [count, setCount] = useState(0);
  const saved = useLoad(
    async (signal) => {
      if (!request) return undefined;
      setCount(0);
      const { rows, isComplete, failures } = await readRows(client, source, setCount, signal);
      const file = `${name}${isComplete ? "" : "-partial"}.${request.format.toLowerCase()}`;
      saveFile(file, FORMATS[request.format](rows));
      return { file, isComplete, failures, count: rows.length };
    },
    [request],
  );
  const isBusy = !!request && saved.isLoading;
  return (
    <Dialog title="Download" onClose={onClose}>
      <p>
        The file has all pages, up to {countText(ROWS_MAX, "row")} or {MEGABYTES_MAX} MB. For more,
        or to keep the type of every value, use <code>faunadb export</code>.
      </p>
      <p>
        Open a CSV file with the comma as its separator, and import IDs as text, because a
        spreadsheet rounds numbers of more than 15 digits. Text that could become a formula gets an
        apostrophe. JSON keeps all text as it is.
      </p>
      <p class="buttons">
        {(["CSV", "JSON"] as const).map((format) => (
          <Button icon="download" disabled={isBusy} onClick={() => setRequest({ format })}>
            {format}
          </Button>
        ))}
      </p>
      {isBusy && <Notice tone="neutral">Read {countText(count, "row")}. Close to cancel.</Notice>}
      {!isBusy && saved.data && (
        <Notice tone={saved.data.isComplete ? "success" : "warning"}>
          Saved {countText(saved.data.count, "row")} as {saved.data.file}.
          {!saved.data.isComplete && " The other rows exceed the limit and are missing."}
        </Notice>
      )}
      {!isBusy && <FailureNotice failures={saved.data?.failures} />}
      <ErrorNotice error={saved.error} />
    </Dialog>
  );
}

export function Download(props: Props) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button kind="quiet" icon="download" label="Download" onClick={() => setOpen(true)} />
      {isOpen && <DownloadDialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}
