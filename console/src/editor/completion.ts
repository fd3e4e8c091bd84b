// Completion of names and members, from the types that /environment/1 reports for a database.
//
// The type of the expression before a dot is found by following its chain of members and calls.
// If that fails, the fields of all collections are offered.

import type { Completion, CompletionSource } from "@codemirror/autocomplete";
import { syntaxTree } from "@codemirror/language";

import type { Client } from "../api/client";
import { FQL_KEYWORDS } from "./language";

const CONTEXT_CHARACTERS_MAX = 2000;
const CHAIN = /([A-Za-z_]\w*)((?:\s*(?:\(\)|!|\??\.\w+))*)\s*$/;

export interface Environment {
  globals: Record<string, string>;
  types: Record<string, { fields?: Record<string, string>; type_hint?: string }>;
}

/** The result is undefined if the request fails. Only admin and server keys may make it. */
export function readEnvironment(client: Client): Promise<Environment | undefined> {
  return client.get<{ environment: Environment }>("environment/1").then(
    (body) => body.environment,
    () => undefined,
  );
}

function own<T>(record: Record<string, T> | undefined, name: string): T | undefined {
  return record && Object.hasOwn(record, name) ? record[name] : undefined;
}

/** Split a type such as "Set<Order> | Null" into its name and its argument. */
function splitType(type: string): [name: string, argument: string] {
  const [, name = "", argument = ""] = /^(\w+)(?:<([^<>|]+)>)?/.exec(type) ?? [];
  return name === "Ref" || name === "NamedRef" ? [argument, ""] : [name, argument];
}

/** Remove strings and the arguments of finished calls, which do not affect a chain's type. */
function withoutArguments(text: string): string {
  let result = "";
  const starts: number[] = [];
  for (const character of text.replace(/"(\\.|[^"\\])*"|'[^']*'/g, '""')) {
    if (character === ")" && starts.length) result = result.slice(0, starts.pop());
    result += character;
    if (character === "(") starts.push(result.length);
  }
  return result;
}

/** Return the type of the chain at the end of `text`, or "" if it is unknown. */
function typeOfChain(text: string, { globals, types }: Environment): string {
  const [, first = "", steps = ""] = CHAIN.exec(text) ?? [];
  let type = own(globals, first) ?? "";
  for (const [step] of steps.matchAll(/\(\)|\w+/g)) {
    const [name, argument] = splitType(type);
    if (step === "()") type = type.includes("=> ") ? type.slice(type.lastIndexOf("=> ") + 3) : "";
    else type = own(own(types, name)?.fields, step) ?? "";
    if (argument) type = type.replace(/\bA\b/g, argument);
  }
  return type;
}

/** Return the type of the elements that the innermost unfinished call or projection receives. */
function typeOfElement(text: string, environment: Environment): string {
  const call = /\.\w+\([^(]*$|\{[^{}()]*$/.exec(text);
  const type = call ? typeOfChain(text.slice(0, call.index), environment) : "";
  const [name, argument] = splitType(type);
  return argument || name.replace(/Collection$/, "");
}

function members(type: string, { types }: Environment): Completion[] {
  return Object.entries(own(types, splitType(type)[0])?.fields ?? {}).map(([label, detail]) => {
    const isMethod = detail.includes("=>");
    return { label, detail, type: isMethod ? "method" : "property", boost: isMethod ? 0 : 1 };
  });
}

function membersAfter(text: string, environment: Environment): Completion[] {
  const chained = members(typeOfChain(text, environment), environment);
  if (chained.length) return chained;
  const ofElement = members(typeOfElement(text, environment), environment);
  if (ofElement.length) return ofElement;
  const documents = Object.entries(environment.types)
    .filter(([, type]) => type.type_hint === "user_collection")
    .flatMap(([name]) => members(name.replace(/Collection$/, ""), environment));
  return [...new Map(documents.map((each) => [each.label, each])).values()];
}

function globalNames({ globals, types }: Environment): Completion[] {
  const names = Object.entries(globals).map(([label, type]): Completion => {
    if (own(types, type)?.type_hint === "user_collection") {
      return { label, detail: "collection", type: "class", boost: 2 };
    }
    if (type.startsWith("UserFunction"))
      return { label, detail: "function", type: "function", boost: 1 };
    return { label, type: type.includes("=>") ? "function" : "namespace" };
  });
  return [...names, ...FQL_KEYWORDS.map((label) => ({ label, type: "keyword" }))];
}

export function completeFrom(current: () => Promise<Environment | undefined>): CompletionSource {
  return async (context) => {
    const environment = await current();
    const word = context.matchBefore(/\w*/)!;
    const node = syntaxTree(context.state).resolveInner(context.pos, -1);
    if (!environment || ["string", "comment", "number"].includes(node.name)) return null;
    const before = context.state.sliceDoc(
      Math.max(0, word.from - CONTEXT_CHARACTERS_MAX),
      word.from,
    );
    const isMember = before.endsWith(".") && !/\b\d+\.$/.test(before);
    if (!isMember && !word.text && !context.explicit) return null;
    const options = isMember
      ? membersAfter(withoutArguments(before.replace(/\??\.$/, "")), environment)
      : globalNames(environment);
    return { from: word.from, options, validFor: /^\w*$/ };
  };
}
