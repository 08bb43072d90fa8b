// Messages of the broker and of workers, which also serve the command line, in the console's terms.

import { poolParameter } from "./pool";

/** What has a control in the console, and what only a programmer could read. */
const REWRITES: [RegExp, string][] = [
  [/use --replace to overwrite it/, "check “Replace an existing module” to overwrite it"],
  [/end that first, with `thalweg cluster maintenance \d+ --undo`/, "choose End maintenance for it first"],
  [/`thalweg smartmodule create \S+ --wasm-file FILE` stores one/, "upload it on the SmartModules page"],
  [/run `thalweg\s+cluster rebalance`/, "choose Rebalance on the Balance page"],
  [
    /(\.(?:ms|seconds|minutes|hours)): Not a number of type \w+/,
    "$1: give a whole number, or a duration such as 7d or 1.5h",
  ],
  [/(\.bytes): Not a number of type \w+/, "$1: give a whole number, or a size such as 512MiB or 1.5GB"],
  [/Not a number of type (?:LONG|INT|SHORT)/, "give a whole number"],
  [/Not a number of type DOUBLE/, "give a number"],
  [
    /^invalid JSON body: invalid (?:value|type): (?:integer|floating point) `(\S+)`.*/,
    "The number $1 is out of range.",
  ],
  [/^record 1: invalid (?:value|type): (?:integer|floating point) `(\S+)`.*/, "The number $1 is out of range."],
  [/not JSON: (.*?) at line (\d+) column (\d+)/, "the text is not valid JSON at line $2, column $3: $1"],
  [/UNKNOWN_TOPIC_OR_PARTITION(?!\))/, "it does not exist"],
  [/ \([A-Z]+(?:_[A-Z]+)+\)$/gm, ""],
];

export function inConsoleTerms(message: string): string {
  return REWRITES.reduce((text, [pattern, replacement]) => text.replace(pattern, replacement), message);
}

/** The first that fits applies. */
const JOB_REMEDIES: [RegExp, string][] = [
  [
    /UNKNOWN_TOPIC_OR_PARTITION|topic '[^']*' does not exist/,
    "A topic of the job is missing. Create it again on the Topics page, or delete the job.",
  ],
  [/AUTHORIZATION_FAILED/, "Give the worker's user the missing right on the ACLs page."],
  [/TRY_CAST|NULLIF/i, "Change the script with Script, Open in the editor."],
  [
    /cannot cast|cast error|invalid input (syntax|value)|out of range/i,
    "try_cast(value AS type) gives NULL for a value that does not fit. Change the script with Script, Open in the editor.",
  ],
  [
    /divi\w+ by zero/i,
    "nullif(divisor, 0) gives NULL in place of this error. Change the script with Script, Open in the editor.",
  ],
];

/** The options of `thalweg-flow deploy` that the dialog for deploying lacks. */
const COMMAND_ONLY = /--(?:reset|rebuild|rewind|allow-inexact|take-over|name)\b/g;

/** An error or a warning of a job, with the next step. */
export function withRemedy(message: string): string {
  const options = [...new Set(message.match(COMMAND_ONLY))];
  const { pool } = poolParameter();
  const remedies = [
    JOB_REMEDIES.find(([pattern]) => pattern.test(message))?.[1],
    options.length > 0 &&
      `The console cannot do that. Save the script as NAME.sql, and run: thalweg-flow deploy NAME.sql ${options[0]}${pool ? ` --pool ${pool}` : ""}`,
  ];
  return [inConsoleTerms(message), ...remedies].filter(Boolean).join("\n");
}
