# Queries on the schema of support/fql/typed_library.py. An entry is a text or [text, arguments].
# Each valid query must run without a warning with type checking on.
valid:
  # Nullable values and references
  - Reader.byId(1).name.length
  - Reader.byEmail("a@example").first().email.toUpperCase()
  - Reader.byEmail("none").first()?.address.city ?? "nowhere"
  - Loan.byId(1)!.book.pages + Loan(1).weight
  - 'Loan.create({ reader: Reader.byEmail("a@example").first(), book: Book.byId(1) })'
  - 'Loan.create({ reader: Patron.byId(1), book: Book(1) })'
  - Note.byId(1)!.delete()?.id.toString()
  - Reader.byId(7).exists() || Reader.byId(1)!.latest.exists()
  - 'let x = if (true) 1; x + 1'
  - 'let x = null; x?.length ?? 0'
  - 'let x: Null = Book.byId(9); x'
  - 'let x: Ref<Book | Reader> = Book.byId(1); x.id'
  - 'let x: Credentials? = null; x'
  - 'Book.all().take(if (1 < 2) 1 else null).count()'
  - 'let f: (Int) => Int = n => if (n > 0) n else null; f(1)'
  # Writes
  - 'Reader.create({ name: "B", address: { city: "C" } })'
  - 'Reader.create({ id: "5", name: "B", email: null, address: { city: "C" }, ttl: Time.now().add(1, "day") })'
  - 'Reader.byId(1)!.update({ address: { floor: 2 }, email: null })'
  - 'Reader.byId(1)!.replace(Reader.byId(1)! { name, address })'
  - 'Reader.byId(1)!.update(Object.assign({ name: "B" }, { tier: "plus" }))'
  - 'Reader.byId(1)!.updateData(Reader.byId(1)!.data)'
  - 'Book.create({ title: "T", pages: 10 / 2, tags: [], format: { kind: "audio", minutes: 3 }, ttl: null })'
  - 'Book.byId(1)!.update({ extra: { any: [1, "a"] }, tags: ["a"].concat(["b"]) })'
  - 'Reader.upsert({ email: "a@example" }, { name: "B" }, r => { name: r.name + "!" }).name'
  - 'Note.create({ anything: Book.byId(1), text: Book.byId(1)!.id.toString() })'
  - '[{ title: "A", pages: 1 }, { title: "B", pages: 2, rating: 1.5 }].map(data => Book.create(data))'
  # Indexes
  - Reader.byEmail(null).count()
  - Reader.byCity(if (1 > 2) "Bern" else null).count()
  - 'Reader.byTier("plus", { from: "A", to: null }).count()'
  - Book.byTag("atlas").count()
  - 'Book.byLength({ from: 1.5, to: [100, "Z"] }).count()'
  - 'Loan.byReader(Query.identity(), { to: Time.now() }).count()'
  - Reader.byName?.("x")
  - 'Book.all({ from: Book.byId(1) }).count()'
  # Unions, narrowing and wildcards
  - 'let f = Book.byId(1)!.format; if (f?.kind == "paper") f.grams else f?.minutes'
  - '[1, "a"].map(x => if (x isa String) x.length else x + 1)'
  - 'let x = 1; if (x isa String) x.length else x'
  - '[1, 2].map(x => if (x isa Number) x * 2 else x.length).first() ?? 0'
  - 'let r = Reader.byId(1)!; if (r.email isa Array) r.email.first() else r.email'
  - 'let x = { a: null }; x.a != null && x.a.length > 0'
  - Note.byId(1)!.mood + Note.byId(1)!["mood"]
  - 'let x: Any = Book.byId(1)!; x.nothing'
  - 'let m = { a: 1 }; ["a", "b"].map(k => m[k] ?? 0)'
  - 'let k = "b"; { a: 1 }[k]'
  # Sets, lambdas and projections
  - Book.all().order(desc(.pages), .title, asc(b => b.rating)).map(.title).take(1).toArray()[0].length
  - Book.where(.rating > 1 && .tags.includes("x")).paginate().data.map(.pages)
  - 'Reader.all() { name, address { city }, loans { book { title } }, n: .loans.count() }'
  - '[1, 2].fold(null, (sum, x) => if (sum == null) x else sum + x)'
  - '[1, 2].fold({}, (seen, x) => { last: x, before: seen.last })'
  - '[1, 2].fold([], (all, x) => all.append([x])).map(one => one[0] + 1)'
  - '[1, 2, 3].reduce((a, b) => if (a isa String) a.concat("x") else "#{a}")'
  - '["1"].map(Book.byId).map(.title)'
  - '[[{ a: 1 }]] { a }'
  - 'let x: Any = [{ a: 1 }]; ([x] { a })[0].length'
  - Math.sum(Book.all().map(.pages)) + FQL.Math.abs(-1)
  - Object.keys(Book.byId(1)!).length
  # Functions
  - lend(Reader.byId(1), Book.all().first()).book.title
  - total() + total(1, 2.5)
  - longest().title.length + countdown(2).length
  - Reader.byId(1)!.shout.length
  - 'let total = n => total(n, 1); total(2)'
  - 'let f: (Book) => Number = b => b.pages; f(Book.byId(1))'
  - 'let size = x => if (x isa String) x.length else x * 2; size("a") + size(1)'
  - 'let find = city => Reader.byCity(city); find(null)'
  - 'let later = x => () => x * 2; later(1)()'
  - 'let scale = (factor, all) => all.map(n => n * factor); scale(null, [])'
  - 'let f = x => { let twice = () => x * 2; if (x isa Number) twice() else x }; f("a")'
  - 'let top = n => Reader.byEmail("none").first()?.loans.take(n); top(null)'
  - 'let fallback = x => (x ?? 0) * 2; fallback(null)'
  - lend.definition!.name + Function("total")(1)
  # Functions as arguments
  - 'let apply = (f, x) => f(x); Book.byId(1) { n: apply(.pages, Book.byId(1)) }'
  - 'let top = by => Book.all().order(by).first(); Reader.byId(1) { book: top(.pages) }'
  - 'let all = f => Book.all().map(f).toArray(); Book.byId(1) { titles: all(.title) }'
  - 'let books: Any = Book.all(); Book.byId(1) { titles: books.map(.title) }'
  - '[3, 4].reduce(Math.max)'
  - 'let label = d => if (d isa Book) d.title else d.name; [label(Book(1)), label(Reader(1))]'
  - 'Book.all().groupBy(.title, { n: Set.sum(.pages) }).order(desc(.n)).map(.count + .n)'
  # Comparisons
  - 'Reader.where(.tier == "plus" && .tier < "q" && .email != null && .id == 1 && .id == "1")'
  - 'Loan.where(.reader == Query.identity() || .reader == Patron.byId(1) || .due > .ts)'
  - 'let mode = "short"; if (mode == "long") 1 else 2'
  - 'Book.where(.pages == 90.0 && .tags == ["atlas"] && .tags != [] && .exists() == true)'
  - ['if (pages == "all") Book.all() else Book.where(.pages == pages)', {pages: 90}]
  # Definitions, time travel, and a change of the schema
  - Collection.all().map(c => [c.name, c.indexes, c.data?.x]).toArray()
  - 'Key.create({ role: "server" }).secret.length'
  - at (Time.now()) { Book.byId(1)!.pages + 1 }
  - 'Reader.definition.update({ computed_fields: { initial: { body: "r => r.name[0]" } } }); Reader.all().map(.initial).toArray()'
  # Arguments
  - ['Reader.byId(1)!.update({ tier: tier })', {tier: plus}]
  - ['Book.create(data)', {data: {title: T, pages: 3, tags: []}}]
  - ['if (after != null) Set.paginate(after) else Book.all()', {after: null}]
  - ['if (hasTag) Book.byTag(filter.tag).count() else 0', {hasTag: false, filter: {}}]
  - ['Book.all().take(options.limit ?? 10)', {options: {}}]
  - ['Reader.byEmail("none").first()?.update({ name: input.name })', {input: {}}]
  - ['rows.map(row => Book.create({ title: row[0], pages: row[1] }))', {rows: [[A, 1]]}]

