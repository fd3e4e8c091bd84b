// Modal dialogs. The browser keeps the focus inside them and closes them on Escape.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

import { IDENTIFIER } from "../values/format";
import { Button, enforce, Field, Form, type Rule } from "./controls";
import { useAction } from "./hooks";
import { DatabaseName, ErrorNotice } from "./states";

interface Props {
  title: string;
  children?: ComponentChildren;
  onClose(): void;
  /** The main button. The dialog closes when `run` succeeds, and otherwise shows the error. */
  action?: { label: string; run(): Promise<unknown>; isDestructive?: boolean };
  /** A word that the user must type to enable the action. */
  confirmation?: string;
  isWide?: boolean;
}

export function Dialog({ title, children, onClose, action, confirmation, isWide }: Props) {
  const element = useRef<HTMLDialogElement>(null);
  const [typed, setTyped] = useState("");
  const { start, isBusy, error } = useAction({ title, link: location.hash });
  const isConfirmed = !confirmation || typed === confirmation;
  const close = () => element.current?.close();
  useLayoutEffect(() => element.current!.showModal(), []);

  return (
    <dialog
      ref={element}
      class={isWide ? "wide" : ""}
      aria-label={title}
      onClose={onClose}
      onCancel={(event) => isBusy && event.preventDefault()}
    >
      <Form onSubmit={() => action && isConfirmed && start(() => action.run().then(close))}>
        <h2>{title}</h2>
        <div class="dialog-body">{children}</div>
        {confirmation && (
          <Field label={`Type "${confirmation}" to confirm`} value={typed} onInput={setTyped} />
        )}

        <ErrorNotice error={error} />
        <footer>
          <DatabaseName />
          <Button onClick={close} disabled={isBusy}>
            {action ? "Cancel" : "Close"}
          </Button>
          {action && (
            <Button
              kind={action.isDestructive ? "danger" : "primary"}
              disabled={isBusy || !isConfirmed}
            >
              {action.label}
            </Button>
          )}
        </footer>
      </Form>
    </dialog>
  );
}

export const IDENTIFIER_RULE: Rule = {
  pattern: IDENTIFIER,
  text: "A name has only ASCII letters, digits and underscores, and does not start with a digit.",
};

interface NameProps {
  title: string;
  rule?: Rule;
  label?: string;
  onSubmit(name: string): Promise<unknown>;
  onClose(): void;
}

/** A dialog that asks for one name. */
export function NameDialog({ title, rule, label = "Create", onSubmit, onClose }: NameProps) {
  const [text, setText] = useState("");
  const name = text.trim();
  async function run() {
    if (rule) enforce(rule, name);
    await onSubmit(name);
  }
  return (
    <Dialog title={title} onClose={onClose} action={{ label, run }}>
      <Field label="Name" value={text} onInput={setText} hint={rule?.text} />
    </Dialog>
  );
}
