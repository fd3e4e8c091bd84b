// The dialogs that present the server's decision on a push or a commit, and ask for consent.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";

import type { Decision, Files, Review } from "../../api/schema";
import { Dialog } from "../../ui/Dialog";
import { Diff, MarkedLines } from "../../ui/Diff";
import { ListNotice, Notice } from "../../ui/states";
import { changedDefinitions } from "./blocks";
import { changedFiles, textIn } from "./edits";

/** The changes of a file, each under the name of its definition. */
export function FileDiff({ file, before, after }: { file: string; before: string; after: string }) {
  const changed = changedDefinitions(before, after);
  const parts = changed.length ? changed : [{ name: "order and spacing", before, after }];
  return parts.map(({ name, ...texts }) => (
    <section class="definition" aria-label={name}>
      <h3>
        {name} <small>{file}</small>
      </h3>
      <Diff {...texts} />
    </section>
  ));
}

interface DecisionProps {
  title: string;
  decision: Decision;
  label: string;
  run(): Promise<unknown>;
  onClose(): void;
  children?: ComponentChildren;
}

export function DecisionDialog({ title, decision, label, run, onClose, children }: DecisionProps) {
  const needsConsent = decision.confirm.length > 0;
  // The diff of a push ends with the warnings, for clients that show nothing else.
  const diff = decision.diff.split(/^warning: /m)[0];
  return (
    <Dialog
      title={title}
      isWide
      confirmation={needsConsent ? "confirm" : undefined}
      action={{ label, isDestructive: needsConsent, run }}
      onClose={onClose}
    >
      <ListNotice tone="danger" title="This change will:" items={decision.confirm} />
      <ListNotice tone="warning" title="Warnings:" items={decision.warnings} />
      <h3>Effect</h3>
      <MarkedLines text={diff || "No definition changes."} />
      {children}
    </Dialog>
  );
}

/** "push" activates at once, "build" stages and then commits, and "stage" only stages. */
export type Route = "push" | "build" | "stage";

interface ReviewProps {
  active: Files;
  files: Files;
  review: Review;
  onPush(route: Route): Promise<void>;
  onClose(): void;
}

export function ReviewDialog({ active, files, review, onPush, onClose }: ReviewProps) {
  const [onlyStages, setOnlyStages] = useState(false);
  const title = "Review the schema change";
  if (review.staged_schema === "other") {
    return (
      <Dialog title={title} onClose={onClose}>
        <Notice tone="danger">
          A different schema is staged, and this push would discard it. Commit or abandon that
          schema first. Your edits are kept.
        </Notice>
      </Dialog>
    );
  }
  const mustStage = review.builds.length > 0 || review.staged_schema === "same";
  const route = onlyStages ? "stage" : mustStage ? "build" : "push";
  return (
    <DecisionDialog
      title={title}
      decision={review}
      label={onlyStages ? "Stage" : "Push"}
      run={() => onPush(route)}
      onClose={onClose}
    >
      <ListNotice
        tone="info"
        title="The schema stays staged until these are built in the background:"
        items={review.builds}
      />
      {changedFiles(active, files).map((name) => (
        <FileDiff file={name} before={textIn(active, name)} after={textIn(files, name)} />
      ))}
      <label class="checkbox">
        <input type="checkbox" checked={onlyStages} onChange={() => setOnlyStages(!onlyStages)} />
        Only stage it, and commit later
      </label>
    </DecisionDialog>
  );
}
