"""A sales application (CRM) with several tenants. The role compares each document's tenant."""

from collections.abc import Iterator
from datetime import timedelta
from random import Random

from bench.screens.model import (
    COUNTRIES,
    NOW,
    Application,
    Row,
    Screen,
    ids,
    person,
    recent,
    ref,
    words,
)

SCHEMA = """
collection Org { name: String; currency: String }

collection Rep {
  org: Ref<Org>
  name: String
  email: String
  active: Boolean
  quota: Int
  unique [.email]
  index byOrg { terms [.org]; values [.name] }
}

collection Company {
  org: Ref<Org>
  name: String
  industry: String
  address: { city: String, country: String }
  owner: Ref<Rep>
  index byName { terms [.org]; values [.name] }
}

collection Contact {
  org: Ref<Org>
  company: Ref<Company>
  name: String
  email: String
  phone: String?
  index byCompany { terms [.org, .company]; values [.name] }
}

collection Deal {
  org: Ref<Org>
  company: Ref<Company>
  owner: Ref<Rep>
  title: String
  stage: "lead" | "qualified" | "proposal" | "won" | "lost"
  amount: Int
  probability: Int
  created: Time
  closes: Date
  compute weighted: Number = (.amount * .probability / 100)
  compute isOpen: Boolean = (.stage != "won" && .stage != "lost")
  index byAmount { terms [.org]; values [desc(.amount)] }
  index byCloses { terms [.org]; values [.closes] }
  index byStage { terms [.org, .stage]; values [desc(.amount)]; aggregates [count, sum(.amount)] }
  index byCompany { terms [.org, .company]; values [desc(.created)] }
}

collection Activity {
  org: Ref<Org>
  company: Ref<Company>
  deal: Ref<Deal>
  author: Ref<Rep>
  kind: String
  note: String
  happened: Time
  index byCompany { terms [.org, .company]; values [desc(.happened)] }
  index byDeal { terms [.org, .deal]; values [desc(.happened)] }
}

role rep {
  membership Rep { predicate (rep => rep.active) }
  privileges Org { read { predicate (org => org == Query.identity()!.org!) } }
  privileges Rep { read { predicate (doc => doc.org == Query.identity()!.org!) } }
  privileges Company { read { predicate (doc => doc.org == Query.identity()!.org!) } }
  privileges Contact { read { predicate (doc => doc.org == Query.identity()!.org!) } }
  privileges Deal { read { predicate (doc => doc.org == Query.identity()!.org!) } }
  privileges Activity { read { predicate (doc => doc.org == Query.identity()!.org!) } }
}
"""
PROBABILITIES = {"lead": 10, "qualified": 30, "proposal": 60, "won": 100, "lost": 0}
INDUSTRIES = ("Retail", "Software", "Energy", "Health", "Logistics", "Finance")
REPS_PER_ORG = 12