# Each of these queries runs, and has one warning with this text.
warnings:
  - ['Loan.where(.reader != "1")', 'This compares `Reader` with `String`']
  - ['Loan.where(.reader == Reader.byId(1)!.id)', 'A document equals only a document.']
  - ['Loan.where(.weight > 1 && .reader == id)', 'compares `Reader` with `String`', {id: "1"}]
  - ['Loan.where(.reader == Query.identity()?.id)', 'This compares `Reader` with `ID`']
  - ['Loan.byReader(Query.identity()?.id)', 'This compares `Reader` with `ID`']
  - ['newId.toString()', 'Function is not called.']
  - ['[[2, 1].order]', 'Function is not called.']
  - ['Loan.where(.reader == Book.byId(1))', 'This compares `Reader` with `Book`']
  - ['Loan.where(.reader == { name: "Ada" })', 'which have no value in common']
  - ['Loan.where(.due > "2024-01-01")', 'This compares `Time` with `String`']
  - ['Reader.where(.address == "Bern")', 'which have no value in common']
  - ['Reader.where(.tier != "pluss")', 'Did you mean `plus`?']
  - ['Book.where(.tags == "atlas")', 'This compares `Array<String>` with `String`']
  - ['Book.where(.tags.includes(1))', 'This compares `String` with `Int`']
  - ['Loan.all().map(.book).includes("1")', 'This compares `Book` with `String`']
  - ['Book.byLength({ from: "12" })', 'This compares `Int` with `String`']
  - ['Book.byLength({ form: 12, to: 99 })', 'Did you mean `from`?']
  - ['Book.all({ from: 1, until: 9 })', 'does not have field `until`']
  - ['Reader.byId(1)!.update({ emial: null })', 'Did you mean `email`?']
  - ['let f: ({ limit: Int? }) => Any = o => o.limit; f({ limti: 1 })', 'Did you mean `limit`?']
  - ['Book.all().forEach(.delete)', 'Function is not called.']
  - ['Book.all().count', 'Function is not called.']
  - ['{ n: Book.all().count }', 'Function is not called.']
  - ['motto; 1', 'Function is not called.']
  - ['Book.byId(1) { title { text } }', 'expects an object or a document, but gets `String`']
  - ['Book.byId(1) { tags { name } }', 'expects an object or a document, but gets `String`']
  - ['let f: Any = x => x; Loan.all().map(loan => f(.book))', 'Did you mean `loan.book`?']
  - ['let f = b => b.pages > 1 && b.titel != "a"; f(Book(1))', 'Did you mean `title`?']

