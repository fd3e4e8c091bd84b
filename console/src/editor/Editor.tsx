// CodeMirror as a component.
//
// The editor is inside a shadow root, where CodeMirror uses constructed style sheets. In the main
// document it would add a <style> element, which the Content-Security-Policy forbids.

import {
  acceptCompletion,
  autocompletion,
  closeBrackets,
  closeBracketsKeymap,
  moveCompletionSelection,
  selectedCompletion,
  type CompletionSource,
} from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { bracketMatching, indentOnInput, type Language } from "@codemirror/language";
import { setDiagnostics } from "@codemirror/lint";
import { openSearchPanel, search, searchKeymap } from "@codemirror/search";
import { Compartment, EditorState, Transaction, type Extension } from "@codemirror/state";
import {
  EditorView,
  highlightSpecialChars,
  keymap,
  lineNumbers,
  placeholder,
} from "@codemirror/view";
import { useLayoutEffect, useRef } from "preact/hooks";

import { Button } from "../ui/controls";
import { folding, foldLongArrays } from "./folding";
import { fql } from "./language";
import type { Problem } from "./problems";
import { refresh } from "./refresh";
import { theme } from "./theme";

/** Only `text`, `problems` and the callbacks may change. The editor stays read-only or editable. */
interface Props {
  label: string;
  text: string;
  /** Without it, the text is read-only. */
  onChange?: (text: string) => void;
  /** Called for Ctrl+Enter or Cmd+Enter. */
  onSubmit?: () => void;
  language?: Language;
  completion?: CompletionSource;
  problems?: Problem[];
  placeholder?: string;
  /** Take the focus, and put the cursor at this offset. */
  focusAt?: number;
  foldsLongArrays?: boolean;
  /**
   * Let the user undo a change of `text`. Without it, such a change clears the undo history, so
   * that an outdated version of shared text cannot return as an edit of the current one.
   */
  undoesReplacement?: boolean;
}

const undoHistory = new Compartment();

/** Accept the first completion unless the user has selected another. */
function complete(view: EditorView): boolean {
  if (!selectedCompletion(view.state)) moveCompletionSelection(true)(view);
  return acceptCompletion(view);
}

/**
 * Replace a selection with typed text. Chromium's own replacement copies the selection's colors
 * into style attributes, which violates the Content-Security-Policy.
 */
function typeOverSelection(event: InputEvent, view: EditorView): boolean {
  const { from, to, empty } = view.state.selection.main;
  const text = event.data;
  if (event.inputType !== "insertText" || text === null || empty || view.state.readOnly)
    return false;
  const insertion = () =>
    view.state.update(view.state.replaceSelection(text), {
      userEvent: "input.type",
      scrollIntoView: true,
    });
  const handlers = view.state.facet(EditorView.inputHandler); // such as that of closeBrackets
  if (!handlers.some((handle) => handle(view, from, to, text, insertion)))
    view.dispatch(insertion());
  return true;
}

function extensions(latest: { current: Props }): Extension {
  const props = latest.current;
  const submit = () => (latest.current.onSubmit?.(), true);
  return [
    theme,
    props.language ?? fql,
    lineNumbers(),
    folding,
    search({ top: true }),
    highlightSpecialChars(),
    undoHistory.of(history()),
    bracketMatching(),
    closeBrackets(),
    indentOnInput(),
    props.placeholder ? placeholder(props.placeholder) : [],
    // No completion is selected at first, so that Enter never replaces what the user has typed.
    props.completion
      ? autocompletion({ override: [props.completion], icons: false, selectOnOpen: false })
      : [],
    keymap.of([
      { key: "Mod-Enter", run: submit },
      { key: "Tab", run: complete }, // otherwise Tab leaves the editor
      ...closeBracketsKeymap,
      ...searchKeymap,
      ...defaultKeymap,
      ...historyKeymap,
    ]),
    EditorState.readOnly.of(!props.onChange),
    EditorView.lineWrapping,
    EditorView.domEventHandlers({ beforeinput: typeOverSelection }),
    EditorView.contentAttributes.of({ "aria-label": props.label }),
    EditorView.updateListener.of((update) => {
      const isFromProps = update.transactions.some((each) => each.annotation(Transaction.remote));
      if (update.docChanged && !isFromProps) latest.current.onChange?.(update.state.doc.toString());
    }),
  ];
}

export function Editor(props: Props) {
  const host = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView | null>(null);
  const latest = useRef(props);
  latest.current = props;

  useLayoutEffect(() => {
    const root = host.current!.attachShadow({ mode: "open" });
    const editor = new EditorView({
      doc: props.text,
      extensions: extensions(latest),
      root,
      parent: root,
    });
    view.current = editor;
    if (props.foldsLongArrays) editor.dispatch({ effects: foldLongArrays(editor.state) });
    if (props.focusAt !== undefined) {
      const anchor = Math.min(props.focusAt, editor.state.doc.length);
      editor.dispatch({
        selection: { anchor },
        effects: EditorView.scrollIntoView(anchor, { y: "center" }),
      });
      editor.focus();
    }
    return () => editor.destroy();
  }, []);

  useLayoutEffect(() => {
    const { state } = view.current!;
    if (!state.doc.eq(state.toText(props.text))) {
      view.current!.dispatch({
        ...refresh(state, props.text),
        annotations: Transaction.remote.of(true),
      });
      for (const extension of props.undoesReplacement ? [] : [[], history()]) {
        view.current!.dispatch({ effects: undoHistory.reconfigure(extension) });
      }
    }
  }, [props.text]);

  useLayoutEffect(() => {
    const { state } = view.current!;
    const end = state.doc.length;
    const diagnostics = (props.problems ?? []).map(({ message, from, to }) => ({
      severity: "error" as const,
      message,
      from: Math.max(0, Math.min(from, end - 1)),
      to: Math.min(to, end),
    }));
    view.current!.dispatch(setDiagnostics(state, diagnostics));
  }, [JSON.stringify(props.problems ?? [])]);

  return (
    <div class="editor">
      <div ref={host} />
      <Button
        kind="quiet"
        icon="search"
        label="Find in the text"
        onClick={() => openSearchPanel(view.current!)}
      />
    </div>
  );
}
