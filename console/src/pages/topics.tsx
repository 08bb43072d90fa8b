// The list of topics.

import type { VNode } from "preact";
import { type Int, path, request } from "../api";
import { Action, Field, pairs, type Values } from "../components/action";
import { Sparkline } from "../components/chart";
import { Badge, Header } from "../components/page";
import { type Column, List, useListing } from "../components/table";
import { count, size } from "../format";
import { type Rate, useRates } from "../rates";
import { setParameters, useRoute } from "../route";

export interface Topic {
  name: string;
  internal: boolean;
  view_of: string | null;
  partition_count: number;
  replication_factor: number;
  leaderless_partitions: number;
  under_replicated_partitions: number;
  under_min_in_sync_partitions: number;
  end_offsets: Int | null;
  records: Int | null;
  bytes: Int | null;
}

/** The filters by what is wrong with a partition. */
const FAULTS = {
  under_replicated: "Under-replicated",
  under_min_in_sync: "Below min. in-sync",
  leaderless: "Without a leader",
};

/** The worst fault of a topic, with a link to its partitions. */
export function Health({ topic }: { topic: Topic }): VNode | null {
  if (topic.leaderless_partitions + topic.under_replicated_partitions === 0) return null;
  const outage = topic.leaderless_partitions ? "no leader" : topic.under_min_in_sync_partitions && "below min. in-sync";
  return (
    <a href={path`#/topics/${topic.name}/partitions`}>
      <Badge tone={outage ? "bad" : "warn"}>{outage || "under-replicated"}</Badge>
    </a>
  );
}

function Name({ topic }: { topic: Topic }): VNode {
  return (
    <span class="links">
      <a href={path`#/topics/${topic.name}`}>{topic.name}</a>
      {topic.internal && <Badge>internal</Badge>}
      {topic.view_of && <Badge>view</Badge>}
      <Health topic={topic} />
    </span>
  );
}

function topicColumns(rates: (name: string) => Rate[]): Column<Topic>[] {
  return [
    ["Topic", (of) => <Name topic={of} />, "", "name"],
    ["Records/s", (of) => <Sparkline values={rates(of.name)} />, "number rate wide"],
    ["Records", (of) => count(of.records), "number", "records"],
    ["Size", (of) => size(of.bytes), "number", "bytes"],
    ["Partitions", (of) => count(of.partition_count), "number wide", "partition_count"],
    ["Replicas", (of) => of.replication_factor, "number wide", "replication_factor"],
  ];
}

async function create({ name, partitions, replicas, configs }: Values): Promise<string> {
  await request("POST", "topics", {
    name,
    partitions: partitions ? Number(partitions) : null,
    replication_factor: replicas ? Number(replicas) : null,
    configs: Object.fromEntries(pairs(configs).map(([key, value]) => [key, value.trim()])),
  });
  return `Created topic ${name}.`;
}

export function Topics(): VNode {
  const { query } = useRoute();
  const [internal, fault] = [query.has("internal"), query.get("fault")];
  const topics = useListing<Topic>("topics", { internal, fault });
  const rates = useRates(topics.data?.items);
  return (
    <>
      <Header title="Topics">
        <Action label="Create topic" primary title="Create a topic" verb="Create" run={create} done={topics.reload}>
          <Field label="Name" name="name" required />
          <div class="row">
            <Field label="Partitions" name="partitions" type="number" min={1} placeholder="default" />
            <Field label="Replication factor" name="replicas" type="number" min={1} placeholder="default" />
          </div>
          <Field label="Configs, one per line" name="configs" rows={3} placeholder="retention.ms=7d" />
        </Action>
      </Header>
      <List
        from={topics}
        noun="topics"
        kind="topics"
        columns={topicColumns(rates)}
        id={(of) => of.name}
        none={fault ? "No affected topics" : undefined}
        hint={
          fault
            ? "No partition has this fault now."
            : "Choose Create topic, or produce to a new topic with any Kafka client."
        }
      >
        <select
          aria-label="Health"
          value={fault ?? ""}
          onChange={(event) => setParameters({ fault: event.currentTarget.value, offset: null })}
        >
          <option value="">Any health</option>
          {Object.entries(FAULTS).map(([value, title]) => (
            <option key={value} value={value}>
              {title}
            </option>
          ))}
        </select>
        <label>
          <input
            type="checkbox"
            checked={internal || !!fault}
            disabled={!!fault}
            onChange={() => setParameters({ internal: internal ? null : true, offset: null })}
          />{" "}
          Internal topics
        </label>
      </List>
    </>
  );
}
