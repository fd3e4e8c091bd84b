setup:
  - >-
    Collection.create({ name: "User", indexes: { byName: { terms: [{ field: ".name" }] } },
    constraints: [{ unique: [".email"] }, { unique: [".org", ".home.zip"] }, { unique: [".pair"] }] })
  - 'Collection.create({ name: "Old", indexes: { upsert: { terms: [{ field: ".n" }] } } })'
  - 'User.create({ id: 1, email: "a", n: 1, org: 1, home: { zip: 2, city: "x" } })'
  - 'Old.create({ n: 1, trim: 5 })'
  - 'Role.create({ name: "blind", privileges: [{ resource: "User", actions: { read: "d => false", create: true, write: true } }] })'
  - 'Role.create({ name: "reader", privileges: [{ resource: "User", actions: { read: true } }] })'
cases:
  # An extension changes no existing query.
  - {query: '["a".trim, "a".trim?.(), [1].join, Time.now().format, UUID.random, User.upsert]', is: [null, null, null, null, null, null]}
  - {query: '["a"].map(s => s { trim })', is: [a]}
  - {query: '[{ trim: () => 1 }.trim(), Old.upsert(1).first()!.trim]', is: [1, 5]}
  - {queries: ['Function.create({ name: "upsert", body: "x => x" })', 'upsert(3)'], is: 3}
  # Text
  - {query: 'let s = " \t\u00a0a b\n"; [s.trim(), s.trimStart(), s.trimEnd(), "".trim()]', is: ["a b", "a b\n", " \t\u00a0a b", ""]}
  - {query: '["7".padStart(3, "0"), "7".padStart(2), "a".padEnd(4, "xy"), "abc".padEnd(-1), "a".padEnd(3, ""), "😀".padStart(2, "é")]', is: ["007", " 7", axyx, abc, a, "é😀"]}
  - {query: '"".padEnd(2147483647)', fails: value_too_large}
  - {query: '[[1, "a", null].join("-"), [].join(), ["a", "b"].join()]', is: ["1-a-null", "", "a,b"]}
  - {query: 'Array.sequence(0, 1000).join("".padEnd(100000))', fails: value_too_large}
  - {query: 'Time("2024-03-09T15:04:05.678Z").format("%Y %y %m %d %j %B %b %A %a %G %V %u %% %H %M %S %L %f %I %p %z")', is: "2024 24 03 09 069 March Mar Saturday Sat 2024 10 6 % 15 04 05 678 678000 03 PM +0000"}
  - {query: 'Time("1970-01-01T00:00:00Z").format("%Y-%m-%d %-H:%-M %z", "-23:30")', is: "1969-12-31 0:30 -2330"}
  - {query: '["2021-01-03", "2024-12-30"].map(d => Date(d).format("%G-W%V"))', is: [2020-W53, 2025-W01]}
  - {query: 'Date.today().format("%H")', fails: invalid_argument}
  - {query: 'Time.now().format("a%")', fails: invalid_argument}
  - {query: 'Time.now().format("%H", "Europe/Atlantis")', fails: invalid_argument}
  - {query: 'UUID.random().matches("^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$").length', is: 1}
  - {query: 'UUID.random() == UUID.random()', is: false}
  # Upsert
  - {query: 'User.upsert({ email: "a" }, { n: 2 }) { id, n, org }', is: {id: "1", n: 2, org: 1}, read_only: false}
  - {query: '[User.upsert({ email: "b" }, { n: 2 }) { email, n }, User.all().count()]', is: [{email: b, n: 2}, 2]}
  - {query: '[1, 2, 3].map(_ => User.upsert({ email: "b" }, { n: 1 }, u => { n: u.n + 1 }).n)', is: [1, 2, 3]}
  - {query: 'User.upsert({ home: { zip: 2 }, org: 1 }, { home: { city: "y" } }) { id, home }', is: {id: "1", home: {zip: 2, city: "y"}}}
  - {query: 'User.upsert({ home: { zip: 3 }, org: 1 }, { home: { city: "y" } }).home', is: {zip: 3, city: "y"}}
  - {query: '[1, 2].map(_ => User.upsert({ pair: { a: 1, b: 2 } }, {}).id).distinct().length', is: 1}
  - {query: '[1, 2].map(_ => User.upsert({ org: 5, home: { zip: null } }, {}).id).distinct().length', is: 1}
  - {query: 'User.byId(1)!.delete(); User.upsert({ email: "a" }, {}).n', is: null}
  - {query: 'User.upsert({ email: "a" }, { email: "a", n: 3 }).n', is: 3}
  - {query: 'User.upsert({ email: "a" }, { email: "b" })', fails: invalid_argument}
  - {query: 'User.upsert({ email: "b" }, { email: "c" })', fails: invalid_argument}
  - {query: 'User.upsert({ name: "a" }, {})', fails: invalid_argument, message: "invalid argument `key`: `User` has no constraint `unique [.name]`. Pass exactly the fields of a unique constraint as the key, and the other fields in the second argument."}
  - {query: 'User.upsert({ email: "a", n: 1 }, {})', fails: invalid_argument}
  - {query: 'User.upsert({ email: null }, {})', fails: invalid_argument}
  - {query: 'User.upsert({}, {})', fails: invalid_argument}
  - {query: 'User.upsert({ email: "a" }, {}, u => 1)', fails: invalid_argument}
  - {query: 'User.where(_ => User.upsert({ email: "a" }, {}) != null).count()', fails: invalid_effect}
  - {query: 'User.upsert({ email: "a" }, { n: 2 })', as: "@role/blind", fails: constraint_failure}
  - {query: 'User.upsert({ email: "a" }, { n: 2 })', as: "@role/reader", fails: permission_denied}
  - {query: 'User.upsert({ email: "b" }, { n: 2 })', as: "@role/reader", fails: permission_denied}
  - {query: 'User.upsert({ email: "a" }, {}).n', as: "@role/reader", is: 1}
  - {query: 'User.upsert({ email: "a" }, { n: 2 }, _ => {}).n', as: "@role/reader", is: 1}
  - {query: 'User.upsert({ email: "a" }, {}, _ => { n: 2 })', as: "@role/reader", fails: permission_denied}
  - {query: 'User.upsert({ email: "a" }, {})', as: "@role/blind", fails: constraint_failure}
  - {query: 'User.byId(1)!.update({})', as: "@role/reader", fails: permission_denied}
  - {query: 'let before = User.byId(1)!.ts; User.upsert({ email: "a" }, {}).ts == before', is: true}
  - queries:
      - 'Collection.create({ name: "Tag", computed_fields: { slug: { body: "t => t.name.trim().toLowerCase()" } }, constraints: [{ unique: [".slug"] }] })'
      - 'Tag.upsert({ slug: "a" }, { name: " A" })'
      - '[Tag.upsert({ slug: "a" }, { name: "a " }).name, Tag.all().count()]'
    is: ["a ", 1]
