// The columns of a table, and the dialog in which the user chooses them.

import { useMemo, useState } from "preact/hooks";

import { useSlot, type Slot } from "../app/session";
import { asRecords, fieldsOf, tagged, type Value } from "../values/value";
import { Button } from "./controls";
import { Dialog } from "./Dialog";

const DEFAULT_COLUMNS = 40;

/** The fields that the user has shown or hidden. */
export type Choices = [name: string, isShown: boolean][];

export interface Columns {
  all: string[];
  shown: string[];
  choose(choices: Choices): void;
}

/** Return the field names. Documents show `ts` last, and `coll` only if it varies. */
export function columnsOf(values: Value[]): string[] {
  const rows = asRecords(values);
  const names = new Set(rows.flatMap((row) => [...fieldsOf(row).keys()]));
  const documents = rows.map(tagged).filter((each) => each?.kind === "doc");
  if (documents.length > 0 && rows.every((row) => !(row instanceof Map && row.has("coll")))) {
    if (new Set(documents.map((each) => each.identity.collection)).size === 1) names.delete("coll");
    for (const name of ["ts", "ttl"]) if (names.delete(name)) names.add(name);
  }
  return [...names];
}

export function useColumns(slot: Slot<Choices>, rows: Value[]): Columns {
  const chosen = new Map(useSlot(slot).value);
  const all = useMemo(() => columnsOf(rows), [rows]);
  return {
    all,
    shown: all.filter((name, place) => chosen.get(name) ?? place < DEFAULT_COLUMNS),
    choose: (choices) => slot.set([...new Map([...slot.value, ...choices])]),
  };
}

export function ColumnChooser({ columns: { all, shown, choose } }: { columns: Columns }) {
  const [isOpen, setOpen] = useState(false);
  const chooseAll = (isShown: boolean) => () => choose(all.map((name) => [name, isShown]));
  return (
    <>
      <Button kind="quiet" icon="table" label="Columns" onClick={() => setOpen(true)}>
        {shown.length < all.length && `${shown.length} of ${all.length}`}
      </Button>
      {isOpen && (
        <Dialog title="Columns" onClose={() => setOpen(false)}>
          <p class="buttons">
            <Button onClick={chooseAll(true)}>Show all</Button>
            <Button onClick={chooseAll(false)}>Hide all</Button>
          </p>
          {all.map((name) => (
            <label key={name} class="checkbox">
              <input
                type="checkbox"
                checked={shown.includes(name)}
                onChange={(event) => choose([[name, event.currentTarget.checked]])}
              />
              {name}
            </label>
          ))}
        </Dialog>
      )}
    </>
  );
}
