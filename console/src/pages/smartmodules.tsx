// SmartModules, and the views that apply them.

import type { VNode } from "preact";
import { path, request, withQuery } from "../api";
import { Action, Delete, Field, type Values } from "../components/action";
import { Badge, Header } from "../components/page";
import { type Column, List, TopicLinks, useListing } from "../components/table";
import { size, time } from "../format";
import type { Topic } from "./topics";

interface SmartModule {
  name: string;
  kind: string;
  bytes: number;
  sha256: string;
  stored_at: number;
  topics: string[];
  /** Those that run an earlier version, with its SHA-256. */
  outdated: Record<string, string>;
}

const KEEPS_VERSION = "Topics and views keep the version that they run, until you edit and save their transforms.";

async function upload({ name = "", replace }: Values, form: FormData): Promise<string> {
  await request("PUT", withQuery(path`smartmodules/${name}`, { replace: !!replace }), form.get("module") as File);
  return `Stored SmartModule ${name}.${replace ? ` ${KEEPS_VERSION}` : ""}`;
}

function UsedBy({ topics, outdated }: SmartModule): VNode {
  return (
    <>
      <TopicLinks names={topics.filter((topic) => !Object.hasOwn(outdated, topic))} />
      {Object.entries(outdated).map(([topic, hash]) => (
        <p key={topic} class="warn">
          {topic} runs the earlier version {hash.slice(0, 12)}. To update it,{" "}
          <a href={path`#/topics/${topic}/configuration?search=transforms`}>edit and save its transforms</a>.
        </p>
      ))}
    </>
  );
}

export function SmartModules(): VNode {
  const modules = useListing<SmartModule>("smartmodules");
  const remove = ({ name }: SmartModule): VNode => (
    <Delete what={`SmartModule ${name}`} route={path`smartmodules/${name}`} done={modules.reload}>
      This cannot be undone.
    </Delete>
  );
  const columns: Column<SmartModule>[] = [
    ["SmartModule", (of) => of.name, "", "name"],
    ["Kind", (of) => <Badge>{of.kind}</Badge>, "", "kind"],
    ["Used by", UsedBy],
    ["Stored", (of) => time(of.stored_at).slice(0, -4), "wide", "stored_at"],
    ["SHA-256", (of) => of.sha256.slice(0, 12), "mono wide"],
    ["Size", (of) => size(of.bytes), "number wide", "bytes"],
    ["Actions", remove, "buttons"],
  ];
  return (
    <>
      <Header title="SmartModules">
        <Action
          label="Upload module"
          primary
          title="Upload a SmartModule"
          verb="Upload"
          run={upload}
          done={modules.reload}
        >
          <Field label="Name" name="name" required />
          <Field label="WebAssembly file" name="module" type="file" required />
          <label class="check">
            <input type="checkbox" name="replace" /> Replace an existing module
          </label>
          <p class="muted">{KEEPS_VERSION}</p>
        </Action>
      </Header>
      <List
        from={modules}
        noun="SmartModules"
        columns={columns}
        id={(of) => of.name}
        hint="Upload a WebAssembly module to filter or map records in a view."
      />
    </>
  );
}

const VIEW_COLUMNS: Column<Topic>[] = [
  ["View", (of) => <TopicLinks names={[of.name]} />, "", "name"],
  ["Source", (of) => of.view_of && <TopicLinks names={[of.view_of]} />],
  ["Transforms", (of) => <a href={path`#/topics/${of.name}/configuration`}>Show and edit</a>],
  ["Partitions", (of) => of.partition_count, "number", "partition_count"],
];

async function createView({ name, source, transforms }: Values): Promise<string> {
  await request("POST", "topics", { name, configs: { "view.source": source, "view.transforms": transforms } });
  return `Created view ${name}.`;
}

export function Views(): VNode {
  const views = useListing<Topic>("topics", { views: true });
  return (
    <>
      <Header title="Views">
        <Action label="Create view" primary title="Create a view" verb="Create" run={createView} done={views.reload}>
          <Field label="Name" name="name" required />
          <Field label="Source topic" name="source" required />
          <Field
            label="Transforms"
            name="transforms"
            rows={3}
            required
            placeholder={'filter-json(field: country, one-of: "DE, FR") | mask-json(field: card, keep-last: 4)'}
          />
        </Action>
      </Header>
      <List
        from={views}
        noun="views"
        kind="views"
        columns={VIEW_COLUMNS}
        id={(of) => of.name}
        hint="A view is a topic that shows another one through filters and maps. Choose Create view."
      />
    </>
  );
}
