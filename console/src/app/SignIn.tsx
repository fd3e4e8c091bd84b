// The form that asks for a secret and checks it.

import { Unauthorized } from "faunadb-client";
import { useState } from "preact/hooks";

import { Client } from "../api/client";
import { readStatus } from "../api/cluster";
import { Button, Field, Form } from "../ui/controls";
import { useAction } from "../ui/hooks";
import { ErrorNotice } from "../ui/states";
import { navigate, ROOT } from "./route";
import { storedHome } from "./storage";

const INVALID = "This secret is not valid. Check that it is complete and has not expired.";

async function verify(secret: string): Promise<void> {
  if (!/^[ -~]+$/.test(secret)) throw new Error(INVALID);
  const client = new Client(secret);
  // The status needs no quorum. Only an admin of the root database gets it.
  const status = await readStatus(client).catch(() => undefined);
  storedHome.set(status ? ROOT : client.homePath.join("/") || null);
  if (status) {
    const up = status.members.filter(({ role, report }) => role !== "learner" && report).length;
    const voters = status.members.filter(({ role }) => role !== "learner").length;
    return status.leader === null || 2 * up <= voters ? navigate(["cluster"]) : undefined;
  }
  await client.read("null").catch((error) => {
    throw error instanceof Unauthorized ? new Error(INVALID) : error;
  });
}

export function SignIn({ onSignIn }: { onSignIn(secret: string): void }) {
  const [text, setText] = useState("");
  const { start, isBusy, error } = useAction();
  const secret = text.trim();
  const hint = (
    <>
      A root secret, a key or a token. It is kept in this tab only. For <code>faunadb dev</code>,
      the default is <code>secret</code>.
    </>
  );
  return (
    <main class="sign-in">
      <Form class="card" onSubmit={() => start(() => verify(secret).then(() => onSignIn(secret)))}>
        <img src="icon.svg" alt="" width={40} height={40} />
        <div>
          <h1>FaunaDB console</h1>
          <p class="muted">Connect to {location.host}</p>
        </div>
        <Field label="Secret" isSecret value={text} onInput={setText} hint={hint} />
        <ErrorNotice error={error} />
        <Button kind="primary" disabled={isBusy}>
          Connect
        </Button>
      </Form>
    </main>
  );
}
