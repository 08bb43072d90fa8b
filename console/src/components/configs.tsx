// The configuration of a topic or a broker.

import type { VNode } from "preact";
import { request } from "../api";
import { useResource } from "../resource";
import { useRoute } from "../route";
import { examples, readable, withUnit } from "../units";
import { Action, Field } from "./action";
import { Badge, Empty, Loaded } from "./page";
import { type Column, Search, Table } from "./table";

interface Config {
  name: string;
  value: string | null;
  overridden: boolean;
  source: string;
  read_only: boolean;
  has_effect: boolean;
  cluster_wide: boolean;
  sensitive: boolean;
  /** What applies after a reset, as `name=value`. */
  fallback: string | null;
}

function Value({ name, value, sensitive }: Config): VNode {
  if (sensitive) return <i class="muted">hidden</i>;
  const text = value && readable(name, value);
  return (
    <>
      {text || value} {text && <span class="muted wide">({value})</span>}
    </>
  );
}

function Source({ source, overridden }: Config): VNode {
  if (source === "default") return <span class="muted">default</span>;
  return <Badge tone={overridden ? "good" : undefined}>{source}</Badge>;
}

/** What an edit and a reset of a config can do beyond the obvious. The first that fits applies. */
const CONSEQUENCES: [RegExp, string, string?][] = [
  [
    /^view\.transforms$/,
    "Everyone who may read this view sees at once what the new steps pass, also of old records. Removing a mask or a filter exposes what it hides.",
    "This removes all masks and filters. Everyone who may read this view then sees all records of its source, unmasked, also the old ones.",
  ],
  [
    /^produce\.transforms$/,
    "New records pass the new steps. Removing a mask or a filter stores what it hides.",
    "This removes all masks and filters. New records are stored as they are sent, unmasked, for every reader of the topic.",
  ],
  [
    /^(log\.)?retention\.(ms|minutes|hours|bytes)$/,
    "If the retention becomes shorter or smaller, the records beyond it are deleted.",
  ],
  [
    /^(log\.)?cleanup\.policy$/,
    "With delete, records beyond the retention are deleted, also the last one of a key. With compact, older records of each key are deleted.",
  ],
  [/\.schema\.validation$/, "Without validation, records are stored even if they do not match a schema."],
  [
    /^min\.insync\.replicas$/,
    "With fewer, acknowledged records are on fewer brokers. With more, writes fail sooner when brokers are down.",
  ],
  [/^unclean\.leader\.election\.enable$/, "If it is true, a failover can lose acknowledged records."],
];

function Consequence({ config, isReset }: { config: Config; isReset?: boolean }): VNode {
  const [, ofEdit, ofReset = ofEdit] = CONSEQUENCES.find(([pattern]) => pattern.test(config.name)) ?? [];
  return (
    <>
      {ofEdit && <p class="warn">{isReset ? ofReset : ofEdit}</p>}
      {config.cluster_wide && <p>This applies to all brokers.</p>}
    </>
  );
}

function Fallback({ fallback }: Config): VNode {
  const [, name, value = ""] = /^([^=]+)=(.*)$/s.exec(fallback ?? "") ?? [];
  if (!name) return <p>The default applies again.</p>;
  return (
    <p>
      Then <code>{name}</code> applies, which is {readable(name, value) ?? (value || "empty")}.
    </p>
  );
}

/** Set values come first. */
const rank = (of: Config): number => (of.overridden ? 0 : of.source === "default" ? 2 : 1);

export function Configuration({ route }: { route: string }): VNode {
  const search = useRoute().query.get("search")?.toLowerCase() ?? "";
  const configs = useResource<Config[]>(route);
  const set = (name: string, value: string | null): Promise<void> => request("PATCH", route, { [name]: value });
  const actions = (config: Config): VNode => {
    const { name, value, overridden, read_only, has_effect, sensitive } = config;
    return (
      <>
        {overridden && name !== "view.source" && (
          <Action
            label="Reset"
            title={`Reset ${name}?`}
            verb="Reset"
            danger
            run={() => set(name, null)}
            outcome={`Reset ${name}.`}
            done={configs.reload}
          >
            <Fallback {...config} />
            <Consequence config={config} isReset />
          </Action>
        )}
        {read_only || !has_effect ? (
          <span class="muted">
            {" "}
            {!has_effect ? "has no effect" : name === "view.source" ? "cannot change" : "needs a restart"}
          </span>
        ) : (
          <Action
            label="Edit"
            title={`Edit ${name}`}
            verb="Save"
            run={(form) => set(name, form.value ?? "")}
            outcome={`Saved ${name}.`}
            done={configs.reload}
          >
            <Field
              label="Value"
              name="value"
              type={sensitive ? "password" : "text"}
              rows={name.endsWith(".transforms") ? 4 : undefined}
              required={sensitive}
              defaultValue={withUnit(name, value ?? "") ?? value ?? ""}
            />
            {examples(name) && <p class="muted">{examples(name)}</p>}
            <Consequence config={config} />
          </Action>
        )}
      </>
    );
  };
  const columns: Column<Config>[] = [
    ["Name", (of) => of.name, "mono breaking", "name"],
    ["Value", Value, "mono breaking"],
    ["Source", Source, "wide", "source"],
    ["Actions", actions, "buttons"],
  ];
  return (
    <>
      <div class="toolbar">
        <Search noun="configs" />
      </div>
      <Loaded from={configs}>
        {(all) => {
          const rows = all.filter((of) => of.name.includes(search)).sort((a, b) => rank(a) - rank(b));
          if (rows.length === 0) return <Empty title="No matching configs">Try a shorter search.</Empty>;
          return <Table rows={rows} columns={columns} id={(of) => of.name} />;
        }}
      </Loaded>
    </>
  );
}