# Each mistake is rejected before it runs, with this message.
mistakes:
  - ['{ width: 4 }["heigth"]', 'Type `{ width: 4 }` does not have field `heigth`']
  - ['Book.byId(1)!["titel"]', 'Type `Book` does not have field `titel`']
  - ['[1]["a"]', 'Type `String` is not a subtype of `Number`']
  - ['Book.all()[0]', 'Type `Set<Book>` cannot be accessed with `[]`']
  - ['Reader.upsert({ emial: "a" }, {})', 'Did you mean `email`?']
  - ['Reader.upsert({ email: 1 }, {})', 'Type `Int` is not a subtype of `String | Null`']
  - ['Reader.upsert({ email: "a" }, { nmae: "B" })', 'Did you mean `name`?']
  - ['Reader.upsert({ email: "a" }, {}, r => { nmae: "B" })', 'contains extra field `nmae`']
  - ['Reader.upsert({ email: "a" }, {}, r => { name: 1 })', 'Type `Int` is not a subtype of `String`']
  - ['Book.everyone()', 'Type `BookCollection` does not have field `everyone`']
  - ['Book.all().frist()', 'Did you mean `first`?']
  - ['Book.all().length', 'Type `Set<Book>` does not have field `length`']
  - ['Math.floot(1.5)', 'Type `MathModule` does not have field `floot`']
  - ['Collection.byId(1)', 'does not have field `byId`']
  - ['Time.now().add("1", "day")', 'Type `String` is not a subtype of `Number`']
  - ['Time.now() - Time.now()', 'Type `Time` is not a subtype of `Number`']
  - ['Time.now().difference(Date.today(), "days")', 'Type `Date` is not a subtype of `Time`']
  - ['"a".slice()', 'Expected 1 or 2, received 0']
  - ['"a".length()', 'Type `Number` cannot be used as a function']
  - ['Math.sum("a")', 'No signature of the function accepts (String)']
  - ['at ("yesterday") { 1 }', 'Type `String` is not a subtype of `Time`']
  - ['Book.byId(true)', 'Type `Boolean` is not a subtype of `ID`']
  # Documents
  - ['Book.byId(1)?.titel', 'Did you mean `title`?']
  - ['Loan.byId(1)!.reader.address.town', 'does not have field `town`']
  - ['Reader.byId(1)!.loans.map(.book.author)', 'Type `Ref<Book>` does not have field `author`']
  - ['Reader.byId(1)!.shout * 2', 'Type `String` is not a subtype of `Number`']
  - ['Note.byId(1)!.text.size', 'does not have field `size`']
  - ['if (Book.all().first()) 1 else 2', 'Type `Book | Null` is not a subtype of `Boolean`']
  - ['Book.all() { title, isbn }', 'Type `Book` does not have field `isbn`']
  - ['(Book.byId(1) { title }).pages', 'does not have field `pages`']
  - ['Book.where(.title)', 'Type `String` is not a subtype of `Boolean | Null`']
  - ['Book.all().order(desc(.size))', 'Type `Book` does not have field `size`']
  - ['let thin = book => book.page < 9; Book.where(thin)', 'Type `Book` does not have field `page`']
  - ['let thin = (.page < 9); Book.all().toArray().any(thin)', 'Type `Book` does not have field `page`']
  - ['Book.all().groupBy(.title, { all: Set.sum(.page) })', 'Type `Book` does not have field `page`']
  - ['Book.all() { size: Math.abs(.pages) }', 'An argument that starts with a dot is a function']
  - ['let card = r => { name: r.name }; Loan.all() { reader: card(.reader) }', 'Name the value instead']
  - ['let card = r => r { name }; Loan.all().map(loan => card(.reader))', 'this argument is a function']
  - ['let card = r => r.name; let outer = r => card(r); outer(x => x)', 'this argument is a function']
  - ['Book.all() { isThin: [90].includes(.pages) == true }', 'this argument is a function']
  - ['let thin = book => book.page < 9; Book.where(b => thin(b))', 'does not have field `page`']
  - ['Book.all().groupBy(.title, { all: Set.sum(.pages) }).order(.al)', 'Did you mean `all`?']
  - ['let f: Number => Number = n => f(n - 1); f(1)', 'error: A function in a `let` cannot call itself']
  - ['let f = n => f(n - 1); f(1)', 'hint: A function in a `let` cannot call itself']
  - ['Book.all().map((a, b) => a)', 'Expected a function with 1 parameter, but it has 2']
  - ['Book.all().fold(0, (sum, book) => sum + book.title)', 'Type `String` is not a subtype of `Number`']
  - ['Book.all().flatMap(.tags)', 'Type `Array<String>` is not a subtype of `Set<Any>`']
  - ['let all: Array<Book> = Book.all(); all', 'Type `Set<Book>` is not a subtype of `Array<Book>`']
  # Writes
  - ['Book.create({ title: "T", pages: "front" })', 'Type `String` is not a subtype of `Int`']
  - ['Book.create({ title: "T" })', 'does not have field `pages`']
  - ['Book.create({ title: "T", pages: 1, tag: ["a"] })', 'contains extra field `tag`']
  - ['Book.create({ title: "T", pages: 1, tags: ["a", 1] })', 'Type `Int` is not a subtype of `String`']
  - ['Book.create({ title: "T", pages: 1, format: { kind: "scroll" } })', 'Type `"scroll"` is not a subtype of']
  - ['Book.create({ title: "T", pages: 1, ttl: Time.now().add(2, "days") })', '`document_ttls false`']
  - ['Note.create({ ttl: "soon" })', 'Type `String` is not a subtype of `Time | Null`']
  - ['Note.create("text")', 'Type `String` is not a subtype of `{ *: Any }`']
  - ['Reader.create({ name: "B" })', 'does not have field `address`']
  - ['Reader.byId(1)!.update({ tier: "gold" })', 'Type `"gold"` is not a subtype of `"basic" | "plus"`']
  - ['Book.create({ title: null, pages: 1 })', 'Type `Null` is not a subtype of `String`']
  - ['Book.byId(1)!.update({ id: 2 })', 'contains extra field `id`']
  - ['Collection.create({ name: "C", index: {} })', 'Did you mean `indexes`?']
  - ['Function.create({ name: "f" })', 'does not have field `body`']
  - ['Book.definition.update({ history_days: "3" })', 'Type `String` is not a subtype of `Long | Null`']
  - ['Reader.byId(1)?.update({ address: { town: "X" } })', 'contains extra field `town`']
  - ['Reader.byId(1)!.update({ shout: "X" })', 'contains extra field `shout`']
  - ['Reader.byId(1)!.replace({ name: "B", address: {} })', 'does not have field `city`']
  - ['Loan.create({ reader: Book.byId(1), book: Book.byId(1) })', 'Type `Ref<Book>` is not a subtype of `Ref<Reader>`']
  - ['Loan.create({ reader: "1", book: Book.byId(1) })', 'Type `String` is not a subtype of `Ref<Reader>`']
  - ['Book.create(data)', 'does not have field `pages`', {data: {title: T}}]
  - ['if (flag) Book.create({ title: 1, pages: 1 })', 'Type `Int` is not a subtype of `String`', {flag: false}]
  # Indexes
  - ['Reader.byEmail(12)', 'Type `Int` is not a subtype of `String | Null`']
  - ['Reader.byCity(city)', 'Type `Int` is not a subtype of `String`', {city: 12}]
  - ['Reader.byEmail()', 'Expected 1 or 2, received 0']
  - ['Reader.byTier("gold")', 'Type `"gold"` is not a subtype of']
  - ['Book.byTag(["atlas"])', 'is not a subtype of `String`']
  - ['Loan.byReader(Reader.byId(1)!.id)', 'Type `ID` is not a subtype of `Ref<Reader>`']
  - ['Book.byLength(100)', 'Type `Int` is not a subtype of `{ from: Any, to: Any }`']
  # Functions
  - ['lend(Book.byId(1), Book.byId(1))', 'Type `Ref<Book>` is not a subtype of `Ref<Reader>`']
  - ['lend(Reader.byId(1), Book.byId(1)).title', 'Type `Loan` does not have field `title`']
  - ['total(1, "2")', 'Type `String` is not a subtype of `Number`']
  - ['let double = x => x * 2; double("a")', 'Type `String` is not a subtype of `Number`']
  - ['let f: (Int) => Int = x => x; f(1.5)', 'Type `Double` is not a subtype of `Int`']
  - ['thickest(1)', 'Expected 0, received 1']
  - ['longest()!.weight', 'Type `Book` does not have field `weight`']
