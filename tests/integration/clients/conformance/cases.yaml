# The behaviour that every client must have. test_cases.py runs each case against each client.
#
# A case starts with a connected client, and with a new database that has the empty collection Item.
# The client reads its secret from a file. The first key of a step selects its kind.
#
# Steps of the client (tests/support/clients/driver.py describes `values`, `save` and the replies):
#   connect: MS       Connect again, with this time limit for a query and its retries.
#   query: FQL        Run a query.
#   together: FQL     Run a query `count` times concurrently.
#   derive: null      Continue with a derived client that is given the secret that the file has now.
#   paginate: FQL     Read all pages of a set.
#   feed: SOURCE      Read all events of a saved source. `resume` starts at the last feed's cursor.
#   stream: SOURCE    Open a stream, which has the name of its saved source.
#   live: FQL         Open a live query with a `name`.
#   next: NAME        Wait for the next event or result. Timestamps must not decrease.
#   added: NAME       Wait for one `add` event for each of the `numbers: [first, last + 1]`.
#   overload: FQL     Set a rate limit, and repeat the query until a member has refused a request.
#                     The query must return 1, 2, 3 and so on.
# Steps of the environment:
#   admin: FQL        Run a query without the client under test.
#   fault: KIND       Disturb the next `times` requests to `path` (tests/support/clients/proxy.py).
#                     `kill_leader` kills the leader once the member has responded. null ends it.
#                     `replace_key` replaces the key at that point.
#   key: replace | unmount
#                     Write a new key to the file and revoke the old one, or delete the file.
#   connections: cut | silence
#   kill: leader      Kill the leader. The member with the latest subscription becomes leader first.
#
# `value`, `attempts`, `error`, `code`, `abort` and `retry_after` are the expected reply.
# `eventually` repeats a step until the reply matches. `any_reply` also accepts an error.

# Values and templates

- name: JSON values arrive unchanged
  steps:
    - query: "${v}"
      values:
        v:
          json: &json
            numbers: [0, -1, 2147483647, 0.5]
            text: "Łódź 🎈 \"\\\n\u2028"
            other: [true, null, [], {}]
            tags: [{"@int": "1"}, {"@object": {"@ref": 1}}]
            __proto__: {a: 1}
      value: *json

- name: every type survives a round trip without loss
  steps:
    - query: &every-type >-
        [9223372036854775807, -9223372036854775807 - 1, 9007199254740993, 0.1, 1e300, 5e-324,
         Math.Infinity, Time("2026-01-02T03:04:05.123456789Z"), Time("1969-12-31T23:59:59.999999Z"),
         Time("+12345-01-01T00:00:00Z"), Date("0001-01-01"), Date("2024-02-29"), Bytes("AP8="), Item]
      save: before
    - query: "${returned}.map(v => Object.toString(v)) == ${expected}.map(v => Object.toString(v))"
      values:
        returned: {saved: before}
        expected: {query: {text: *every-type, values: {}}}
      value: true

- name: a value is never run as FQL
  steps:
    - query: "Item.create({ text: ${text} }).text"
      values: {text: {json: &attack '" }); Item.definition.delete(); ("#{abort(1)} ${x}'}}
      value: *attack
    - {query: Item.all().count(), value: 1}

- name: templates nest
  steps:
    - query: "${set}.map(n => n * ${factor})"
      values:
        set: {query: {text: "[1, 2, 3].where(n => n > ${least})", values: {least: {json: 1}}}}
        factor: {json: 10}
      value: [20, 30]

- name: a document is sent as its reference
  steps:
    - {query: 'Item.create({ n: 1, "@tag": 2 })', save: item}
    - {query: "${item}.update({ n: 2 }).n", values: {item: {saved: item}}, value: 2}
    - {query: Item.byId("1"), save: missing}
    - {query: "${item}.exists()", values: {item: {saved: missing}}, value: false}

- name: pagination reads every page after a lost response
  steps:
    - admin: "Array.sequence(0, 5).forEach(n => Item.create({ n: n }))"
    - {fault: lose_response}
    - {paginate: Item.all().order(.n).map(.n).pageSize(2), value: [[0, 1], [2, 3], [4]]}
    - {paginate: Item.where(.n > 9), value: [[]]}

# Errors

- name: a failed query reports its code and applies nothing
  steps:
    - {query: "1 +", error: query, code: invalid_query}
    - query: "Item.create({}); abort({ left: 0 })"
      error: query
      code: abort
      abort: {left: 0}
    - {query: Item.all().count(), value: 0}

- name: a revoked secret is unauthorized
  steps:
    - admin: Key.all().forEach(.delete())
    - {query: "1", error: unauthorized}

# Retries

