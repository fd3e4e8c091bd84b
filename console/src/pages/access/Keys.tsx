// The list of keys, and the dialogs that create and delete one.

import { useState } from "preact/hooks";

import type { Client } from "../../api/client";
import { readAll } from "../../api/documents";
import { link } from "../../app/route";
import { useUnsaved } from "../../app/session";
import { Button, enforce, Field } from "../../ui/controls";
import { Dialog } from "../../ui/Dialog";
import { useLoad } from "../../ui/hooks";
import { Badge, DatabaseName, Empty, Loaded, Notice } from "../../ui/states";
import { Cell } from "../../ui/ValueTable";
import { fieldsOf, int, textOf, type Fields } from "../../values/value";

const BUILT_IN_ROLES = ["server-readonly", "server", "admin"];
const LIFETIME_RULE = {
  pattern: /^([1-9]\d{0,4})?$/,
  text: "A lifetime is a whole number of days from 1 to 99999.",
};
const CREATE_KEY = `Key.create({
  role: role,
  data: { name: name },
  ttl: if (days != null) Time.now().add(days, "days")
}).secret`;

interface NewKey {
  name: string;
  secret: string;
}

const nameOf = (key: Fields) => textOf(fieldsOf(key.get("data")).get("name"));
const idOf = (key: Fields) => textOf(key.get("id"));

export function Keys({ client, roleNames }: { client: Client; roleNames: string[] }) {
  const keys = useLoad(() => readAll(client, "Key.all().paginate(1000)"), [], { poll: "costly" });
  const [isCreating, setCreating] = useState(false);
  const created = useUnsaved<NewKey[]>(`secret ${client.path}`, {
    title: "Secret of a new key",
    link: link(["access"], client.path),
  });
  function dismiss(key: NewKey) {
    const rest = created.value!.filter((each) => each !== key);
    created.set(rest.length ? rest : undefined);
  }
  const [doomed, setDoomed] = useState<Fields>();
  const remove = (key: Fields) =>
    client.write("Key.byId(id)!.delete(); null", { id: idOf(key) }).then(keys.reload);

  return (
    <section class="card">
      <div class="toolbar">
        <h1>Keys</h1>
        <Button kind="primary" icon="plus" onClick={() => setCreating(true)}>
          New key
        </Button>
      </div>
      {created.value?.map((key) => (
        <NewSecret key={key.secret} {...key} onDismiss={() => dismiss(key)} />
      ))}
      <Loaded state={keys}>
        {(all) =>
          all.length === 0 ? (
            <Empty icon="key" title="No keys">
              This database has none, or your secret is not an admin's. Give each application a key
              of its own.
            </Empty>
          ) : (
            <table aria-label="Keys">
              <thead>
                <tr>
                  <th>Name</th>
                  <th>ID</th>
                  <th>Role</th>
                  <th>Child database</th>
                  <th>Expires (UTC)</th>
                  <th aria-label="Actions" />
                </tr>
              </thead>
              <tbody>
                {all.map(fieldsOf).map((key) => (
                  <KeyRow fields={key} onDelete={() => setDoomed(key)} />
                ))}
              </tbody>
            </table>
          )
        }
      </Loaded>
      {isCreating && (
        <NewKeyDialog
          client={client}
          roleNames={roleNames}
          onCreated={(key) => (created.set([...(created.value ?? []), key]), keys.reload())}
          onClose={() => setCreating(false)}
        />
      )}
      {doomed && (
        <Dialog
          title={`Delete the key ${nameOf(doomed) || idOf(doomed)}?`}
          action={{ label: "Delete", isDestructive: true, run: () => remove(doomed) }}
          onClose={() => setDoomed(undefined)}
        >
          <p>Every client that uses this key loses access at once. This cannot be undone.</p>
        </Dialog>
      )}
    </section>
  );
}

function KeyRow({ fields, onDelete }: { fields: Fields; onDelete(): void }) {
  const roles = [fields.get("role")].flat().map(textOf);
  return (
    <tr>
      <td>{nameOf(fields) || <span class="muted">Unnamed</span>}</td>
      <td class="value">{idOf(fields)}</td>
      <td>
        {roles.map((role) => (
          <Badge tone={role === "admin" ? "warning" : "neutral"}>{role}</Badge>
        ))}
      </td>
      <td>{textOf(fields.get("database"))}</td>
      <td>
        {fields.has("ttl") ? <Cell value={fields.get("ttl")} /> : <span class="muted">Never</span>}
      </td>
      <td class="actions">
        <Button
          kind="quiet"
          icon="trash"
          label={`Delete ${nameOf(fields) || idOf(fields)}`}
          onClick={onDelete}
        />
      </td>
    </tr>
  );
}

interface NewKeyProps {
  client: Client;
  roleNames: string[];
  onCreated(key: NewKey): void;
  onClose(): void;
}

function NewKeyDialog({ client, roleNames, onCreated, onClose }: NewKeyProps) {
  const [name, setName] = useState("");
  const [role, setRole] = useState(BUILT_IN_ROLES[0]!);
  const [days, setDays] = useState("");
  async function run() {
    enforce(LIFETIME_RULE, days);
    const args = { name, role, days: days ? int(Number(days)) : null };
    onCreated({ name, secret: textOf(await client.write(CREATE_KEY, args)) });
  }
  return (
    <Dialog title="New key" action={{ label: "Create", run }} onClose={onClose}>
      <Field label="Name" value={name} onInput={setName} />
      <div class="field">
        <label>
          Role
          <select value={role} onChange={(event) => setRole(event.currentTarget.value)}>
            {[...BUILT_IN_ROLES, ...roleNames].map((each) => (
              <option value={each}>{each}</option>
            ))}
          </select>
        </label>
      </div>
      <Field
        label="Lifetime in days"
        isOptional
        hint="Leave this empty for a key that does not expire."
        value={days}
        onInput={setDays}
      />
    </Dialog>
  );
}

function NewSecret({ name, secret, onDismiss }: NewKey & { onDismiss(): void }) {
  const [isCopied, setCopied] = useState(false);
  const copy = () => navigator.clipboard.writeText(secret).then(() => setCopied(true));
  return (
    <Notice tone="success">
      <div>
        <p>
          Copy the secret of the new key {name} now. It cannot be shown again. <DatabaseName />
        </p>
        <code class="secret">{secret}</code>
      </div>
      {/* Browsers offer the clipboard only over HTTPS and on localhost. */}
      {navigator.clipboard && <Button onClick={copy}>{isCopied ? "Copied" : "Copy"}</Button>}
      <Button onClick={onDismiss}>Done</Button>
    </Notice>
  );
}
