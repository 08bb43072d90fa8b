// Says what the last change has done. The message outlasts its dialog, and the page that it was opened on.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";

const OUTCOME = "outcome";
const SHOWN_MS = 12_000;

interface Outcome {
  text: string;
  isFailure: boolean;
}

export function report(text: string, isFailure = false): void {
  dispatchEvent(new CustomEvent<Outcome>(OUTCOME, { detail: { text, isFailure } }));
}

export function LastOutcome(): VNode {
  const [outcome, setOutcome] = useState<Outcome>();
  useEffect(() => addEventListener(OUTCOME, (event) => setOutcome((event as CustomEvent<Outcome>).detail)), []);
  useEffect(() => {
    const timer = setTimeout(() => setOutcome(undefined), SHOWN_MS);
    return () => clearTimeout(timer);
  }, [outcome]);
  return (
    <p class={`card last-outcome ${outcome?.isFailure ? "bad" : ""}`} aria-live="polite">
      {outcome?.text}
    </p>
  );
}
