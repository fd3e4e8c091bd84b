// Light and dark mode. The system's setting applies until the user chooses the other mode.

import { storedTheme } from "./storage";

const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const systemTheme = () => (prefersDark.matches ? "dark" : "light");

function apply(): void {
  document.documentElement.dataset.theme = storedTheme.get() ?? systemTheme();
}

export function startTheme(): void {
  apply();
  prefersDark.addEventListener("change", apply);
}

export function toggleTheme(): void {
  const next = document.documentElement.dataset.theme === "dark" ? "light" : "dark";
  storedTheme.set(next === systemTheme() ? null : next);
  document.documentElement.dataset.theme = next;
}
