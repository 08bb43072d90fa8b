// The list of topics.

import type { VNode } from "preact";
import { type Int, path, request } from "../api";
import { Action, Field, pairs, type Values } from "../components/action";
import { Sparkline } from "../components/chart";
import { Badge, Header } from "../components/page";
import { type Column, List, useListing } from "../components/table";
import { count, size } from "../format";
import { useRates } from "../rates";
import { setParameters, useRoute } from "../route";

export interface Topic {
  name: string;
  internal: boolean;
  view_of: string | null;
  partition_count: number;
  replication_factor: number;
  under_replicated_partitions: number;
  end_offsets: Int | null;
  records: Int | null;
  bytes: Int | null;
}

function Name({ topic }: { topic: Topic }): VNode {
  return (
    <span class="links">
      <a href={path`#/topics/${topic.name}`}>{topic.name}</a>
      {topic.internal && <Badge>internal</Badge>}
      {topic.view_of && <Badge>view</Badge>}
      {topic.under_replicated_partitions > 0 && <Badge tone="warn">under-replicated</Badge>}
    </span>
  );
}

function topicColumns(rates: (name: string) => number[]): Column<Topic>[] {
  return [
    ["Topic", (of) => <Name topic={of} />],
    ["Records/s", (of) => <Sparkline values={rates(of.name)} />, "number rate"],
    ["Records", (of) => count(of.records), "number"],
    ["Size", (of) => size(of.bytes), "number"],
    ["Partitions", (of) => count(of.partition_count), "number"],
    ["Replicas", (of) => of.replication_factor, "number"],
  ];
}

function create({ name, partitions, replicas, configs }: Values): Promise<void> {
  return request("POST", "topics", {
    name,
    partitions: partitions ? Number(partitions) : null,
    replication_factor: replicas ? Number(replicas) : null,
    configs: Object.fromEntries(pairs(configs)),
  });
}

export function Topics(): VNode {
  const internal = useRoute().query.has("internal");
  const topics = useListing<Topic>("topics", { internal });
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
          <Field label="Configs, one per line" name="configs" rows={3} placeholder="cleanup.policy=compact" />
        </Action>
      </Header>
      <List
        from={topics}
        noun="topics"
        columns={topicColumns(rates)}
        id={(of) => of.name}
        hint="Choose Create topic, or produce to a new topic with any Kafka client."
      >
        <label>
          <input
            type="checkbox"
            checked={internal}
            onChange={() => setParameters({ internal: internal ? null : true, offset: null })}
          />{" "}
          Internal topics
        </label>
      </List>
    </>
  );
}
