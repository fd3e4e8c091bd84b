// The frame and the editor that the panels of a new and of an existing document share.

import type { ComponentChildren } from "preact";

import { Editor } from "../../editor/Editor";
import { Button } from "../../ui/controls";
import { ParseError } from "../../values/parse";

export function Panel(props: { title: string; onClose(): void; children: ComponentChildren }) {
  return (
    <aside class="panel" aria-label="Document">
      <div class="toolbar">
        <h2>{props.title}</h2>
        <Button kind="quiet" icon="close" label="Close" onClick={props.onClose} />
      </div>
      {props.children}
    </aside>
  );
}

interface FieldsEditorProps {
  text: string;
  onChange(text: string): void;
  onSubmit(): void;
  error?: Error;
  focusAt?: number;
}

export function FieldsEditor({ error, ...props }: FieldsEditorProps) {
  const problems =
    error instanceof ParseError
      ? [{ message: error.message, from: error.offset, to: error.offset + 1 }]
      : [];
  return <Editor label="Document fields" problems={problems} foldsLongArrays {...props} />;
}
