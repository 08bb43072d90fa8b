// The dialog that exports records or rows, with its progress.

import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import type { FormatName } from "../export";
import { Action, Choice, type Values } from "./action";

export interface Progress {
  text: string;
  /** From 0 to 1, if the end is known. */
  share?: number;
}

interface Props {
  title: string;
  /** The default comes first. */
  formats: FormatName[];
  /** Resolves to what has happened. */
  run: (format: FormatName, values: Values, signal: AbortSignal, show: (progress: Progress) => void) => Promise<string>;
  children: ComponentChildren;
}

export function Export({ title, formats, run, children }: Props): VNode {
  const [progress, setProgress] = useState<Progress>();
  const start = (values: Values, _: FormData, signal: AbortSignal): Promise<string> => {
    setProgress({ text: "Reading…" });
    return run(values.format as FormatName, values, signal, setProgress).finally(() => setProgress(undefined));
  };
  return (
    <Action label="Export" title={title} verb="Download" onlyReads run={start}>
      <Choice label="Format" name="format" options={formats} />
      {children}
      <p class="muted">
        XLSX keeps text as text in a spreadsheet. CSV has an apostrophe, also inside a value, wherever a spreadsheet
        could run a formula.
      </p>
      <p class="meter" role="status">
        {progress?.share !== undefined && <progress value={progress.share} aria-label="Export" />}
        {progress?.text ?? "\u00a0"}
      </p>
    </Action>
  );
}
