// What every page receives.

import type { Client } from "../api/client";

/** A page is created anew when the database changes, so `client` is constant. */
export interface PageProps {
  client: Client;
  /** The parts of the URL after the page's name. */
  parts: string[];
}