def rows(random: Random, scale: float) -> Iterator[Row]:
    def org_of(company: int) -> int:
        return (3, 1, 2, 1)[company % 4]  # The first tenant has half of the data.

    def rep_of(company: int) -> int:
        return (org_of(company) - 1) * REPS_PER_ORG + random.choice(ids(REPS_PER_ORG))

    for n in ids(3):
        yield "Org", n, {"name": words(random, 2), "currency": "EUR"}
    for n in ids(3 * REPS_PER_ORG):
        yield (
            "Rep",
            n,
            {
                "org": ref("Org", 1 + (n - 1) // REPS_PER_ORG),
                "name": person(random),
                "email": f"rep{n}@example.com",
                "active": True,
                "quota": random.randrange(5, 15) * 100_000,
            },
        )
    companies = ids(300 * scale)
    for n in companies:
        address = {"city": words(random, 1), "country": random.choice(COUNTRIES)}
        yield (
            "Company",
            n,
            {
                "org": ref("Org", org_of(n)),
                "name": f"{words(random, 2)} Ltd",
                "industry": random.choice(INDUSTRIES),
                "address": address,
                "owner": ref("Rep", rep_of(n)),
            },
        )
    for n in ids(1200 * scale):
        company = companies[n % len(companies)]
        yield (
            "Contact",
            n,
            {
                "org": ref("Org", org_of(company)),
                "company": ref("Company", company),
                "name": person(random),
                "email": f"contact{n}@example.com",
                "phone": f"+49 30 555{n:04}" if n % 3 else None,
            },
        )
    company_of = {n: random.choice(companies) for n in ids(3000 * scale)}
    for n, company in company_of.items():
        stage = random.choice([*PROBABILITIES])
        created = recent(random, 500)
        closes = (created + timedelta(days=random.randrange(10, 90))).date()
        yield (
            "Deal",
            n,
            {
                "org": ref("Org", org_of(company)),
                "company": ref("Company", company),
                "owner": ref("Rep", rep_of(company)),
                "title": words(random, 3),
                "stage": stage,
                "amount": random.randrange(10, 900) * 100,
                "probability": PROBABILITIES[stage],
                "created": created,
                "closes": closes,
            },
        )
    for n in ids(4000 * scale):
        deal = random.choice(ids(len(company_of)))
        company = company_of[deal]
        yield (
            "Activity",
            n,
            {
                "org": ref("Org", org_of(company)),
                "company": ref("Company", company),
                "deal": ref("Deal", deal),
                "author": ref("Rep", rep_of(company)),
                "kind": random.choice(("call", "email", "meeting")),
                "note": words(random, 18),
                "happened": recent(random, 300),
            },
        )


REP = ref("Rep", 1)
DEAL_TABLE = """
let direction = if (descending) desc else asc
let order = { amount: direction(.amount), closes: direction(.closes) }[column]!
let deals = Deal.where(deal => stages.includes(deal.stage) && deal.amount >= minAmount)
let page = deals.order(order).map(deal => deal {
  id, title, stage, amount, weighted, closes, company { id, name }, owner { name }
}).paginate(25)
{ total: deals.count(), rows: page.data, after: page.after }
"""
FILTERS = {
    "stages": ["lead", "qualified", "proposal"],
    "minAmount": 5000,
    "column": "amount",
    "descending": True,
}
COMPANY = """
let company = Company.byId(id)!
let deals = Deal.where(.company == company)
{
  company: company { id, name, industry, address, owner { name, email } },
  contacts: Contact.where(.company == company).order(.name).toArray() { id, name, email, phone },
  deals: deals.order(desc(.created)).toArray() { id, title, stage, amount, isOpen, owner { name } },
  won: deals.where(.stage == "won").sum(.amount),
  timeline: Activity.where(.company == company).order(desc(.happened)).take(10).toArray() {
    kind, note, happened, author: .author.name, deal: .deal.title
  }
}
"""
BOARD = """
stages.map(stage => {
  let deals = Deal.where(.stage == stage)
  {
    stage: stage,
    count: deals.count(),
    amount: deals.sum(.amount),
    cards: deals.order(desc(.amount)).take(8).map(deal => {
      id: deal.id,
      title: deal.title,
      amount: deal.amount,
      company: deal.company.name,
      owner: deal.owner.name,
      isLate: deal.isOpen && deal.closes < Date.today(),
      lastContact: Activity.where(.deal == deal).order(desc(.happened)).first()?.happened
    }).toArray()
  }
})
"""
DASHBOARD = """
let won = Deal.where(.stage == "won" && .closes >= since)
{
  currency: Query.identity()!.org.currency,
  forecast: Deal.where(.isOpen && .closes >= Date.today()).sum(.weighted),
  byMonth: won.groupBy(.closes.format("%Y-%m"), { amount: Set.sum(.amount) }).toArray(),
  leaders: won.groupBy(.owner, { amount: Set.sum(.amount) })
    .order(desc(.amount))
    .take(5)
    .map(group => {
      name: group.key.name,
      deals: group.count,
      amount: group.amount,
      percentOfQuota: 100 * group.amount / group.key.quota
    })
    .toArray()
}
"""
SCREENS = (
    Screen("deals", REP, DEAL_TABLE, FILTERS),
    Screen("deals-page-2", REP, DEAL_TABLE, FILTERS, is_second_page=True),
    Screen("company", REP, COMPANY, {"id": "5"}),
    Screen("board", REP, BOARD, {"stages": ["lead", "qualified", "proposal", "won"]}),
    Screen("dashboard", REP, DASHBOARD, {"since": (NOW - timedelta(days=365)).date()}),
)
APPLICATION = Application("sales", SCHEMA, rows, SCREENS)
