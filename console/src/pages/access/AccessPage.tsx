// The keys and the roles of a database.

import { readActive } from "../../api/schema";
import { useLoad } from "../../ui/hooks";
import { textOf } from "../../values/value";
import type { PageProps } from "../page";
import { Keys } from "./Keys";
import { Roles } from "./Roles";

export function AccessPage({ client }: PageProps) {
  const roles = useLoad(() => readActive(client, "roles"), [], { poll: "costly" });
  return (
    <div class="page">
      <Keys client={client} roleNames={roles.data?.map((role) => textOf(role.get("name"))) ?? []} />
      <Roles roles={roles} />
    </div>
  );
}
