// The commit of a staged schema, which follows the steps of `faunadb schema push`.

import type { Client } from "../../api/client";
import {
  finishStaged,
  pushSchema,
  readAllIndexes,
  readSchema,
  readStaged,
  reviewSchema,
  type Files,
  type Review,
  type Staged,
} from "../../api/schema";
import { pause, POLL_MS } from "../../ui/hooks";

export const PUSHED = "The schema was pushed.";
const REPLACED = "The staged schema was changed or abandoned, so your push was not committed.";
const UNCONFIRMED =
  "The builds have found something that you must confirm. The schema remains staged. " +
  "Commit it or abandon it.";

const OUTDATED = "The effects of the commit have changed. Check them, and confirm again.";

async function readWhenSettled(client: Client): Promise<Staged> {
  for (;;) {
    const staged = await readStaged(client);
    if (staged.status !== "pending") return staged;
    await pause(POLL_MS);
  }
}

/**
 * Return the decision on a commit. A staged constraint is not enforced, so its count of duplicates
 * ages. Staging the same files again keeps their indexes, and starts another count.
 */
export async function prepareCommit(client: Client): Promise<Staged> {
  const [{ indexes }, schema] = await Promise.all([
    readAllIndexes(client),
    readSchema(client, true),
  ]);
  const hasConstraint = indexes.some(({ name, terms, staged }) => staged && !name && terms.length);
  if (hasConstraint) await pushSchema(client, schema, true);
  return readWhenSettled(client);
}

/** Commit the schema of the decision `shown`. If it is outdated, pass on the new one and throw. */
export async function commitAsShown(
  client: Client,
  shown: Staged,
  onOutdated: (staged: Staged) => void,
) {
  const staged = await readStaged(client);
  const effects = ({ version, confirm }: Staged) => JSON.stringify([version, confirm]);
  if (effects(staged) === effects(shown)) return finishStaged(client, shown, "commit");
  onOutdated(staged);
  throw new Error(OUTDATED);
}

/** Commit the staged `files` when they are ready. Throws if that needs more than `confirmed`. */
export async function commitWhenBuilt(client: Client, files: Files, confirmed: Review) {
  const staged = await readWhenSettled(client);
  const current = await reviewSchema(client, { version: staged.version, files });
  if (current.staged_schema === "none" && !current.diff) return; // Another client committed it.
  if (current.staged_schema !== "same") throw new Error(REPLACED);
  if (staged.status === "failed") {
    await finishStaged(client, staged, "abandon");
    throw new Error(
      "The staged schema failed and was abandoned. The active schema is unchanged. " +
        `Correct the cause and push again.\n${staged.pending_summary}`,
    );
  }
  if (staged.confirm.some((each) => !confirmed.confirm.includes(each))) {
    throw new Error(UNCONFIRMED);
  }
  await finishStaged(client, staged, "commit");
}
