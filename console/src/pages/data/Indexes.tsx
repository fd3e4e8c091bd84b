// The indexes and unique constraints of a collection, with the progress of their builds.

import { readCount } from "../../api/browse";
import type { Client } from "../../api/client";
import { readIndexes, type Index } from "../../api/schema";
import { link } from "../../app/route";
import { useLoad } from "../../ui/hooks";
import { Badge, Empty, Loaded } from "../../ui/states";
import { countText, moduleText } from "../../values/format";

const TONES = { complete: "success", building: "warning", failed: "danger" } as const;

function Progress({ index, total }: { index: Index; total?: number }) {
  const done = index.documents_indexed;
  if (done === null) return <>{index.failure}</>;
  if (total === undefined) return <>{countText(done, "document")}</>;
  const all = Math.max(total, done); // The collection may have grown since it was counted.
  return (
    <>
      <progress value={done} max={all} aria-hidden="true" />
      {done.toLocaleString()} of {countText(all, "document")}
    </>
  );
}

export function Indexes({ client, collection }: { client: Client; collection: string }) {
  const indexes = useLoad(() => readIndexes(client, collection), [], { poll: "cheap" });
  const isBuilding = indexes.data?.some(({ status }) => status === "building") ?? false;
  const all = `${moduleText(collection)}.all()`;
  const total = useLoad(
    async (signal) => (isBuilding ? readCount(client, all, { signal }) : undefined),
    [isBuilding],
  );

  return (
    <Loaded state={indexes}>
      {(found) =>
        found.length === 0 ? (
          <Empty icon="table" title="No indexes">
            Every filter and sort reads the whole collection. Define indexes in the{" "}
            <a href={link(["schema"])}>schema</a>.
          </Empty>
        ) : (
          <div class="scroll" tabIndex={0}>
            <table class="wrapped" aria-label="Indexes">
              <thead>
                <tr>
                  <th>Definition</th>
                  <th>State</th>
                </tr>
              </thead>
              <tbody>
                {found.map((index) => (
                  <tr>
                    <td>
                      <code>{index.definition}</code>
                    </td>
                    <td>
                      <Badge tone={TONES[index.status]}>{index.status}</Badge>
                      {index.staged && <Badge tone="info">staged</Badge>}
                      {index.name && index.status === "complete" && !index.queryable && (
                        <Badge tone="warning">not queryable</Badge>
                      )}
                      {index.searching && <Badge tone="info">searching for duplicates</Badge>}
                      {!!index.duplicates && (
                        <Badge tone="warning">
                          {countText(index.duplicates, "duplicate value")}
                        </Badge>
                      )}
                      <Progress index={index} total={total.data} />
                    </td>
                  </tr>
                ))}
              </tbody>
            </table>
          </div>
        )
      }
    </Loaded>
  );
}
