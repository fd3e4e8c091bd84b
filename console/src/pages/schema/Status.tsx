// The state of the schema: the staged change, the index builds, their failures and duplicates.

import { useState } from "preact/hooks";

import type { Client } from "../../api/client";
import {
  finishStaged,
  isInProgress,
  readStaged,
  type Duplicates,
  type Index,
  type Staged,
} from "../../api/schema";
import { Button } from "../../ui/controls";
import { Dialog } from "../../ui/Dialog";
import { MarkedLines } from "../../ui/Diff";
import { useAction } from "../../ui/hooks";
import { DatabaseName, ErrorNotice, ListNotice, Notice } from "../../ui/states";
import { countText } from "../../values/format";
import { commitAsShown, prepareCommit } from "./push";
import { DecisionDialog } from "./Review";

const STAGED_STATES = {
  pending: "A schema is staged, and is not ready yet.",
  ready: "A staged schema is ready to commit.",
  failed: "A schema is staged, but it cannot be committed.",
};

const nameOf = ({ definition, collection }: Index) => `${definition} of ${collection}`;

function progressText(index: Index): string {
  const done = `${countText(index.documents_indexed ?? 0, "document")} done`;
  return `${nameOf(index)}: ${index.searching ? "searching for duplicates" : done}`;
}

function duplicatesText({ constraint, collection, staged, count, examples }: Duplicates): string {
  const text = `${constraint} of ${collection}${staged ? " (staged)" : ""}`;
  return `${text}: ${countText(count, "duplicate value")}${examples ? ` (${examples})` : ""}`;
}

export function IndexNotices({ indexes, staged }: { indexes: Index[]; staged: Staged }) {
  const failed = indexes.filter((index) => index.status === "failed" && !index.staged);
  return (
    <>
      <ListNotice
        tone="info"
        title="In progress:"
        items={[...new Set(indexes.filter(isInProgress).map(progressText))]}
      />
      <ListNotice
        tone="danger"
        title="These builds have failed. Correct the cause, remove the index, and add it again:"
        items={failed.map((index) => `${nameOf(index)}: ${index.failure}`)}
      />
      <ListNotice
        tone="warning"
        title={
          "Duplicates at the last count. After removing them, count again with the query " +
          "COLLECTION.definition.update({}):"
        }
        items={(staged.duplicates ?? []).map(duplicatesText)}
      />
    </>
  );
}

interface StagedProps {
  client: Client;
  staged: Staged;
  /** True while a push from this tab waits to commit it. */
  isPushing: boolean;
  mayChange: boolean;
  onFinished(message: string): void;
}

export function StagedNotice({ client, staged, isPushing, mayChange, onFinished }: StagedProps) {
  // A dialog keeps the status that it opened with, so consent covers only what it shows.
  const [asked, setAsked] = useState<{ action: "commit" | "abandon"; shown: Staged }>();
  const actions = { commit: useAction(), abandon: useAction() };
  const ask = (action: "commit" | "abandon", read: typeof readStaged) => () =>
    actions[action].start(async () => setAsked({ action, shown: await read(client) }));
  const close = () => setAsked(undefined);
  async function commit() {
    await commitAsShown(client, asked!.shown, (shown) => setAsked({ action: "commit", shown }));
    onFinished("The staged schema was committed.");
  }
  async function abandon() {
    await finishStaged(client, asked!.shown, "abandon");
    onFinished("The staged schema was abandoned. The active schema is unchanged.");
  }
  const isAwaited = isPushing && staged.status !== "failed";
  return (
    <>
      {staged.status !== "none" && (
        <Notice tone={staged.status === "failed" ? "warning" : "info"}>
          <div>
            <p>
              {STAGED_STATES[staged.status]}{" "}
              {isAwaited ? "Keep this tab open, and it is committed." : "It is not in force."}{" "}
              <DatabaseName />
            </p>
            {staged.pending_summary && <pre>{staged.pending_summary}</pre>}
          </div>
          {mayChange && <Button onClick={ask("abandon", readStaged)}>Abandon</Button>}
          {mayChange && staged.status === "ready" && !isPushing && (
            <Button disabled={actions.commit.isBusy} onClick={ask("commit", prepareCommit)}>
              Commit
            </Button>
          )}
        </Notice>
      )}
      <ErrorNotice error={actions.commit.error ?? actions.abandon.error} />
      {asked?.action === "commit" && asked.shown.status === "ready" && (
        <DecisionDialog
          title="Commit the staged schema?"
          decision={asked.shown}
          label="Commit"
          run={commit}
          onClose={close}
        />
      )}
      {asked?.action === "abandon" && (
        <Dialog
          title="Abandon the staged schema?"
          isWide
          action={{
            label: "Abandon",
            isDestructive: true,
            run: abandon,
          }}
          onClose={close}
        >
          <p>These staged changes will be discarded:</p>
          <MarkedLines text={asked.shown.diff || "No definition changes."} />
        </Dialog>
      )}
    </>
  );
}
