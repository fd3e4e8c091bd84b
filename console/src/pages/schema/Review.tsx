// The confirmation of a push, and the controls for a staged schema.

import { useState } from "preact/hooks";

import type { Client } from "../../api/client";
import {
  finishStaged,
  pushSchema,
  type Files,
  type Review,
  type Schema,
  type Staged,
} from "../../api/schema";
import { Button } from "../../ui/controls";
import { Dialog } from "../../ui/Dialog";
import { Diff, MarkedLines } from "../../ui/Diff";
import { Notice } from "../../ui/states";

const STAGED_STATES = {
  pending: "A schema is staged, and its indexes are being built.",
  ready: "A staged schema is ready to commit.",
  failed: "A schema is staged, but it cannot be committed.",
};

export function changedFiles(before: Files, after: Files): string[] {
  const names = new Set([...before.keys(), ...after.keys()]);
  return [...names].filter((name) => (before.get(name) ?? "") !== (after.get(name) ?? "")).sort();
}

interface ReviewProps {
  client: Client;
  active: Schema;
  schema: Schema;
  review: Review;
  hasStaged: boolean;
  onPushed(message: string): void;
  onClose(): void;
}

export function ReviewDialog(props: ReviewProps) {
  const { client, active, schema, review, hasStaged, onPushed, onClose } = props;
  const [isStaged, setStaged] = useState(false);
  const losesData = review.data_loss.length > 0;
  async function run() {
    await pushSchema(client, schema, isStaged);
    onPushed(isStaged ? "" : "The schema was pushed.");
  }
  return (
    <Dialog
      title="Review the schema change"
      isWide
      confirmation={losesData ? "delete data" : undefined}
      action={{ label: isStaged ? "Stage" : "Push", isDestructive: losesData, run }}
      onClose={onClose}
    >
      {losesData ? (
        <Notice tone="danger">
          <div>
            <strong>This change discards data. It will:</strong>
            <ul>
              {review.data_loss.map((loss) => (
                <li>{loss.description}</li>
              ))}
            </ul>
          </div>
        </Notice>
      ) : (
        <Notice tone="success">
          The schema can be pushed. Names and types in its indexes and code are checked only in a
          database that is typechecked.
        </Notice>
      )}
      {hasStaged && <Notice tone="warning">This replaces the schema that is staged now.</Notice>}
      <h3>Effect</h3>
      <MarkedLines text={review.diff || "No definition changes."} />
      {changedFiles(active.files, schema.files).map((name) => (
        <>
          <h3>{name}</h3>
          <Diff before={active.files.get(name) ?? ""} after={schema.files.get(name) ?? ""} />
        </>
      ))}
      <label class="checkbox">
        <input type="checkbox" checked={isStaged} onChange={() => setStaged(!isStaged)} />
        Stage it: build the indexes first, and commit later
      </label>
    </Dialog>
  );
}

export function StagedNotice(props: { client: Client; staged: Staged; onChanged(): void }) {
  const { client, staged, onChanged } = props;
  const [action, setAction] = useState<"commit" | "abandon">();
  if (staged.status === "none") return null;
  const label = action === "commit" ? "Commit" : "Abandon";
  return (
    <Notice tone={staged.status === "failed" ? "warning" : "info"}>
      <div>
        <p>{STAGED_STATES[staged.status]} The editor shows the active schema.</p>
        {staged.status === "failed" && <pre>{staged.pending_summary}</pre>}
      </div>
      <Button onClick={() => setAction("abandon")}>Abandon</Button>
      {staged.status === "ready" && <Button onClick={() => setAction("commit")}>Commit</Button>}
      {staged.status === "pending" && <Button onClick={onChanged}>Refresh</Button>}
      {action && (
        <Dialog
          title={`${label} the staged schema?`}
          isWide
          action={{ label, run: () => finishStaged(client, staged, action).then(onChanged) }}
          onClose={() => setAction(undefined)}
        >
          <MarkedLines text={staged.diff} />
        </Dialog>
      )}
    </Notice>
  );
}
