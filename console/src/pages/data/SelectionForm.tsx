// The search box and the filters above the documents. They take effect when the form is submitted.

import { useState } from "preact/hooks";

import { fieldNamed, KINDS, labelOf, type Field } from "../../browse/fields";
import {
  conditionText,
  EXAMPLES,
  hasValue,
  isTextual,
  OPERATORS,
  type Filter,
} from "../../browse/filters";
import {
  ALL_FIELDS,
  searchedIndex,
  textIndexes,
  type Outline,
  type Selection,
} from "../../browse/selection";
import { Button, Form, Select } from "../../ui/controls";
import { ErrorNotice } from "../../ui/states";

function filterOn(field: Field, text = ""): Filter {
  const { kind = "text", isList } = field;
  const operator = isList ? "has the element" : kind === "time" ? "is at least" : "is";
  return { ...field, kind, operator, text };
}

interface RowProps {
  filter: Filter;
  fields: Field[];
  onChange(filter: Filter): void;
  onRemove(): void;
}

function FilterRow({ filter, fields, onChange, onRemove }: RowProps) {
  const { path, operator, kind, text } = filter;

  /** Change the field. What the user has chosen stays, and the rest follows the field. */
  function rename(label: string) {
    const [usual, field] = [filterOn(fieldNamed(labelOf(path), fields)), fieldNamed(label, fields)];
    const next = filterOn(field, text);
    if (operator !== usual.operator) next.operator = operator;
    if (kind !== usual.kind && !field.kind) next.kind = kind;
    onChange(next);
  }

  return (
    <div class="filter" role="group" aria-label="Filter">
      <input
        type="text"
        list="fields"
        aria-label="Field"
        placeholder="Field"
        required
        value={labelOf(path)}
        onInput={(event) => rename(event.currentTarget.value)}
      />
      <Select
        label="Condition"
        options={OPERATORS}
        selected={operator}
        onSelect={(next) => onChange({ ...filter, operator: next })}
      />
      {hasValue(operator) && (
        <input
          type="text"
          aria-label="Value"
          placeholder={EXAMPLES[isTextual(operator) ? "text" : kind]}
          value={text}
          onInput={(event) => onChange({ ...filter, text: event.currentTarget.value })}
        />
      )}
      {hasValue(operator) && !isTextual(operator) && (
        <Select
          label="Type"
          options={KINDS}
          selected={kind}
          onSelect={(next) => onChange({ ...filter, kind: next })}
        />
      )}
      <Button kind="quiet" icon="close" label="Remove the filter" onClick={onRemove} />
    </div>
  );
}

interface Props {
  outline: Outline;
  selection: Selection;
  onSelect(selection: Selection): void;
}

export function SelectionForm({ outline, selection, onSelect }: Props) {
  const [search, setSearch] = useState(selection.search);
  const [filters, setFilters] = useState(selection.filters);
  const [error, setError] = useState<Error>();
  const indexes = textIndexes(outline);
  const index = searchedIndex(selection, outline);
  const { sort } = selection;

  function apply(next: Filter[]) {
    setFilters(next);
    setError(undefined);
    const named = next.filter(({ path }) => path.length > 0);
    try {
      named.forEach(conditionText);
    } catch (invalid) {
      return setError(invalid as Error);
    }
    onSelect({ ...selection, search: search.trim(), filters: named });
  }

  function changeSearch(words: string) {
    setSearch(words);
    if (!words) onSelect({ ...selection, search: "" });
  }

  return (
    <Form class="selection" onSubmit={() => apply(filters)}>
      <div class="filter">
        <input
          type="search"
          aria-label="Search"
          placeholder={`Search ${index?.text.map(({ path }) => labelOf(path)).join(", ") ?? "all fields"}`}
          value={search}
          onInput={(event) => changeSearch(event.currentTarget.value)}
        />
        {indexes.length > 0 && (
          <Select
            label="Text index"
            options={[...indexes.map(({ name }) => name), ALL_FIELDS]}
            selected={index?.name ?? ALL_FIELDS}
            onSelect={(searchIndex) => onSelect({ ...selection, searchIndex })}
          />
        )}
        <Button icon="plus" onClick={() => setFilters([...filters, filterOn({ path: [] })])}>
          Filter
        </Button>
        <Button kind="primary">Apply</Button>
        {sort && (
          <Button kind="quiet" onClick={() => onSelect({ ...selection, sort: undefined })}>
            Clear the sort
          </Button>
        )}
      </div>
      {filters.map((filter, place) => (
        <FilterRow
          filter={filter}
          fields={outline.fields}
          onChange={(next) => setFilters(filters.with(place, next))}
          onRemove={() => apply(filters.toSpliced(place, 1))}
        />
      ))}
      <datalist id="fields">
        {outline.fields.map(({ path }) => (
          <option value={labelOf(path)} />
        ))}
      </datalist>
      <ErrorNotice error={error} />
    </Form>
  );
}
