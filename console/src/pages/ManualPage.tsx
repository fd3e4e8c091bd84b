// The pages of the manual that a user of the console needs, each with an example.

import { manualUrl } from "../../package.json";

const TOPICS = [
  ["Use the web console", "how-to/console", ""],
  ["The query language", "reference/fql", "Book.where(.year > 1900).order(.year) { title, year }"],
  ["Functions", "reference/fql-functions", 'Time.now().subtract(7, "days")'],
  ["From SQL and MongoDB", "how-to/from-sql-and-mongodb", 'Book.byId("201")?.update({ stock: 5 })'],
  ["Relations", "how-to/relations", "Book.all() { title, author { name } }"],
  ["Reports", "how-to/reports", "Order.all().groupBy(.status, { total: Set.sum(.total) })"],
  ["Indexes", "how-to/query-plans", 'Book.byGenre("science fiction")'],
  ["Text search", "how-to/search", ""],
  ["The schema language", "reference/fsl", "Book.definition"],
  ["Access control", "how-to/access-control", "Role.all()"],
];

export function ManualPage() {
  return (
    <div class="page">
      <section class="card">
        <div class="toolbar">
          <h1>Manual</h1>
        </div>
        <p class="table-note">
          The manual is the folder <code>docs</code> of the source code, and <code>make docs</code>{" "}
          builds it as a site. The examples use the data of <code>faunadb dev --demo</code>.
        </p>
        <table class="wrapped" aria-label="Manual">
          <tbody>
            {TOPICS.map(([title, page, example]) => (
              <tr>
                <td>
                  {manualUrl ? (
                    <a href={`${manualUrl}/${page}/`} target="_blank">
                      {title}
                    </a>
                  ) : (
                    title
                  )}
                  <br />
                  <small>docs/{page}.md</small>
                </td>
                <td>
                  <code>{example}</code>
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </section>
    </div>
  );
}
