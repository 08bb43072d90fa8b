// Buttons that open a form in a modal dialog.

import type { ComponentChildren, InputHTMLAttributes, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { request } from "../api";
import { Alert } from "./page";

export type Values = Record<string, string>;

interface FormProps {
  title: string;
  /** The label of the submit button. */
  verb: string;
  danger?: boolean;
  /** The dialog stays open if this fails or resolves to `false`. */
  run: (values: Values, form: FormData) => Promise<unknown>;
  done?: () => void;
  children?: ComponentChildren;
}

export function Form({ title, verb, danger, run, done, cancel, children }: FormProps & { cancel?: () => void }): VNode {
  const [error, setError] = useState<Error>();
  const [isBusy, setBusy] = useState(false);
  const submit = async (element: HTMLFormElement): Promise<void> => {
    const form = new FormData(element);
    setBusy(true);
    setError(undefined);
    try {
      if ((await run(Object.fromEntries(form) as Values, form)) !== false) done?.();
    } catch (failure) {
      setError(failure as Error);
    }
    setBusy(false);
  };
  return (
    <form
      class="form"
      onSubmit={(event) => {
        event.preventDefault();
        if (!isBusy) submit(event.currentTarget);
      }}
    >
      <h2>{title}</h2>
      {children}
      <Alert error={error} />
      <div class="actions">
        {cancel && (
          <button type="button" onClick={cancel}>
            Cancel
          </button>
        )}
        <button type="submit" class={danger ? "primary danger" : "primary"} aria-busy={isBusy}>
          {verb}
        </button>
      </div>
    </form>
  );
}

function Dialog({ closed, ...form }: FormProps & { closed: () => void }): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const close = (): void => dialog.current?.close();
  const done = (): void => {
    close();
    form.done?.();
  };
  return (
    <dialog ref={dialog} onClose={closed} aria-label={form.title}>
      <Form {...form} cancel={close} done={done} />
    </dialog>
  );
}

export function Action({
  label,
  primary,
  opened,
  closed,
  ...form
}: FormProps & { label: string; primary?: boolean; opened?: () => void; closed?: () => void }): VNode {
  const [isOpen, setOpen] = useState(false);
  const open = (): void => {
    opened?.();
    setOpen(true);
  };
  const close = (): void => {
    closed?.();
    setOpen(false);
  };
  return (
    <>
      <button type="button" class={primary ? "primary" : form.danger ? "danger" : ""} onClick={open}>
        {label}
      </button>
      {isOpen && <Dialog {...form} closed={close} />}
    </>
  );
}

/** Asks, with the consequences as children, and then deletes. */
export function Delete({
  label = "Delete",
  what,
  route,
  done,
  children,
}: {
  label?: string;
  what: string;
  route: string;
  done: () => void;
  children: ComponentChildren;
}): VNode {
  return (
    <Action
      label={label}
      title={`Delete ${what}?`}
      verb="Delete"
      danger
      run={() => request("DELETE", route)}
      done={done}
    >
      <p>{children}</p>
    </Action>
  );
}

type FieldProps = { label: string; name: string; rows?: number; type?: string } & Pick<
  InputHTMLAttributes,
  "required" | "placeholder" | "defaultValue" | "min" | "step" | "pattern" | "autocomplete"
>;

/** An input, or with `rows` a text area. */
export function Field({ label, rows, type, ...rest }: FieldProps): VNode {
  return (
    // biome-ignore lint/a11y/noLabelWithoutControl: both branches are controls.
    <label>
      {label}
      {rows ? (
        <textarea rows={rows} spellcheck={false} {...rest} />
      ) : (
        <input type={type as "text"} spellcheck={false} {...rest} />
      )}
    </label>
  );
}

export function Choice({
  label,
  name,
  options,
  changed,
}: {
  label: string;
  name: string;
  options: string[];
  changed?: (value: string) => void;
}): VNode {
  return (
    <label>
      {label}
      <select name={name} onChange={(event) => changed?.(event.currentTarget.value)}>
        {options.map((option) => (
          <option key={option}>{option}</option>
        ))}
      </select>
    </label>
  );
}

/** The lines of a text area, each split at its first `=`. */
export function pairs(text = ""): [string, string][] {
  const lines = text.split(/\r?\n/).filter((line) => line.trim());
  return lines.map((line) => {
    const at = line.indexOf("=");
    if (at < 1) throw new Error(`"${line}" is not of the form name=value`);
    return [line.slice(0, at).trim(), line.slice(at + 1)];
  });
}
