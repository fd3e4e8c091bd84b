// A table with one row for each value and one column for each field.

import { useState } from "preact/hooks";

import { documentLink } from "../app/route";
import { formatCell, timeText } from "../values/format";
import { asRecords, fieldsOf, tagged, type Identity, type Value } from "../values/value";
import { columnsOf, type Columns } from "./Columns";
import { Button } from "./controls";
import { Badge } from "./states";

const ROWS_PER_STEP = 200;
const CELL_CHARACTERS_MAX = 300;
const SYSTEM_COLLECTIONS = ["Key", "Token", "Credential"];

function isBrowsable(identity: Identity): boolean {
  return identity.by === "id" && !SYSTEM_COLLECTIONS.includes(identity.collection);
}

export function Cell({ value }: { value: Value | undefined }) {
  if (value === undefined) return null;
  const special = tagged(value);
  const full = typeof value === "string" ? value : formatCell(value);
  const text = full.length > CELL_CHARACTERS_MAX ? `${full.slice(0, CELL_CHARACTERS_MAX)}…` : full;
  if (special?.kind === "failure") return <Badge tone="warning">{special.text}</Badge>;
  if (special?.kind === "ref" && special.missing) {
    const { collection, key } = special.identity;
    return (
      <span class="value">
        {collection} {key} <Badge tone="warning">{special.missing}</Badge>
      </span>
    );
  }
  if (special && "identity" in special && isBrowsable(special.identity)) {
    const { collection, key } = special.identity;
    return <a class="value" href={documentLink(collection, key)}>{`${collection} ${key}`}</a>;
  }
  let shown = text;
  if (special?.kind === "time") shown = timeText(special.text);
  if (special?.kind === "date") shown = special.text;
  return (
    <bdi class={`value ${special?.kind ?? typeof value}`} title={text}>
      {shown}
    </bdi>
  );
}

function Row({ row, columns, selectedId }: { row: Value; columns: string[]; selectedId?: string }) {
  const special = tagged(row);
  const identity = special?.kind === "doc" && isBrowsable(special.identity) && special.identity;
  return (
    <tr class={identity && identity.key === selectedId ? "selected" : ""}>
      {columns.map((name) => (
        <td>
          {identity && name === "id" ? (
            <a class="value" href={documentLink(identity.collection, identity.key)}>
              {identity.key}
            </a>
          ) : (
            <Cell value={fieldsOf(row).get(name)} />
          )}
        </td>
      ))}
    </tr>
  );
}

interface Props {
  label: string;
  rows: Value[];
  /** Without it, every field is shown. */
  columns?: Columns;
  /** The number of rows before those that the user has just asked for, which must be shown. */
  firstNewRow?: number;
  /** True while the rows are about to be replaced. */
  isBusy?: boolean;
  selectedId?: string;
  sorted?: { column: string; descending: boolean };
  /** With it, the column headings are buttons. */
  onSort?(column: string): void;
}

function Heading({ name, sorted, onSort }: Props & { name: string }) {
  const direction = sorted?.descending ? "descending" : "ascending";
  return (
    <th title={name} aria-sort={sorted?.column === name ? direction : undefined}>
      {onSort ? (
        <button type="button" aria-label={`Sort by ${name}`} onClick={() => onSort(name)}>
          {name}
        </button>
      ) : (
        name
      )}
    </th>
  );
}

export function ValueTable(props: Props) {
  const [wanted, setWanted] = useState(0);
  const rowsMax = Math.max(wanted, (props.firstNewRow ?? 0) + ROWS_PER_STEP);
  const rows = asRecords(props.rows.slice(0, rowsMax));
  const columns = props.columns?.shown ?? columnsOf(rows);
  return (
    <div class="scroll" tabIndex={0}>
      <table aria-label={props.label} aria-busy={props.isBusy}>
        <thead>
          <tr>
            {columns.map((name) => (
              <Heading key={name} {...props} name={name} />
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <Row row={row} columns={columns} selectedId={props.selectedId} />
          ))}
        </tbody>
      </table>
      {props.rows.length > rowsMax && (
        <p class="table-note">
          <Button onClick={() => setWanted(rowsMax + ROWS_PER_STEP)}>Show more rows</Button>
        </p>
      )}
    </div>
  );
}
