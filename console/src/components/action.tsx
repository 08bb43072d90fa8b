// The forms and dialogs through which every change passes. They run it once, however often a click or a key is repeated.

import type { ComponentChildren, InputHTMLAttributes, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { inConsoleTerms } from "../advice";
import { request } from "../api";
import { report } from "./outcome";
import { Alert } from "./page";

export type Values = Record<string, string>;

/** A second step, for a change that needs a preview. It appears below the form, whose button keeps its place and its meaning. */
export class Confirmation {
  constructor(
    readonly step: {
      details: ComponentChildren;
      verb: string;
      danger?: boolean;
      /** Resolves to what has happened. Without it, there is nothing to confirm. */
      run?: () => Promise<string>;
    },
  ) {}
}

interface FormProps {
  title: string;
  /** The label of the submit button. */
  verb: string;
  danger?: boolean;
  /** Resolves to a `Confirmation`, or else closes the dialog. A text says what has happened, in place of `outcome`. */
  run: (values: Values, form: FormData, signal: AbortSignal) => Promise<unknown>;
  /** Whether `run` changes nothing, so that it can be canceled. */
  onlyReads?: boolean;
  outcome?: string;
  done?: () => void;
  children?: ComponentChildren;
  /** Fields that a preview adds. Above the button, they would move under the pointer. */
  below?: ComponentChildren;
}

/** Drops the later clicks of a double click, and the repetitions of a key that is held. */
function dropRepetition(event: MouseEvent | KeyboardEvent): void {
  const isRepeated = event instanceof KeyboardEvent ? event.repeat && event.key === "Enter" : event.detail > 1;
  if (isRepeated && (event.target as Element).closest("button")) {
    event.preventDefault();
    event.stopPropagation();
  }
}

/** The properties of a button that starts something, or of an element around such buttons. */
export const ONCE = { onClickCapture: dropRepetition, onKeyDownCapture: dropRepetition };

export function Form({
  title,
  verb,
  danger,
  run,
  onlyReads,
  outcome,
  done,
  cancel,
  children,
  below,
}: FormProps & { cancel?: () => void }): VNode {
  const [error, setError] = useState<Error>();
  const [confirmation, setConfirmation] = useState<Confirmation["step"]>();
  const [activity, setActivity] = useState<"reading" | "changing">();
  // State changes only with the next rendering, and a repetition can come before that.
  const now = useRef({ isTaken: false, edits: 0, isTouched: false, closed: new AbortController() }).current;
  useEffect(() => () => now.closed.abort(), []);

  const once = async (kind: typeof activity, work: () => Promise<unknown>): Promise<void> => {
    if (now.isTaken) return;
    now.isTaken = true;
    const edits = now.edits;
    setActivity(kind);
    setError(undefined);
    try {
      const result = await work();
      if (!(result instanceof Confirmation)) {
        const text = typeof result === "string" ? result : outcome;
        if (text) report(text);
        // The form stays taken, since it is there until its dialog closes or the page is loaded again.
        return done?.();
      }
      if (edits === now.edits) setConfirmation(result.step);
    } catch (failure) {
      setError(failure as Error);
      if (kind === "reading") setConfirmation(undefined);
      else if (now.closed.signal.aborted) report(inConsoleTerms((failure as Error).message), true);
    }
    now.isTaken = false;
    setActivity(undefined);
  };
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    once(onlyReads ? "reading" : "changing", () => run(Object.fromEntries(form) as Values, form, now.closed.signal));
  };
  const onKey = (event: KeyboardEvent): void => {
    // Enter in a field submits the form, but not the second Enter of the button that has opened it.
    const isEarly = event.key === "Enter" && cancel && !now.isTouched && !(event.target as Element).closest("button");
    // A change cannot be called back.
    if (isEarly || (event.key === "Escape" && activity === "changing")) event.preventDefault();
    if (event.key !== "Enter") now.isTouched = true;
  };
  const onEdit = (): void => {
    now.isTouched = true;
    now.edits++;
    setConfirmation(undefined);
  };
  const confirm = confirmation?.run;
  return (
    <form class="form" onSubmit={submit} onKeyDown={onKey} onInput={onEdit} {...ONCE}>
      <h2 tabIndex={-1}>{title}</h2>
      {children}
      <div class="actions">
        {cancel && (
          <button type="button" disabled={activity === "changing"} onClick={cancel}>
            Cancel
          </button>
        )}
        <button
          type="submit"
          class={confirm ? "" : danger ? "primary danger" : "primary"}
          aria-busy={Boolean(activity)}
        >
          {verb}
        </button>
      </div>
      {below}
      {confirmation?.details}
      {confirm && (
        <div class="actions">
          <button
            type="button"
            class={confirmation.danger ? "primary danger" : "primary"}
            aria-busy={Boolean(activity)}
            onClick={() => once("changing", confirm)}
          >
            {confirmation.verb}
          </button>
        </div>
      )}
      <Alert error={error} />
    </form>
  );
}

/** Opens a dialog whose button has neither the focus nor the place of the control that has opened it. */
function openBeside(dialog: HTMLDialogElement, opener?: Element | null): void {
  const before = opener?.getBoundingClientRect();
  dialog.showModal();
  if (!document.activeElement?.matches("input:not([type=checkbox]), textarea, select"))
    dialog.querySelector("h2")?.focus();
  const own = dialog.querySelector("[type=submit]")?.getBoundingClientRect();
  if (!before || !own || own.right < before.left || own.left > before.right) return;
  if (own.bottom >= before.top && own.top <= before.bottom)
    dialog.style.translate = `0 ${before.bottom - own.top + 8}px`;
}

export function Dialog({
  opener,
  closed,
  ...form
}: FormProps & { opener?: Element | null; closed: () => void }): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    if (dialog.current) openBeside(dialog.current, opener);
  }, []);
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
  ...form
}: FormProps & { label: string; primary?: boolean; opened?: () => void }): VNode {
  const [isOpen, setOpen] = useState(false);
  const button = useRef<HTMLButtonElement>(null);
  const open = (): void => {
    opened?.();
    setOpen(true);
  };
  return (
    <>
      <button
        ref={button}
        type="button"
        class={primary ? "primary" : form.danger ? "danger" : ""}
        onClick={open}
        {...ONCE}
      >
        {label}
      </button>
      {isOpen && <Dialog {...form} opener={button.current} closed={() => setOpen(false)} />}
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
      outcome={`Deleted ${what}.`}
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
