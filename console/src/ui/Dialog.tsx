// Modal dialogs. The browser keeps the focus inside them and closes them on Escape.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

import { Button, Field, Form } from "./controls";
import { useAction } from "./hooks";
import { ErrorNotice } from "./states";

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
  const { start, isBusy, error } = useAction();
  const isConfirmed = typed === (confirmation ?? "");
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

interface NameProps {
  title: string;
  hint?: string;
  pattern?: string;
  label?: string;
  onSubmit(name: string): Promise<unknown>;
  onClose(): void;
}

/** A dialog that asks for one name. */
export function NameDialog({ title, hint, pattern, label, onSubmit, onClose }: NameProps) {
  const [name, setName] = useState("");
  const action = { label: label ?? "Create", run: () => onSubmit(name.trim()) };
  return (
    <Dialog title={title} onClose={onClose} action={action}>
      <Field label="Name" value={name} onInput={setName} pattern={pattern} hint={hint} />
    </Dialog>
  );
}