- name: a write is applied once whatever happens to its attempts
  steps:
    - {fault: lose_request, times: 2}
    - {query: &write "Item.create({}); Item.all().count()", value: 1}
    - {fault: lose_response, times: 4}
    - {query: *write, value: 2}
    - {fault: status_503, times: 2}
    - {query: *write, value: 3}
    - {fault: withhold_response}
    - {query: *write, value: 4}
    - {admin: Item.all().count(), value: 4}

- name: a slow query on a healthy member is sent once
  steps:
    - {fault: delay_response}
    - {query: *write, value: 1, attempts: 1}

- name: a retry returns a result that is too large to be stored
  steps:
    - {fault: lose_response}
    - {query: 'Item.create({}); Array.sequence(0, 13).fold("x", (s, _) => s + s)', save: large}
    - {query: '${large}.length', values: {large: {saved: large}}, value: 8192}
    - {admin: Item.all().count(), value: 1}

- name: a retry reports a write as applied if its result is too large to be repeated
  steps:
    - {fault: lose_response}
    - query: 'Item.create({}); Array.sequence(0, 17).fold("x", (s, _) => s + s)'
      error: response_not_stored
    - {admin: Item.all().count(), value: 1}

- name: a cancelled write that may have been applied is not retried
  steps:
    - {fault: cancelled_in_doubt}
    - {query: *write, error: outcome_unknown}

- name: a refusal for wrong passwords is reported with its delay and not retried
  steps:
    - {query: Item.all().eventSource(), save: items}
    - {fault: wrong_passwords}
    - {query: *write, error: query, code: &refused too_many_wrong_passwords, retry_after: 60}
    - {query: *write, value: 1}
    - {fault: wrong_passwords, path: /feed/1}
    - {feed: items, error: query, code: *refused, retry_after: 60}
    - {fault: wrong_passwords, path: /stream/1}
    - stream: items
    - {next: items, error: query, code: *refused, retry_after: 60}
    - {fault: wrong_passwords, path: /live/1}
    - {live: "1", name: one}
    - {next: one, error: query, code: *refused, retry_after: 60}

- name: a refusal for wrong passwords ends the retries of a write that may have been applied
  steps:
    - {fault: wrong_passwords_in_doubt}
    - {query: *write, error: outcome_unknown}

- name: a write is applied once if the leader dies before the client has the response
  steps:
    - {fault: lose_response, kill_leader: true}
    - {query: *write, value: 1}
    - {query: *write, value: 2}
    - {admin: Item.all().count(), value: 2}

- name: a write is retried while the members are overloaded
  steps:
    - {fault: status_429, times: 4}
    - {query: "Item.create({}).delete().exists()", value: false}
    - overload: *write

- name: a write that is always refused is unavailable
  steps:
    - connect: 300
    - {fault: status_429, times: .inf}
    # On a slow machine, the time limit can interrupt an attempt, whose outcome is then unknown.
    - {query: *write, error: unavailable, eventually: true}
    - {admin: Item.all().count(), value: 0}

- name: a write whose responses are all lost has an unknown outcome
  steps:
    - connect: 300
    - {fault: lose_response, times: .inf}
    # On a slow machine, the time limit can expire before the first attempt is sent.
    - {query: *write, error: outcome_unknown, eventually: true}

# Feeds and streams

- name: a feed pages through the events and resumes from its cursor
  steps:
    - {query: Item.all().map(.n).eventSource(), save: items}
    - admin: 'Item.create({ id: "1", n: 1 }).n'
    - admin: 'Item("1")!.update({ n: 2 }).n'
    - {fault: lose_response, path: /feed/1}
    - {feed: items, page_size: 1, value: [{type: add, data: 1}, {type: update, data: 2}]}
    - {feed: items, resume: true, value: []}
    - admin: 'Item.create({ n: 3 }).n'
    - {feed: items, resume: true, value: [{type: add, data: 3}]}

- name: a stream neither loses nor repeats an event when its connection fails
  steps:
    - {query: Item.all().map(.n).eventSource(), save: items}
    - {fault: status_429, path: /stream/1}
    - stream: items
    - admin: "Array.sequence(0, 3).forEach(n => Item.create({ id: ID(n + 1), n: n }))"
    - {added: items, numbers: [0, 1]}
    - connections: cut
    - admin: "Item.create({ n: 3 }).n"
    - {added: items, numbers: [1, 4]}

- name: a stream catches up with more events than a member replays
  steps:
    - {query: Item.all().map(.n).eventSource(), save: items}
    - stream: items
    - admin: "Item.create({ n: 0 }).n"
    - {added: items, numbers: [0, 1]}
    - {fault: lose_request, path: /stream/1, times: .inf}
    - connections: cut
    - admin: "Array.sequence(1, 200).forEach(n => Item.create({ id: ID(n), n: n }))"
    - fault: null
    - {added: items, numbers: [1, 200]}
    - admin: "Item.create({ n: 200 }).n"
    - {added: items, numbers: [200, 201]}

