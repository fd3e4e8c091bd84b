// The frame around every page: the navigation and the path of the current database.

import { useEffect, useMemo, useState } from "preact/hooks";

import { Client } from "../api/client";
import { AccessPage } from "../pages/access/AccessPage";
import { ActivityPage } from "../pages/ActivityPage";
import { ClusterPage } from "../pages/cluster/ClusterPage";
import { DataPage } from "../pages/data/DataPage";
import { DatabasesPage } from "../pages/DatabasesPage";
import { ManualPage } from "../pages/ManualPage";
import { QueryPage } from "../pages/query/QueryPage";
import { SchemaPage } from "../pages/schema/SchemaPage";
import { Button } from "../ui/controls";
import { Icon } from "../ui/Icon";
import { Guard, Outcomes } from "./Guard";
import { databaseAt, link, useRoute } from "./route";
import { startSession } from "./session";
import { SignIn } from "./SignIn";
import {
  storedEditors,
  storedHistory,
  storedHome,
  storedSecret,
  storedSelections,
} from "./storage";
import { toggleTheme } from "./theme";

const PAGES = [
  { name: "query", title: "Query", icon: "query", Page: QueryPage },
  { name: "data", title: "Collections", icon: "table", Page: DataPage },
  { name: "schema", title: "Schema", icon: "schema", Page: SchemaPage },
  { name: "access", title: "Keys and roles", icon: "key", Page: AccessPage },
  { name: "databases", title: "Databases", icon: "database", Page: DatabasesPage },
  { name: "activity", title: "Activity", icon: "clock", Page: ActivityPage },
  { name: "cluster", title: "Cluster", icon: "pulse", Page: ClusterPage },
  { name: "manual", title: "Manual", icon: "book", Page: ManualPage },
] as const;

export function App() {
  const [secret, setSecret] = useState(storedSecret.get);
  function changeSecret(next: string | null) {
    startSession();
    for (const each of [storedEditors, storedHistory, storedSelections]) each.set(null);
    if (next === null) {
      storedHome.set(null);
      history.replaceState(null, "", link([], [])); // Its path is relative to the secret's database.
    }
    storedSecret.set(next);
    setSecret(next);
  }
  if (secret === null) return <SignIn onSignIn={changeSecret} />;
  return <Workspace secret={secret} onSignOut={() => changeSecret(null)} />;
}

function Workspace({ secret, onSignOut }: { secret: string; onSignOut(): void }) {
  const { parts, database } = useRoute();
  const path = database.join("/");
  const client = useMemo(() => new Client(secret, database), [secret, path]);
  const current = PAGES.find((page) => page.name === parts[0]) ?? PAGES[0];
  useEffect(() => {
    document.title = `${current.title} · ${databaseAt()} · FaunaDB console`;
    return () => void (document.title = "FaunaDB console");
  }, [current, path]);

  return (
    <div class="workspace">
      <nav class="navigation" aria-label="Pages">
        <div class="brand">
          <img src="icon.svg" alt="" width={26} height={26} />
          <span>FaunaDB</span>
        </div>
        {PAGES.map((page) => (
          <a href={link([page.name])} aria-current={page === current && "page"} title={page.title}>
            <Icon name={page.icon} />
            <span>{page.title}</span>
          </a>
        ))}
        <a class="licenses" href="licenses.txt" target="_blank">
          <span>Open-source licenses</span>
        </a>
      </nav>
      <header class="top">
        <DatabasePath client={client} page={current.name} />
        <Button
          kind="quiet"
          icon="moon"
          label="Switch between light and dark mode"
          onClick={toggleTheme}
        />
        <Guard onSignOut={onSignOut} />
      </header>
      <main key={`${current.name} ${path}`}>
        <Outcomes />
        <current.Page client={client} parts={parts.slice(1)} />
      </main>
    </div>
  );
}

function DatabasePath({ client, page }: { client: Client; page: string }) {
  const database = client.path;
  const home = `${location.host} / ${databaseAt(link([], []))}`;
  return (
    <nav class="path" aria-label="Current database">
      <Icon name="database" />
      {[home, ...database].map((name, depth) => (
        <a href={link([page], database.slice(0, depth))} aria-current={depth === database.length}>
          {name}
        </a>
      ))}
    </nav>
  );
}
