// The choice of the role or the user as which queries run, to test access rules.

import { Unauthorized } from "faunadb-client";
import { useState } from "preact/hooks";

import type { Client } from "../../api/client";
import { readActive } from "../../api/schema";
import { Button, enforce, Field, Select } from "../../ui/controls";
import { Dialog, IDENTIFIER_RULE } from "../../ui/Dialog";
import { useLoad } from "../../ui/hooks";
import { textOf } from "../../values/value";

const OWN = "Your own secret";
const USER = "A user";
const BUILT_IN_ROLES = ["server", "server-readonly"];
const ID_RULE = { pattern: /^-?\d+$/, text: "A document's ID is a number." };
const REFUSED =
  "The server refused this choice. Check that the role or the document exists. An admin secret " +
  "can run as any role or user, and a server key only as a user.";

/** Shorten "@role/clerk" to "clerk", and "@doc/Customer/1" to "Customer 1". */
const nameOf = (scope: string) => scope.replace(/^@\w+\//, "").replace("/", " ");

interface Props {
  client: Client;
  scope: string;
  disabled: boolean;
  onChange(scope: string): void;
}

function RunAsDialog({ client, scope, onChange, onClose }: Props & { onClose(): void }) {
  const roles = useLoad(() => readActive(client, "roles"), []);
  const user = /^@doc\/(.*)\/(.*)/.exec(scope);
  const [choice, setChoice] = useState(user ? USER : nameOf(scope) || OWN);
  const [collection, setCollection] = useState(user?.[1] ?? "");
  const [id, setId] = useState(user?.[2] ?? "");

  function chosenScope(): string {
    if (choice === OWN) return "";
    if (choice === USER) return `@doc/${collection}/${id}`;
    return BUILT_IN_ROLES.includes(choice) ? choice : `@role/${choice}`;
  }

  async function apply() {
    if (choice === USER) {
      enforce(IDENTIFIER_RULE, collection);
      enforce(ID_RULE, id);
    }
    try {
      await client.as(chosenScope()).read("null");
    } catch (error) {
      throw error instanceof Unauthorized ? new Error(REFUSED) : error;
    }
    onChange(chosenScope());
  }

  return (
    <Dialog title="Run queries as" action={{ label: "Apply", run: apply }} onClose={onClose}>
      <p>Queries get the privileges of this role or user. Their writes are real.</p>
      <Select
        label="Role or user"
        options={[
          OWN,
          USER,
          ...(roles.data ?? []).map((role) => textOf(role.get("name"))),
          ...BUILT_IN_ROLES,
        ]}
        selected={choice}
        onSelect={setChoice}
      />
      {choice === USER && (
        <>
          <Field label="Collection" value={collection} onInput={setCollection} />
          <Field label="Document ID" value={id} onInput={setId} />
        </>
      )}
    </Dialog>
  );
}

export function RunAs(props: Props) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button
        kind={props.scope ? "active" : "quiet"}
        icon="key"
        disabled={props.disabled}
        onClick={() => setOpen(true)}
      >
        {props.scope ? `As ${nameOf(props.scope)}` : "Run as"}
      </Button>
      {isOpen && <RunAsDialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}
