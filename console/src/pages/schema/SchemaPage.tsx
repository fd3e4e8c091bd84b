// The editor for schema files. A push is always preceded by a validation and a diff.

import { useLayoutEffect, useState } from "preact/hooks";

import type { Client } from "../../api/client";
import {
  isInProgress,
  pushSchema,
  readAllIndexes,
  readSchema,
  readStaged,
  reviewSchema,
  type Files,
  type Index,
  type Review,
  type Schema,
  type Staged,
} from "../../api/schema";
import { link } from "../../app/route";
import { useKept, useUnsaved, type Unsaved, type Work } from "../../app/session";
import { Editor } from "../../editor/Editor";
import { fsl } from "../../editor/language";
import { findProblems } from "../../editor/problems";
import { Button } from "../../ui/controls";
import { Dialog, NameDialog } from "../../ui/Dialog";
import { useAction, useLoad } from "../../ui/hooks";
import { Icon } from "../../ui/Icon";
import { DatabaseName, ErrorNotice, Loaded, Notice } from "../../ui/states";
import type { PageProps } from "../page";
import {
  changedFiles,
  editedFiles,
  rebased,
  staleEdits,
  textIn,
  withoutPushed,
  type Edits,
} from "./edits";
import { commitWhenBuilt, PUSHED } from "./push";
import { FileDiff, ReviewDialog, type Route } from "./Review";
import { IndexNotices, StagedNotice } from "./Status";

const FIRST_FILE = "main.fsl";
const FILE_RULE = {
  pattern: /^([\w-][\w.-]*\/)*[\w-][\w.-]*\.fsl$/,
  text:
    "A name is a path that ends in .fsl, without spaces, and no part of it starts with a dot. " +
    "A push deletes the empty files.",
};
const EXAMPLE = "collection Customer {\n  name: String\n}";

const NOT_STAGED: Staged = {
  version: 0,
  status: "none",
  pending_summary: "",
  diff: "",
  confirm: [],
  warnings: [],
};

export function SchemaPage({ client, parts }: PageProps) {
  const polled = useLoad(() => readAllIndexes(client), [], { poll: "cheap" });
  const { version, indexes = [] } = polled.data ?? {};
  // A write to a document or a key can change the status of a staged schema, but not the version.
  const state = useLoad(
    async () => {
      const [{ files, mayChange }, staged] = await Promise.all([
        readSchema(client),
        readStaged(client),
      ]);
      return { active: files, mayChange, staged };
    },
    [],
    { poll: "costly", revision: `${version} ${indexes.filter(isInProgress).length}` },
  );
  const work = { title: "Schema change", link: link(["schema"], client.path) };
  const draft = useUnsaved<Edits>(`schema ${client.path}`, work);
  const bases = draft.value && new Map([...draft.value].map(([name, { base }]) => [name, base]));
  return (
    <Loaded
      state={state}
      fallback={bases && { active: bases, mayChange: true, staged: NOT_STAGED }}
    >
      {(found) => (
        <SchemaEditor
          {...{ client, work, draft, indexes, ...found }}
          sought={parts}
          reload={() => (polled.reload(), state.reload())}
          onPushed={(active) => state.replace({ ...found, active })}
        />
      )}
    </Loaded>
  );
}

/** Return the file and the offset of a definition such as ["role", "reader"]. */
function locate(files: Files, sought: string[]) {
  for (const [name, text] of files) {
    for (const found of text.matchAll(/^(\w+)\s+(\w+)/gm)) {
      if (found[1] === sought[0] && found[2] === sought[1]) return { name, offset: found.index };
    }
  }
  return undefined;
}

function StaleNotice(props: { active: Files; edits: Edits; onRebase(edits: Edits): void }) {
  const { active, edits, onRebase } = props;
  const stale = [...staleEdits(active, edits)];
  if (stale.length === 0) return null;
  const merged = rebased(active, edits);
  return (
    <Notice tone="warning">
      <div>
        <p>
          The schema has changed since you opened it, so your version cannot be pushed.
          {!merged &&
            " The changes conflict. Copy your edits, discard them, and apply them to the current schema."}{" "}
          This is the other change:
        </p>
        {stale.map(([name, { base }]) => (
          <FileDiff file={name} before={base} after={textIn(active, name)} />
        ))}
      </div>
      {merged && <Button onClick={() => onRebase(merged)}>Keep both changes</Button>}
    </Notice>
  );
}

interface Props {
  client: Client;
  work: Work;
  draft: Unsaved<Edits>;
  active: Files;
  mayChange: boolean;
  staged: Staged;
  indexes: Index[];
  sought: string[];
  reload(): void;
  onPushed(files: Files): void;
}

