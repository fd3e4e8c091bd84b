// The entry point of the web console.

import { render } from "preact";

import { App } from "./app/App";
import { startTheme } from "./app/theme";

startTheme();
render(<App />, document.getElementById("root")!);
