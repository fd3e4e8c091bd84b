// A cluster-aware FaunaDB client for Node.js and browsers.
//
// The client fails over between the members of a cluster, and retries each query under one request
// ID, so that a write is applied at most once. See docs/reference/typescript-client.md.

export { Client } from "./client.js";
export type { Plan, QueryOptions, RequestOptions, Result, Stats } from "./client.js";
export {
  Cancelled,
  Contended,
  DeadlineExceeded,
  EventError,
  FaunaError,
  OutcomeUnknown,
  QueryError,
  ResponseNotStored,
  ServerError,
  Unauthorized,
  Unavailable,
} from "./errors.js";
export type { ConstraintFailure } from "./errors.js";
export type { ChangeEvent, FeedOptions, FeedPage, StreamOptions } from "./events.js";
export type { LiveQuery, LiveResult, LiveState } from "./live.js";
export type { Secret } from "./secret.js";
export type { ClientOptions } from "./settings.js";
export type { Codec } from "./tagged.js";
export { fql, Query } from "./template.js";
export {
  CalendarDate,
  Doc,
  Double,
  EventSourceToken,
  MissingDoc,
  Module,
  NamedDoc,
  NamedRef,
  Page,
  Ref,
  SetCursor,
  Time,
} from "./values.js";
export type { Value } from "./values.js";
