// One topic: its records, partitions, consumers, configuration and ACLs.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type HttpError, type Int, path } from "../api";
import { Delete } from "../components/action";
import { Sparkline } from "../components/chart";
import { Configuration } from "../components/configs";
import { Badge, Empty, Header, Loaded, Stats, Tabs } from "../components/page";
import { type Column, Table, TopicLinks } from "../components/table";
import { TopicUsers } from "../components/users";
import { count, size } from "../format";
import { useRates } from "../rates";
import { useResource } from "../resource";
import { useRoute } from "../route";
import { AclList } from "./access";
import { DeleteRecords } from "./deletion";
import { Consumers } from "./groups";
import { Latest } from "./latest";
import { Produce } from "./produce";
import { Records } from "./records";
import { Health, type Topic } from "./topics";
import { type Transform, TransformStatus } from "./transforms";

export interface Partition {
  partition: number;
  leader: number | null;
  replicas: number[];
  in_sync: number[];
  adding?: number[];
  start_offset: Int | null;
  end_offset: Int | null;
  bytes: Int | null;
}

const TABS = ["Records", "Chart", "Partitions", "Consumers", "Configuration", "ACLs"];

function InSync({ in_sync, replicas, adding }: Partition): VNode {
  const missing = replicas.filter((id) => !in_sync.includes(id) && !adding?.includes(id));
  return (
    <span class="links">
      {in_sync.join(", ")}
      {adding && <span class="muted"> (adding {adding.join(", ")})</span>}
      {missing.map((id) => (
        <a key={id} href={`#/cluster/${id}`}>
          <Badge tone="warn">lacks {id}</Badge>
        </a>
      ))}
    </span>
  );
}

const PARTITION_COLUMNS: Column<Partition>[] = [
  ["Partition", (of) => of.partition, "", "partition"],
  [
    "Leader",
    (of) => (of.leader === null ? <Badge tone="bad">none</Badge> : <a href={`#/cluster/${of.leader}`}>{of.leader}</a>),
    "",
    "leader",
  ],
  ["Replicas", (of) => of.replicas.join(", ")],
  ["In sync", InSync],
  ["Start offset", (of) => count(of.start_offset), "number", "start_offset"],
  ["End offset", (of) => count(of.end_offset), "number", "end_offset"],
  ["Size", (of) => size(of.bytes), "number", "bytes"],
];

export function TopicPage({ name }: { name: string }): VNode {
  const tab = useRoute().segments[2] ?? "records";
  const topic = useResource<Topic & { partitions: Partition[]; transforms?: Transform[] }>(path`topics/${name}`);
  const rates = useRates(topic.data);
  // Each change makes the browser read its records again.
  const [round, setRound] = useState(0);
  const changed = (): void => {
    setRound((last) => last + 1);
    topic.reload();
  };
  const isGone = (topic.error as HttpError | undefined)?.status === 404;
  const source = topic.data?.view_of;
  return (
    <>
      <Header title={name} section="Topics" badge={topic.data && <Health topic={topic.data} />}>
        <Delete
          label={source ? "Delete view" : "Delete topic"}
          what={`${source ? "view" : "topic"} ${name}`}
          route={path`topics/${name}`}
          done={() => location.assign("#/topics")}
        >
          {source ? `The records of ${source} stay.` : "All its records are deleted. This cannot be undone."}
          <TopicUsers topic={name} />
        </Delete>
        {!source && <DeleteRecords topic={name} done={changed} />}
        {!source && <Produce topic={name} done={changed} />}
      </Header>
      {isGone ? (
        <Empty title="No such topic">It does not exist, or has been deleted.</Empty>
      ) : (
        <Loaded from={topic}>
          {(of) => (
            <>
              <Stats
                values={{
                  ...(source
                    ? { "View of": <TopicLinks names={[source]} /> }
                    : {
                        "Records/s": <Sparkline values={rates(name)} />,
                        Records: count(of.records),
                        Size: size(of.bytes),
                      }),
                  Partitions: count(of.partition_count),
                  Replicas: of.replication_factor,
                }}
              />
              {of.transforms?.map((transform) => (
                <TransformStatus key={transform.kind} of={transform} />
              ))}
              <Tabs label="Topic" base={path`#/topics/${name}`} titles={TABS} current={tab} />
              {tab === "records" && <Records key={round} topic={name} />}
              {tab === "chart" && <Latest topic={name} />}
              {tab === "partitions" && (
                <Table rows={of.partitions} columns={PARTITION_COLUMNS} id={(row) => row.partition} />
              )}
              {tab === "consumers" && <Consumers topic={name} />}
              {tab === "configuration" && <Configuration route={path`topics/${name}/configs`} />}
              {tab === "acls" && <AclList topic={name} />}
            </>
          )}
        </Loaded>
      )}
    </>
  );
}
