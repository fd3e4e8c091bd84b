// Buttons, tabs and form fields.

import type { ComponentChildren } from "preact";

import { Icon, type IconName } from "./Icon";

interface ButtonProps {
  children?: ComponentChildren;
  icon?: IconName;
  /** The name of a button that has only an icon. */
  label?: string;
  kind?: "primary" | "danger" | "quiet" | "active";
  disabled?: boolean;
  /** Without it, the button submits its form. */
  onClick?: () => void;
}

export function Button({ children, icon, label, kind, disabled, onClick }: ButtonProps) {
  return (
    <button
      type={onClick ? "button" : "submit"}
      class={`button ${kind ?? ""} ${children ? "" : "square"}`}
      aria-label={label}
      title={label}
      disabled={disabled}
      onClick={onClick}
    >
      {icon && <Icon name={icon} />}
      {children}
    </button>
  );
}

interface ChoiceProps<T> {
  label: string;
  options: readonly T[];
  selected: T;
  onSelect(option: NoInfer<T>): void;
}

export function Tabs<T extends string>({ label, options, selected, onSelect }: ChoiceProps<T>) {
  return (
    <div class="tabs" role="group" aria-label={label}>
      {options.map((option) => (
        <button type="button" aria-pressed={option === selected} onClick={() => onSelect(option)}>
          {option}
        </button>
      ))}
    </div>
  );
}

export function Select<T extends string>({ label, options, selected, onSelect }: ChoiceProps<T>) {
  return (
    <select
      aria-label={label}
      title={label}
      onChange={(event) => onSelect(options[event.currentTarget.selectedIndex]!)}
    >
      {options.map((option) => (
        <option key={option} selected={option === selected}>
          {option}
        </option>
      ))}
    </select>
  );
}

/** The valid values of a field, and their description. */
export interface Rule {
  pattern: RegExp;
  text: string;
}

export function enforce(rule: Rule, value: string): void {
  if (!rule.pattern.test(value)) throw new Error(`"${value}" is not valid. ${rule.text}`);
}

interface FieldProps {
  label: string;
  value: string;
  onInput(value: string): void;
  isSecret?: boolean;
  isOptional?: boolean;
  hint?: ComponentChildren;
}

export function Field({ label, value, onInput, isSecret, isOptional, hint }: FieldProps) {
  return (
    <div class="field">
      <label>
        {label}
        <input
          {...(isSecret ? { type: "password" } : { type: "text" })}
          value={value}
          required={!isOptional}
          autofocus={!isOptional}
          autocomplete="off"
          spellcheck={false}
          onInput={(event) => onInput(event.currentTarget.value)}
        />
      </label>
      {hint && <small>{hint}</small>}
    </div>
  );
}

/** A form that is handled by the page and never submitted to a server. */
export function Form(props: { class?: string; onSubmit(): void; children: ComponentChildren }) {
  return (
    <form class={props.class} onSubmit={(event) => (event.preventDefault(), props.onSubmit())}>
      {props.children}
    </form>
  );
}