- name: a stream ends with the error of its source
  steps:
    - {query: 'Item.all().map(item => if (item.n > 0) abort("no") else 0).eventSource()', save: items}
    - stream: items
    - admin: "Item.create({ n: 0 }).n"
    - {added: items, numbers: [0, 1]}
    - admin: "Item.create({ n: 1 }).n"
    - {next: items, error: query, code: abort, abort: "no"}

# Live queries

- name: a live query follows its result when its connection fails
  steps:
    - {fault: status_429, path: /live/1}
    - {live: Item.all().order(desc(.n)).take(2).map(.n).toArray(), name: top}
    - {next: top, value: []}
    - query: "[1, 2, 3].forEach(n => Item.create({ n: n }))"
    - {next: top, value: [3, 2]}
    - connections: cut
    - query: "Item.create({ n: 4 }).n"
    - {next: top, value: [4, 3]}

- name: a live query and a stream continue when the leader dies
  steps:
    - {query: Item.all().map(.n).eventSource(), save: items}
    - stream: items
    - query: "Item.create({ n: 0 }).n"
    - {added: items, numbers: [0, 1]}
    - {live: Item.all().count(), name: count}
    - {next: count, value: 1}
    - kill: leader
    - query: "Item.create({ n: 1 }).n"
    - {next: count, value: 2}
    - {added: items, numbers: [1, 2]}

- name: a live query that fails ends alone
  steps:
    - {live: 'if (Item.all().isEmpty()) 0 else abort("no")', name: failing}
    - {live: Item.all().count(), name: count}
    - {next: failing, value: 0}
    - {next: count, value: 0}
    - admin: Item.create({}).id
    - {next: failing, error: query, code: abort, abort: "no"}
    - {next: count, value: 1}
    - admin: Item.create({}).id
    - {next: count, value: 2}

- name: a live query ends when its secret is revoked
  steps:
    - {live: Item.all().count(), name: count}
    - {next: count, value: 0}
    - admin: Key.all().forEach(.delete())
    - {next: count, error: unauthorized}

- name: a live query leaves a member that has become silent
  extended: true # waits for three heartbeat intervals
  steps:
    - {live: Item.all().count(), name: count}
    - {next: count, value: 0}
    - connections: silence
    - admin: Item.create({}).id
    - {next: count, value: 1}

# A secret in a file

- name: a write is repeated once with a replaced key
  steps:
    - {key: replace}
    - {query: *write, value: 1, attempts: 2}
    - {query: *write, value: 2, attempts: 1}

- name: concurrent writes all continue with a replaced key
  steps:
    - {key: replace}
    - {together: "Item.create({}); 0", count: 6, value: [0, 0, 0, 0, 0, 0]}
    - {query: Item.all().count(), value: 6}

- name: a write with an unknown outcome is not repeated with a replaced key
  steps:
    - {fault: lose_response, replace_key: true}
    # The retry with the old key is rejected, or gets the stored response from the leader.
    - {query: *write, any_reply: true}
    - {query: Item.all().count(), value: 1}

- name: pages and feeds continue with a replaced key
  steps:
    - {query: Item.all().map(.n).eventSource(), save: items}
    - admin: "Set.sequence(0, 3).forEach(n => Item.create({ n: n }))"
    - {fault: observe, replace_key: true}
    - {paginate: Item.all().map(.n).pageSize(2), value: [[0, 1], [2]]}
    - {fault: lose_response, path: /feed/1, replace_key: true}
    - feed: items
      page_size: 2
      value: [{type: add, data: 0}, {type: add, data: 1}, {type: add, data: 2}]

- name: subscriptions start and continue with a replaced key
  steps:
    - {query: Item.all().map(.n).eventSource(), save: items}
    - {key: replace}
    - {stream: items}
    - admin: "Item.create({ n: 0 }).id"
    - {added: items, numbers: [0, 1]}
    - {key: replace}
    - {live: Item.all().count(), name: count}
    - {next: count, value: 1}
    - {key: replace}
    - admin: "Item.create({ n: 1 }).id"
    - {next: count, value: 2}
    - {added: items, numbers: [1, 2]}

- name: a client recovers when its missing file returns
  steps:
    - {key: unmount}
    - {query: "1", value: 1}
    - admin: Key.all().forEach(.delete())
    - {query: "1", error: unauthorized}
    - {key: replace}
    - {query: "1", value: 1}

- name: a derived client never takes the key from the file
  steps:
    - {query: Item.all().eventSource(), save: items}
    - {derive: null}
    - {live: Item.all().count(), name: count}
    - {next: count, value: 0}
    - {key: replace}
    - {query: *write, error: unauthorized}
    - {feed: items, error: unauthorized}
    - {stream: items}
    - {next: items, error: unauthorized}
    - {next: count, error: unauthorized}
    - {admin: Item.all().count(), value: 0}
