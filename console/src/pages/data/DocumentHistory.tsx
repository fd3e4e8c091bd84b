// The earlier versions of a document, newest first, each compared with the one that it replaced.

import { useEffect, useState } from "preact/hooks";

import type { Client } from "../../api/client";
import { previousVersion, type Address, type Version } from "../../api/documents";
import { Button } from "../../ui/controls";
import { Diff } from "../../ui/Diff";
import { useAction } from "../../ui/hooks";
import { Badge, ErrorNotice, Spinner } from "../../ui/states";
import { formatFql } from "../../values/format";

const VERSIONS_PER_STEP = 10;

interface Step {
  version: Version;
  previous: Version | "created" | "expired";
}

const textOf = ({ data, ttl }: Version) => formatFql(data) + (ttl && `\n// Expires ${ttl}`);

export function VersionDiff({ before, after }: { before?: Version; after: Version }) {
  return <Diff before={before ? textOf(before) : ""} after={textOf(after)} />;
}

export function DocumentHistory(props: { client: Client; address: Address; latest: Version }) {
  const [steps, setSteps] = useState<Step[]>([]);
  const { start, isBusy, error } = useAction();
  const oldest = steps.at(-1)?.previous ?? props.latest;

  async function loadOlder() {
    let version = oldest;
    for (let count = 0; count < VERSIONS_PER_STEP && typeof version === "object"; count++) {
      const step: Step = {
        version,
        previous: await previousVersion(props.client, props.address, version),
      };
      setSteps((earlier) => [...earlier, step]);
      version = step.previous;
    }
  }
  useEffect(() => start(loadOlder), []);

  return (
    <div class="scroll padded" tabIndex={0}>
      <ol class="versions" aria-label="Versions">
        {steps.map(({ version, previous }) => (
          <li>
            <p>
              {previous === "created" && <Badge tone="success">created</Badge>}
              {previous === "expired" && <Badge tone="neutral">oldest retained</Badge>}
              {typeof previous === "object" && <Badge tone="info">updated</Badge>}
              <time class="value">{version.ts}</time>
            </p>
            <VersionDiff
              before={typeof previous === "object" ? previous : undefined}
              after={version}
            />
          </li>
        ))}
      </ol>
      <ErrorNotice error={error} />
      {isBusy && <Spinner />}
      {oldest === "expired" && (
        <p class="muted">
          Earlier versions are not retained. Raise the collection's <code>history_days</code> to
          keep more.
        </p>
      )}
      {!isBusy && typeof oldest === "object" && (
        <Button onClick={() => start(loadOlder)}>Show older versions</Button>
      )}
    </div>
  );
}