function SchemaEditor(props: Props) {
  const { client, work, draft, active, mayChange, staged, indexes, sought, reload, onPushed } =
    props;
  const outcome = useKept(`schema outcome ${client.path}`, "");
  const pushing = useAction(work, `schema push ${client.path}`);
  const reviewing = useAction();
  const editsOn = (files: Files) => withoutPushed(files, draft.value ?? new Map());
  const setEdits = (edits: Edits) => draft.set(edits.size ? edits : undefined);
  const edits = editsOn(active);
  const files = editedFiles(active, edits);
  const [target] = useState(() => locate(files, sought));
  const [selected, setSelected] = useState(target?.name ?? [...files.keys()].sort()[0] ?? "");
  const [dialog, setDialog] = useState<"file" | "discard">();
  const [reviewed, setReviewed] = useState<{ before: Files; schema: Schema; review: Review }>();
  useLayoutEffect(() => setEdits(editsOn(active)), [JSON.stringify([...active])]);
  useLayoutEffect(() => () => outcome.set(""), []);

  const names = files.size ? [...files.keys()].sort() : [FIRST_FILE];
  const file = names.includes(selected) ? selected : names[0]!;
  const text = textIn(files, file).replaceAll("\r\n", "\n");
  const changed = changedFiles(active, files);
  const canReview = !reviewing.isBusy && !pushing.isBusy && staleEdits(active, edits).size === 0;

  function report(message: string) {
    outcome.set(message);
    reviewing.reset();
    pushing.reset();
  }

  function edit(name: string, typed: string) {
    const next = editsOn(active);
    const base = next.get(name)?.base ?? textIn(active, name);
    const content = base.includes("\r\n") ? typed.replace(/\r?\n/g, "\r\n") : typed;
    if (content === base && active.has(name)) next.delete(name);
    else next.set(name, { ...next.get(name), base, text: content });
    setEdits(next);
    report("");
  }

  async function addFile(name: string) {
    edit(name, textIn(files, name));
    setSelected(name);
  }

  const review = () =>
    reviewing.start(async () => {
      outcome.set("");
      const { version, files: before } = await readSchema(client);
      const current = editsOn(before);
      if (current.size === 0 || staleEdits(before, current).size > 0) return reload();
      const schema = { version, files: editedFiles(before, current) };
      try {
        setReviewed({ before, schema, review: await reviewSchema(client, schema) });
      } catch (problem) {
        const located = /^at (.+\.fsl):\d+/m.exec((problem as Error).message);
        if (located) setSelected(located[1]!);
        throw problem;
      }
    });

  /** Continue from the pushed files. Edits are kept until then, because a staged push can fail. */
  function finish(sent: Files): string {
    const pushed = new Map([...sent].filter(([, each]) => each.trim()));
    const rest = [...editsOn(pushed)];
    onPushed(pushed);
    setEdits(
      new Map(rest.map(([name, each]) => [name, { base: textIn(pushed, name), text: each.text }])),
    );
    outcome.set(PUSHED);
    return PUSHED;
  }

  async function push(route: Route) {
    const { schema, review: confirmed } = reviewed!;
    await pushSchema(client, schema, route !== "push");
    report("");
    if (route === "push") finish(schema.files);
    else {
      const sent = [...editsOn(active)];
      setEdits(
        new Map(sent.map(([name, each]) => [name, { ...each, staged: schema.files.get(name) }])),
      );
    }
    if (route === "build") {
      pushing.start(() =>
        commitWhenBuilt(client, schema.files, confirmed)
          .then(() => finish(schema.files))
          .finally(reload),
      );
    }
    reload();
  }

  return (
    <div class="columns">
      <nav class="list" aria-label="Schema files">
        <div class="toolbar">
          <h2>Files</h2>
          <Button
            kind="quiet"
            icon="plus"
            label="New file"
            disabled={!mayChange}
            onClick={() => setDialog("file")}
          />
        </div>
        <div class="scroll">
          {names.map((name) => (
            <button
              type="button"
              aria-current={name === file}
              title={name}
              onClick={() => setSelected(name)}
            >
              <Icon name="file" />
              <span>{name}</span>
              {changed.includes(name) && <i class="dot" role="img" aria-label="changed" />}
            </button>
          ))}
        </div>
      </nav>
      <div class="stack">
        <div class="toolbar">
          <h1>{file}</h1>
          <Button disabled={!edits.size} onClick={() => setDialog("discard")}>
            Discard changes
          </Button>
          <Button kind="primary" disabled={!changed.length || !canReview} onClick={review}>
            Review and push
          </Button>
        </div>
        <StagedNotice
          client={client}
          staged={staged}
          isPushing={pushing.isBusy}
          mayChange={mayChange}
          onFinished={(message) => (report(message), reload())}
        />
        {!mayChange && (
          <Notice tone="neutral">
            Only an admin secret can change the schema, or read its roles and access providers.
          </Notice>
        )}
        {outcome.value && (
          <Notice tone="success">
            <p>
              {outcome.value} <DatabaseName />
            </p>
          </Notice>
        )}
        <ErrorNotice error={pushing.error} />
        <IndexNotices indexes={indexes} staged={staged} />
        <StaleNotice active={active} edits={edits} onRebase={setEdits} />
        <Editor
          key={file}
          label="Schema file"
          language={fsl}
          text={text}
          onChange={mayChange ? (content) => edit(file, content) : undefined}
          onSubmit={() => canReview && review()}
          problems={findProblems(reviewing.error?.message ?? "", file, text)}
          placeholder={EXAMPLE}
          focusAt={file === target?.name ? target.offset : undefined}
        />
        <ErrorNotice error={reviewing.error} />
      </div>
      {reviewed && (
        <ReviewDialog
          active={reviewed.before}
          files={reviewed.schema.files}
          review={reviewed.review}
          onPush={push}
          onClose={() => setReviewed(undefined)}
        />
      )}
      {dialog === "file" && (
        <NameDialog
          title="New schema file"
          rule={FILE_RULE}
          onSubmit={addFile}
          onClose={() => setDialog(undefined)}
        />
      )}
      {dialog === "discard" && (
        <Dialog
          title="Discard your changes to the schema?"
          action={{
            label: "Discard",
            isDestructive: true,
            run: async () => (draft.set(undefined), report("")),
          }}
          onClose={() => setDialog(undefined)}
        />
      )}
    </div>
  );
}
