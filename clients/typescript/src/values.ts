// The FQL values that have no JavaScript equivalent.
//
// A class that a query accepts as an argument has a `__brand`, which exists only in its type. It
// makes TypeScript reject a plain object with the same fields, which would be sent as an object.

/** Any value that a query can return. */
export type Value =
  | null
  | boolean
  | number
  | bigint
  | string
  | Uint8Array
  | Time
  | CalendarDate
  | Module
  | Ref
  | NamedRef
  | MissingDoc
  | Page<Value>
  | SetCursor
  | EventSourceToken
  | Value[]
  | { [field: string]: Value };

const DATE = /^([+-]?\d{4,10})-(\d\d)-(\d\d)$/;
const TIME = /^([+-]?\d{4,10})-(\d\d)-(\d\d)T(\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z$/;
const CYCLE_YEARS = 400; // The Gregorian calendar repeats after this time.
const CYCLE_SECONDS = 146_097n * 86_400n;

/** A number that is sent as a Double even if it is whole. */
export class Double {
  declare protected readonly __brand: never;

  constructor(readonly value: number) {}

  toJSON(): number {
    return this.value;
  }
}

/** A point in time, with a precision of one nanosecond. */
export class Time {
  declare protected readonly __brand: never;
  /** The time in UTC, such as "2030-01-31T12:00:00.123456789Z". */
  readonly text: string;

  /** Throws `RangeError` for a string that is not in the form of `text`. */
  constructor(time: string | Date) {
    this.text = typeof time === "string" ? time : time.toISOString();
    if (!TIME.test(this.text)) {
      throw new RangeError(`"${this.text}" is not a time in UTC, such as "2030-01-31T12:00:00Z".`);
    }
  }

  /** The exact time since 1970. Use it to test two times for equality. */
  get epochNanoseconds(): bigint {
    const [, year, month, day, clock, fraction = ""] = TIME.exec(this.text)!;
    // A Date cannot hold every year, so it gets the equivalent one from 2000 to 2399.
    const cycles = Math.floor((Number(year) - 2000) / CYCLE_YEARS);
    const ms = Date.parse(`${Number(year) - cycles * CYCLE_YEARS}-${month}-${day}T${clock}Z`);
    const seconds = BigInt(ms / 1000) + BigInt(cycles) * CYCLE_SECONDS;
    return seconds * 1_000_000_000n + BigInt(fraction.padEnd(9, "0"));
  }

  /** As with a Date, `<` and `-` use milliseconds since 1970. They are exact to a microsecond. */
  [Symbol.toPrimitive](hint: string): number | string {
    return hint === "number" ? Number(this.epochNanoseconds / 1000n) / 1000 : this.text;
  }

  /** Return the time rounded down to a millisecond. */
  toDate(): Date {
    const nanoseconds = this.epochNanoseconds;
    return new Date(Number((nanoseconds - (nanoseconds < 0 ? 999_999n : 0n)) / 1_000_000n));
  }

  toString(): string {
    return this.text;
  }

  toJSON(): string {
    return this.text;
  }
}

/** A day without a time zone, which is the FQL type Date. */
export class CalendarDate {
  declare protected readonly __brand: never;

  /** Throws `RangeError` unless `text` has the form "2030-01-31". */
  constructor(readonly text: string) {
    if (!DATE.test(text)) throw new RangeError(`"${text}" is not a date such as "2030-01-31".`);
  }

  toString(): string {
    return this.text;
  }

  toJSON(): string {
    return this.text;
  }
}

/** An FQL module, such as a collection. */
export class Module<Name extends string = string> {
  declare protected readonly __brand: never;

  constructor(readonly name: Name) {}
}

/** A reference to a document. */
export class Ref<Collection extends string = string> {
  declare protected readonly __brand: never;
  readonly id: string;
  readonly coll: Module<Collection>;

  constructor(collection: Collection, id: string) {
    this.id = id;
    this.coll = new Module(collection);
  }
}

/** A document. Its fields are properties of the object. As an argument, it is a reference. */
export class Doc<Collection extends string = string> extends Ref<Collection> {
  declare readonly ts: Time;
  declare readonly ttl?: Time;
}

/** A reference to a definition, such as a role, which has a name instead of an ID. */
export class NamedRef<Collection extends string = string> {
  declare protected readonly __brand: never;
  readonly name: string;
  readonly coll: Module<Collection>;

  constructor(collection: Collection, name: string) {
    this.name = name;
    this.coll = new Module(collection);
  }
}

/** A definition, such as a role. Its fields are properties of the object. */
export class NamedDoc<Collection extends string = string> extends NamedRef<Collection> {
  declare readonly ts: Time;
}

/** A reference whose document the query did not find. It has either `id` or `name`. */
export class MissingDoc<Collection extends string = string> {
  declare protected readonly __brand: never;
  declare readonly id?: string;
  declare readonly name?: string;
  readonly coll: Module<Collection>;

  /** `cause` is the reason, such as "not found" or "permission denied". */
  constructor(
    reference: Ref<Collection> | NamedRef<Collection>,
    readonly cause: string,
  ) {
    this.coll = reference.coll;
    if (reference instanceof Ref) this.id = reference.id;
    else this.name = reference.name;
  }
}

/** One page of a set. `after` is the cursor of the next page, and undefined on the last one. */
export class Page<T = Value> {
  constructor(
    readonly data: T[],
    readonly after?: string,
  ) {}

  [Symbol.iterator](): Iterator<T> {
    return this.data.values();
  }
}

/** The cursor of a set that was not read, because it is in a document or deeply nested. */
export class SetCursor {
  constructor(readonly cursor: string) {}
}

/** An event source, from which a feed or a stream starts. `T` is the `data` of its events. */
export class EventSourceToken<T = unknown> {
  declare protected readonly __data: T;

  constructor(readonly token: string) {}
}
