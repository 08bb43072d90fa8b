// One broker: its disks and its configuration.

import type { VNode } from "preact";
import { inConsoleTerms } from "../advice";
import { type Int, path } from "../api";
import { Configuration } from "../components/configs";
import { Empty, Header, Loaded, Stats, Tabs } from "../components/page";
import { type Column, Table, TopicLinks } from "../components/table";
import { count, size } from "../format";
import { useResource } from "../resource";
import { useRoute } from "../route";
import { type Balance, Fullness } from "./balance";
import { type Cluster, InMaintenance, Liveness, nodesOf } from "./cluster";

/** Each request for the balance has the controller survey the cluster. */
const DISK_REFRESH_MS = 10_000;

interface Stored {
  replicas: number;
  bytes: Int;
}

interface Directory extends Stored {
  path: string;
  usable_bytes: Int | null;
}

type StoredTopic = Stored & { name: string };

/** The share that the balancer acts on. The size of a directory's file system also counts its reserved blocks. */
function DiskUse({ id }: { id: number }): VNode {
  const node = useResource<Balance>("cluster/balance", DISK_REFRESH_MS).data?.nodes.find((of) => of.id === id);
  return (
    <p class="card padded" hidden={!node?.disk_total_bytes}>
      Disk in use: <Fullness {...node} />
    </p>
  );
}

const DIRECTORY_COLUMNS: Column<Directory>[] = [
  ["Directory", (of) => of.path, "mono breaking", "path"],
  ["Replicas", (of) => count(of.replicas), "number wide", "replicas"],
  ["Size", (of) => size(of.bytes), "number", "bytes"],
  ["Free", (of) => size(of.usable_bytes), "number", "usable_bytes"],
];

function Disks({ id }: { id: string }): VNode {
  return (
    <Loaded from={useResource<{ directories: Directory[]; topics: StoredTopic[] }>(path`brokers/${id}/disks`)}>
      {({ directories, topics }) => {
        const largest = Math.max(1, Number(topics[0]?.bytes ?? 0));
        const columns: Column<StoredTopic>[] = [
          ["Topic", (of) => <TopicLinks names={[of.name]} />, "", "name"],
          ["Replicas", (of) => count(of.replicas), "number wide", "replicas"],
          ["Size", (of) => size(of.bytes), "number", "bytes"],
          [
            "Share of the largest",
            (of) => <progress value={Number(of.bytes) / largest} aria-label={of.name} />,
            "bar wide",
          ],
        ];
        return (
          <>
            <DiskUse id={Number(id)} />
            <Table rows={directories} columns={DIRECTORY_COLUMNS} id={(of) => of.path} />
            {topics.length > 0 && (
              <>
                <h2>Largest topics</h2>
                <Table rows={topics} columns={columns} id={(of) => of.name} />
              </>
            )}
          </>
        );
      }}
    </Loaded>
  );
}

export function BrokerPage({ name }: { name: string }): VNode {
  const tab = useRoute().segments[2] ?? "disks";
  return (
    <>
      <Header title={`Broker ${name}`} section="Cluster" />
      <Loaded from={useResource<Cluster>("cluster")}>
        {({ brokers, problems }) => {
          const broker = brokers.find((of) => String(of.id) === name);
          if (!broker) return <Empty title="No such broker">It may have been removed.</Empty>;
          return (
            <>
              {problems
                .filter((of) => nodesOf(of).includes(broker.id))
                .map((of) => (
                  <p key={`${of.node} ${of.kind}`} class="alert" role="alert">
                    {inConsoleTerms(of.message)}
                  </p>
                ))}
              {broker.in_maintenance && <InMaintenance id={broker.id} />}
              <Stats
                values={{
                  State: <Liveness {...broker} />,
                  Address: <span class="mono">{`${broker.host}:${broker.port}`}</span>,
                  Rack: broker.rack ?? "–",
                  Leaders: count(broker.leaders),
                  Replicas: count(broker.replicas),
                }}
              />
              <Tabs label="Broker" base={path`#/cluster/${name}`} titles={["Disks", "Configuration"]} current={tab} />
              {!broker.up && <Empty title="The broker is down">Its disks and configs show when it is back.</Empty>}
              {broker.up && tab === "disks" && <Disks id={name} />}
              {broker.up && tab === "configuration" && <Configuration route={path`brokers/${name}/configs`} />}
            </>
          );
        }}
      </Loaded>
    </>
  );
}
