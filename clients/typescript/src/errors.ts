// The client's errors, and their decoding from responses.
//
//     QueryError          the cluster rejected or aborted the query
//       Contended         409: every attempt conflicted with other writes; nothing was applied
//       DeadlineExceeded  440: the query timed out; nothing was applied
//       ServerError       500: an internal error in a member; the outcome is unknown
//       EventError        an error event in a feed or a stream
//     Unauthorized        401: the secret was rejected
//     Unavailable         no member accepted the query; nothing was applied
//     OutcomeUnknown      the query was sent and may have been applied, or may still be
//       ResponseNotStored the write was applied, but its result was lost
//     Cancelled           the caller's signal was aborted

import type { Codec } from "./tagged.js";

const FINAL_CODES = ["query_cancelled", "too_many_wrong_passwords"];

export interface ConstraintFailure {
  /** The fields that the constraint covers. */
  paths: (string | number)[][];
  message: string;
}

/** The body of an error response. A proxy may send one that has none of these fields. */
export interface ErrorBody {
  error?:
    | string
    | {
        code?: string;
        message?: string;
        abort?: unknown;
        constraint_failures?: ConstraintFailure[];
      };
  message?: string;
  summary?: string;
}

/** The base class of errors from the cluster or the network. */
export class FaunaError extends Error {
  override name = "FaunaError";
}

/** An error response. */
export class QueryError extends FaunaError {
  override name = "QueryError";
  /** The kind of error, such as "invalid_query", "constraint_failure" or "abort". */
  readonly code: string;
  /** The error with excerpts of the query, or "" if the query did not run. */
  readonly summary: string;
  readonly constraintFailures: ConstraintFailure[];
  /** The argument of `abort()`, if `code` is "abort". */
  readonly abort: unknown;
  /** Whether the query was not applied and never will be. */
  certain: boolean;
  /** The delay in the response's `Retry-After`, or 0 if it has none. */
  retryAfterMs = 0;

  constructor(
    readonly status: number,
    body: ErrorBody,
    codec: Codec,
  ) {
    super(messageOf(status, body));
    const details = typeof body.error === "object" ? body.error : undefined;
    this.code = details?.code ?? "";
    this.summary = body.summary ?? "";
    this.constraintFailures = details?.constraint_failures ?? [];
    this.abort = details?.abort === undefined ? undefined : codec.decode(details.abort);
    this.certain = status < 500;
  }
}

/** Every attempt within the timeout conflicted with other writes. Nothing was applied. */
export class Contended extends QueryError {
  override name = "Contended";
}

/** The timeout expired before the query committed anything. Nothing was applied. */
export class DeadlineExceeded extends QueryError {
  override name = "DeadlineExceeded";
}

/** A member had an internal error. The query may have been applied, so `certain` is false. */
export class ServerError extends QueryError {
  override name = "ServerError";
}

/** An error event, which ends a feed or a stream. */
export class EventError extends QueryError {
  override name = "EventError";

  /** A feed that resumes from `cursor` skips the change that failed. A stream has no cursor. */
  constructor(
    body: ErrorBody,
    codec: Codec,
    readonly cursor?: string,
  ) {
    super(400, body, codec);
  }
}

/** The cluster rejected the secret. */
export class Unauthorized extends FaunaError {
  override name = "Unauthorized";
  /** False if an earlier attempt may have been applied, which may itself have revoked the secret. */
  certain = true;
}

/** No member accepted the request within the timeout. Nothing was applied. */
export class Unavailable extends FaunaError {
  override name = "Unavailable";
}

/** The query may have been applied, or may be within seconds. Check before you repeat it. */
export class OutcomeUnknown extends FaunaError {
  override name = "OutcomeUnknown";
}

/** The write was applied, but its result was lost. Do not send it again. */
export class ResponseNotStored extends OutcomeUnknown {
  override name = "ResponseNotStored";
}

/** The caller's signal was aborted. `cause` is the signal's reason. */
export class Cancelled extends FaunaError {
  override name = "Cancelled";

  /** `certain` is true if the request was not applied and never will be. */
  constructor(
    readonly certain: boolean,
    cause?: unknown,
  ) {
    const warning = certain ? "" : " If it writes, it may have been applied.";
    super(`The query was cancelled.${warning}`, { cause });
  }
}

/** Return the error for a response with an error status. */
export function errorOf(status: number, body: ErrorBody, codec: Codec): QueryError | Unauthorized {
  if (status === 401) return new Unauthorized(messageOf(status, body));
  if (status === 409) return new Contended(status, body, codec);
  if (status === 440) return new DeadlineExceeded(status, body, codec);
  return new (status >= 500 ? ServerError : QueryError)(status, body, codec);
}

/** Return the error for the body of an error response, with the delay of its `Retry-After`. */
export function readError(status: number, text: string, codec: Codec, retryAfterMs = 0) {
  const error = errorOf(status, parseErrorBody(text), codec);
  if (error instanceof QueryError) error.retryAfterMs = retryAfterMs;
  return error;
}

/** Return whether the code of `error` rules out a retry, whatever its status. */
export function isFinal(error: FaunaError): boolean {
  return error instanceof QueryError && FINAL_CODES.includes(error.code);
}

/** Return the JSON object in `text`, or an empty one if it has none. */
function parseErrorBody(text: string): ErrorBody {
  try {
    return Object(JSON.parse(text));
  } catch {
    return {};
  }
}

function messageOf(status: number, { error, message }: ErrorBody): string {
  const reported = typeof error === "string" ? error : (error?.message ?? message);
  return reported ?? `The server responded with status ${status}.`;
}
