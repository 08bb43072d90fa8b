// The dialog that deploys a script. It shows the plan before it replaces a job.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { withRemedy } from "../advice";
import { type HttpError, path } from "../api";
import { deploy, planChange } from "../sql";
import { Action, Confirmation, Field, type Values } from "./action";

/** The flags of `thalweg-flow deploy` that a plan may ask for. */
const OPTIONS: Record<string, string> = {
  "allow-drop": "Drop the state that the script no longer uses",
  "no-replay": "Apply the script to new rows only, and start changed state empty",
  "other-rows=keep": "Keep the rows of a sink that the script does not produce",
  "other-rows=delete": "Delete the rows of a sink that the script does not produce",
};

interface Props {
  sql: string;
  job?: string;
  /** Gets an error that has a position in the script. */
  refused: (error: HttpError) => void;
}

export function Deploy({ sql, job, refused }: Props): VNode {
  const [replaces, setReplaces] = useState(false);
  /** The flags that a plan has asked for. */
  const [offered, offer] = useState<string[]>([]);
  /** An error with a position closes the dialog, because the editor shows it. */
  const locate = (error: HttpError): string => {
    if (!error.position) throw new Error(withRemedy(error.message));
    refused(error);
    return "";
  };
  const submit = async ({ name = "", replace }: Values, form: FormData): Promise<unknown> => {
    const accept = form.getAll("accept").map(String);
    const run = async (): Promise<string> => {
      await deploy(name, sql, Boolean(replace), accept);
      location.assign(path`#/jobs/${name}`);
      return `Deployed job ${name}.`;
    };
    if (!replace) return run();
    const { steps, requires } = await planChange(name, sql, accept);
    offer([...accept, ...requires]);
    const details = (
      <>
        <p>This is the plan. Nothing has changed yet.</p>
        <pre class="card padded messages" role="log">
          {withRemedy(steps.join("\n"))}
        </pre>
      </>
    );
    return new Confirmation({ details, verb: "Deploy", run: () => run().catch(locate) });
  };
  const restart = (): void => {
    setReplaces(false);
    offer([]);
  };
  const options = Object.entries(OPTIONS)
    .filter(([flag]) => replaces && offered.includes(flag))
    .map(([flag, label]) => (
      <label key={flag} class="check">
        <input type="checkbox" name="accept" value={flag} /> {label} (--{flag})
      </label>
    ));
  return (
    <Action
      label="Deploy as job"
      title="Deploy as a job"
      verb={replaces ? "Plan" : "Deploy"}
      onlyReads={replaces}
      run={(values, form) => submit(values, form).catch(locate)}
      opened={restart}
      below={options}
    >
      <p>A worker keeps the script running, with the worker's own rights.</p>
      <Field label="Job name" name="name" defaultValue={job} required />
      <label class="check">
        <input type="checkbox" name="replace" onChange={(event) => setReplaces(event.currentTarget.checked)} /> Replace
        a job of this name, after showing the plan
      </label>
    </Action>
  );
}
