// A computed field that fails for some documents, and the condition that avoids them.

import { quote } from "../values/format";

export interface Failure {
  field: string;
  /** The error of each document, by ID. */
  errors: Map<string, string>;
  /** True if it fails for more documents than these, so that it is not evaluated at all. */
  isEverywhere: boolean;
}

/** Return the FQL condition under which `field` of `doc` can be evaluated, or "" if it always can. */
export function guardText(field: unknown, failures: Failure[]): string {
  const failure = failures.find((each) => each.field === field);
  if (!failure) return "";
  if (failure.isEverywhere) return "false";
  return `![${[...failure.errors.keys()].map(quote).join(", ")}].includes(doc.id.toString())`;
}
