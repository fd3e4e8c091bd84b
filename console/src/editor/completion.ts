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
const FINISHED_BRACES = /\{[^{}]*\}/;
const OVERLOADS = /\((\(.*?)\) & \(\(.*/; // The group is the first one.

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

/** Return the type of one element of a set, an array or a collection, or else `type` itself. */
function elementOf(type: string): string {
  const [name, argument] = splitType(type.replace(/^(?:Set|Array)<(Ref<\w+>)>/, "$1"));
  return argument || name.replace(/Collection$/, "");
}

/** Return the type that the innermost unfinished projection receives, or "" outside of one. */
function typeOfProjected(text: string, environment: Environment): string {
  while (FINISHED_BRACES.test(text)) text = text.replace(FINISHED_BRACES, "");
  const start = /\{[^{(]*$/.exec(text.replaceAll("()", "  "))?.index;
  if (start === undefined) return "";
  const head = text.slice(0, start);
  const field = /(?:[{,]\s*|:\s*\.)(\w+)\s*$/.exec(head)?.[1];
  const outer = field ? typeOfProjected(head, environment) : "";
  const nested = field && own(own(environment.types, outer)?.fields, field);
  return elementOf(nested ?? typeOfChain(head, environment));
}

/** Return the type of the elements that the innermost unfinished call or projection receives. */
function typeOfElement(text: string, environment: Environment): string {
  const call = /\.\w+\([^()]*$/.exec(text.replaceAll("()", "  "));
  const ofCall = call ? elementOf(typeOfChain(text.slice(0, call.index), environment)) : "";
  return typeOfProjected(text, environment) || ofCall;
}

function members(type: string, { types }: Environment): Completion[] {
  return Object.entries(own(types, splitType(type)[0])?.fields ?? {}).map(([label, signature]) => {
    const isMethod = signature.includes("=>");
    const detail = signature.replace(OVERLOADS, "$1");
    return { label, detail, type: isMethod ? "method" : "property", boost: isMethod ? 0 : 1 };
  });
}

/** Return the fields that a projection can name after `text`, or else the global names. */
function namesAfter(text: string, environment: Environment): Completion[] {
  const type = /[{,]\s*$/.test(text) ? typeOfProjected(text, environment) : "";
  const fields = members(type, environment).filter((each) => each.type === "property");
  return fields.length ? fields : globalNames(environment);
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
      : namesAfter(withoutArguments(before), environment);
    return { from: word.from, options, validFor: /^\w*$/ };
  };
}
