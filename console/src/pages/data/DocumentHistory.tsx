// The earlier versions of a document, newest first, each compared with the one that it replaced.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";

import type { Client } from "../../api/client";
import type { Address } from "../../api/documents";
import { lastVersion, previousVersion } from "../../api/history";
import { contentOf, type Version } from "../../api/stored";
import { Button } from "../../ui/controls";
import { FieldChanges } from "../../ui/Diff";
import { useLoad } from "../../ui/hooks";
import { Badge, Empty, ErrorNotice, Loaded, Notice, Spinner } from "../../ui/states";
import { isoTime } from "../../values/format";

const VERSIONS_PER_STEP = 10;

interface Step {
  version: Version;
  previous: Version | "created" | "expired" | "forbidden";
}

interface Props {
  client: Client;
  address: Address;
}

/** The history of a document that no longer exists. */
export function DeletedHistory({ client, address }: Props) {
  const state = useLoad(
    async (signal) => ({ last: await lastVersion(client, address, signal) }),
    [],
  );
  return (
    <Loaded state={state}>
      {({ last }) =>
        last ? (
          <>
            <Notice tone="warning">Document not found. These are its retained versions.</Notice>
            <DocumentHistory client={client} address={address} latest={last.version}>
              <li>
                <p>
                  <Badge tone="danger">{last.deletedUs ? "deleted" : "expired"}</Badge>
                  <time class="value">
                    {last.deletedUs ? isoTime(last.deletedUs) : last.version.ttl}
                  </time>
                </p>
                <FieldChanges before={contentOf(last.version)} after={contentOf()} />
              </li>
            </DocumentHistory>
          </>
        ) : (
          <Empty icon="clock" title="Document not found">
            The collection retains no version of it that your secret may read.
          </Empty>
        )
      }
    </Loaded>
  );
}

export function DocumentHistory(props: Props & { latest: Version; children?: ComponentChildren }) {
  const { client, address, latest } = props;
  const [count, setCount] = useState(VERSIONS_PER_STEP);
  const [known] = useState(() => new Map<string, Step["previous"]>()); // by the time of a version

  async function readSteps(): Promise<Step[]> {
    const found: Step[] = [];
    let version: Step["previous"] = latest;
    while (found.length < count && typeof version === "object") {
      const previous: Step["previous"] =
        known.get(version.ts) ?? (await previousVersion(client, address, version));
      known.set(version.ts, previous);
      found.push({ version, previous });
      version = previous;
    }
    return found;
  }
  const {
    data: steps = [],
    isLoading,
    error,
  } = useLoad(readSteps, [], { revision: `${latest.ts} ${count}` });
  const oldest = steps.at(-1)?.previous;

  return (
    <div class="scroll padded" tabIndex={0}>
      <ol class="versions" aria-label="Versions">
        {props.children}
        {steps.map(({ version, previous }) => (
          <li key={version.ts}>
            <p>
              {previous === "created" && <Badge tone="success">created</Badge>}
              {previous === "expired" && <Badge tone="neutral">oldest retained</Badge>}
              {typeof previous === "object" && <Badge tone="info">updated</Badge>}
              <time class="value">{version.ts}</time>
            </p>
            <FieldChanges
              before={contentOf(typeof previous === "object" ? previous : undefined)}
              after={contentOf(version)}
            />
          </li>
        ))}
      </ol>
      <ErrorNotice error={error} />
      {isLoading && !steps.length && <Spinner />}
      {oldest === "expired" && (
        <p class="muted">
          Earlier versions are not retained. Raise the collection's <code>history_days</code> to
          keep more.
        </p>
      )}
      {oldest === "forbidden" && (
        <p class="muted">
          Your secret may not read earlier versions. That needs the privilege{" "}
          <code>history_read</code>.
        </p>
      )}
      {!isLoading && typeof oldest === "object" && (
        <Button onClick={() => setCount(count + VERSIONS_PER_STEP)}>Show older versions</Button>
      )}
    </div>
  );
}
