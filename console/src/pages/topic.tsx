// One topic: its records, partitions and configuration.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Int, path, request } from "../api";
import { Action, Delete, Field } from "../components/action";
import { Sparkline } from "../components/chart";
import { Badge, Header, Loaded, Stats, Tabs } from "../components/page";
import { type Column, Table, TopicLinks } from "../components/table";
import { count, size } from "../format";
import { useRates } from "../rates";
import { useResource } from "../resource";
import { useRoute } from "../route";
import { Latest } from "./latest";
import { Produce } from "./produce";
import { Records } from "./records";
import type { Topic } from "./topics";

interface Partition {
  partition: number;
  leader: number | null;
  replicas: number[];
  in_sync: number[];
  start_offset: Int | null;
  end_offset: Int | null;
  bytes: Int | null;
}

interface Config {
  name: string;
  value: string | null;
  overridden: boolean;
}

const TABS = ["Records", "Chart", "Partitions", "Configuration"];

const PARTITION_COLUMNS: Column<Partition>[] = [
  ["Partition", (of) => of.partition],
  ["Leader", (of) => of.leader ?? <Badge tone="bad">none</Badge>],
  ["Replicas", (of) => of.replicas.join(", ")],
  ["In sync", (of) => of.in_sync.join(", ")],
  ["Start offset", (of) => count(of.start_offset), "number"],
  ["End offset", (of) => count(of.end_offset), "number"],
  ["Size", (of) => size(of.bytes), "number"],
];

function Configuration({ topic }: { topic: string }): VNode {
  const route = path`topics/${topic}/configs`;
  const configs = useResource<Config[]>(route);
  const set = (name: string, value?: string | null): Promise<void> => request("PATCH", route, { [name]: value });
  const actions = ({ name, value, overridden }: Config): VNode => (
    <>
      {overridden && (
        <Action
          label="Reset"
          title={`Reset ${name}?`}
          verb="Reset"
          danger
          run={() => set(name, null)}
          done={configs.reload}
        >
          <p>The default applies again. A shorter retention deletes records.</p>
        </Action>
      )}
      <Action
        label="Edit"
        title={`Edit ${name}`}
        verb="Save"
        run={(form) => set(name, form.value)}
        done={configs.reload}
      >
        <Field label="Value" name="value" defaultValue={value ?? ""} />
      </Action>
    </>
  );
  const columns: Column<Config>[] = [
    ["Name", (of) => of.name, "mono"],
    ["Value", (of) => of.value, "mono"],
    ["Source", (of) => (of.overridden ? <Badge tone="good">topic</Badge> : <span class="muted">default</span>)],
    ["Actions", actions, "buttons"],
  ];
  return (
    <Loaded from={configs}>
      {(all) => (
        <Table
          rows={all.toSorted((a, b) => Number(b.overridden) - Number(a.overridden))}
          columns={columns}
          id={(of) => of.name}
        />
      )}
    </Loaded>
  );
}

export function TopicPage({ name }: { name: string }): VNode {
  const tab = useRoute().segments[2] ?? "records";
  const topic = useResource<Topic & { partitions: Partition[] }>(path`topics/${name}`);
  const rates = useRates(topic.data);
  const [produced, setProduced] = useState("");
  const source = topic.data?.view_of;
  return (
    <>
      <Header title={name} section="Topics">
        <span role="status" class="muted">
          {produced}
        </span>
        <Delete what={`topic ${name}`} route={path`topics/${name}`} done={() => location.assign("#/topics")}>
          {source ? `The records of ${source} stay.` : "All its records are deleted. This cannot be undone."}
        </Delete>
        {!source && <Produce topic={name} done={setProduced} />}
      </Header>
      <Loaded from={topic}>
        {(of) => (
          <>
            <Stats
              values={{
                "Records/s": <Sparkline values={rates(name)} />,
                [source ? "Source records" : "Records"]: count(of.records),
                ...(source ? { "View of": <TopicLinks names={[source]} /> } : { Size: size(of.bytes) }),
                Partitions: count(of.partition_count),
                Replicas: of.replication_factor,
              }}
            />
            <Tabs label="Topic" base={path`#/topics/${name}`} titles={TABS} current={tab} />
            {tab === "records" && <Records key={produced} topic={name} partitions={of.partition_count} />}
            {tab === "chart" && <Latest topic={name} />}
            {tab === "partitions" && (
              <Table rows={of.partitions} columns={PARTITION_COLUMNS} id={(row) => row.partition} />
            )}
            {tab === "configuration" && <Configuration topic={name} />}
          </>
        )}
      </Loaded>
    </>
  );
}
