// The keys and the roles of a database.

import { readAll } from "../../api/documents";
import { useLoad } from "../../ui/hooks";
import { fieldsOf, textOf } from "../../values/value";
import type { PageProps } from "../page";
import { Keys } from "./Keys";
import { Roles } from "./Roles";

export function AccessPage({ client }: PageProps) {
  const roles = useLoad(
    async () => (await readAll(client, "Role.all().paginate(1000)")).map(fieldsOf),
    [],
  );
  return (
    <div class="page">
      <Keys client={client} roleNames={roles.data?.map((role) => textOf(role.get("name"))) ?? []} />
      <Roles roles={roles} />
    </div>
  );
}
