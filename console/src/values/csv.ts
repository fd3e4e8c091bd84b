// Values as CSV (RFC 4180), with one column for each field.

import { formatJsonLine } from "./format";
import { asRecords, fieldsOf, tagged, type Value } from "./value";

const BYTE_ORDER_MARK = "\ufeff"; // Without it, Excel does not read the file as UTF-8.
// The places at which a spreadsheet would begin a formula, including the full-width signs. One that
// splits lines at semicolons or tabs ignores our quotes, so a cell can begin inside a text.
const FORMULA =
  /^(?=[\t\r\n])|(?<=^|[;\t\r\n])(?=(?:"|[^\S\t\r\n])*[=+\-@\uff1d\uff0b\uff0d\uff20])/g;

const textCell = (text: string) => `"${text.replace(FORMULA, "'").replaceAll('"', '""')}"`;

function cell(value: Value = null): string {
  if (value === null) return "";
  if (typeof value === "boolean") return String(value);
  if (typeof value === "string") return textCell(value);
  const special = tagged(value);
  if (special?.kind === "ref") {
    return textCell(special.identity.key + (special.missing ? ` (${special.missing})` : ""));
  }
  if (!special || !("text" in special)) return textCell(formatJsonLine(value));
  return /^-?\d[\d.E+-]*$/i.test(special.text) ? special.text : textCell(special.text);
}

export function formatCsv(values: Value[]): string {
  const rows = asRecords(values).map(fieldsOf);
  const columns = new Set<string>();
  for (const row of rows) for (const name of row.keys()) columns.add(name);
  const names = [...columns];
  const lines = [names.map(textCell), ...rows.map((row) => names.map((n) => cell(row.get(n))))];
  return BYTE_ORDER_MARK + lines.map((cells) => `${cells.join(",")}\r\n`).join("");
}
