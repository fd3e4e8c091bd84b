// The child databases of the current database.

import { useState } from "preact/hooks";

import { readAll } from "../api/documents";
import { link } from "../app/route";
import { Button } from "../ui/controls";
import { Dialog, IDENTIFIER_RULE, NameDialog } from "../ui/Dialog";
import { useLoad } from "../ui/hooks";
import { Badge, Empty, Loaded, Notice } from "../ui/states";
import { Cell } from "../ui/ValueTable";
import { fieldsOf, textOf, type Fields } from "../values/value";
import type { PageProps } from "./page";

const MODES: Record<string, string> = { read_only: "read-only", disabled: "disabled" };

/** Return the settings that restrict changes to a database, such as ["protected", "read-only"]. */
function restrictionsOf(database: Fields): string[] {
  const mode = MODES[textOf(database.get("mode"))];
  return [...(database.get("protected") === true ? ["protected"] : []), ...(mode ? [mode] : [])];
}

export function DatabasesPage({ client }: PageProps) {
  const databases = useLoad(() => readAll(client, "Database.all().paginate(1000)"), [], {
    poll: "costly",
  });
  const [isCreating, setCreating] = useState(false);
  const [doomed, setDoomed] = useState<Fields>();
  const nameOf = (database: Fields) => textOf(database.get("name"));

  async function create(name: string) {
    const query = "if (!Database.byName(name).exists()) Database.create({ name: name }).name";
    const created = await client.write(query, { name });
    databases.reload();
    if (created === null) throw new Error(`A database named ${name} exists. Choose another name.`);
  }

  // The global ID keeps a newer database of the same name from being deleted.
  const remove = (database: Fields) =>
    client
      .write(
        `let database = Database.byName(name)!
        if (database.global_id != id) abort("The database was replaced. Reload the page.")
        database.delete()
        null`,
        { name: nameOf(database), id: database.get("global_id") ?? null },
      )
      .then(databases.reload);

  return (
    <div class="page">
      <section class="card">
        <div class="toolbar">
          <h1>Child databases</h1>
          <Button kind="primary" icon="plus" onClick={() => setCreating(true)}>
            New database
          </Button>
        </div>
        <Loaded state={databases}>
          {(all) =>
            all.length === 0 ? (
              <Empty icon="database" title="No child databases">
                This database has none, or your secret is not an admin's. A child database has its
                own collections, schema and keys.
              </Empty>
            ) : (
              <table aria-label="Child databases">
                <thead>
                  <tr>
                    <th>Name</th>
                    <th>Restrictions</th>
                    <th>Global ID</th>
                    <th>Changed (UTC)</th>
                    <th aria-label="Actions" />
                  </tr>
                </thead>
                <tbody>
                  {all.map(fieldsOf).map((database) => (
                    <tr>
                      <td>
                        <a href={link(["data"], [...client.path, nameOf(database)])}>
                          {nameOf(database)}
                        </a>
                      </td>
                      <td>
                        {restrictionsOf(database).map((each) => (
                          <Badge tone="warning">{each}</Badge>
                        ))}
                      </td>
                      <td class="value">{textOf(database.get("global_id"))}</td>
                      <td>
                        <Cell value={database.get("ts")} />
                      </td>
                      <td class="actions">
                        <Button
                          kind="quiet"
                          icon="trash"
                          label={`Delete ${nameOf(database)}`}
                          onClick={() => setDoomed(database)}
                        />
                      </td>
                    </tr>
                  ))}
                </tbody>
              </table>
            )
          }
        </Loaded>
      </section>
      {isCreating && (
        <NameDialog
          title="New database"
          rule={IDENTIFIER_RULE}
          onSubmit={create}
          onClose={() => setCreating(false)}
        />
      )}
      {doomed && (
        <Dialog
          title={`Delete ${nameOf(doomed)}?`}
          confirmation={nameOf(doomed)}
          action={{ label: "Delete", isDestructive: true, run: () => remove(doomed) }}
          onClose={() => setDoomed(undefined)}
        >
          {restrictionsOf(doomed).length > 0 && (
            <Notice tone="danger">
              This database is {restrictionsOf(doomed).join(" and ")}. That does not prevent its
              deletion.
            </Notice>
          )}
          <p>Its documents, keys and child databases will be deleted. This cannot be undone.</p>
        </Dialog>
      )}
    </div>
  );
}
