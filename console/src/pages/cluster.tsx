// The first page: health, throughput and brokers.

import type { VNode } from "preact";
import { useContext, useMemo } from "preact/hooks";
import { inConsoleTerms } from "../advice";
import { type Int, withQuery } from "../api";
import { Chart, Sparkline } from "../components/chart";
import { Alarm, Badge, Empty, Header, IsOld, Loaded, Stats, Status } from "../components/page";
import { Hidden, useSight } from "../components/sight";
import { type Column, Table, TopicLinks } from "../components/table";
import { TroubledJobs, type Troubles, useTroubles } from "../components/troubles";
import { count, counted } from "../format";
import { Rates } from "../rates";
import { type Resource, useResource } from "../resource";

const BUSIEST = 5;

/** About 15 minutes. They outlive the page, so the chart continues after a visit to another one. */
const rates = new Rates(450);

interface Broker {
  id: number;
  host: string;
  port: number;
  rack: string | null;
  up: boolean;
  in_maintenance: boolean;
  leaders: number;
  replicas: number;
}

interface Controller {
  id: number;
  dedicated: boolean;
  voter: boolean;
  up: boolean;
}

interface Problem {
  node: number;
  kind: string;
  message: string;
}

export interface Cluster {
  id: string;
  version: string;
  healthy: boolean;
  problems: Problem[];
  brokers: Broker[];
  controllers: Controller[];
  topics: number;
  partitions: number;
  leaderless_partitions: number;
  under_replicated_partitions: number;
  under_min_in_sync_partitions: number;
  reassigning_partitions: number;
}

export function Liveness({ up, in_maintenance }: { up: boolean; in_maintenance?: boolean }): VNode {
  if (in_maintenance) return <Status tone="warn">{up ? "Maintenance" : "Down for maintenance"}</Status>;
  return <Status tone={up ? "good" : "bad"}>{up ? "Up" : "Down"}</Status>;
}

/** The nodes that a problem is about. The one that reports it is among them only if it names no other, or itself. */
export function nodesOf({ node, message }: Problem): number[] {
  const lists = message.match(/\bnodes? \d+((,| and|, and) (node )?\d+)*/gi) ?? [];
  const named = lists.flatMap((list) => list.match(/\d+/g) ?? []).map(Number);
  return named.length > 0 ? [...new Set(named)] : [node];
}

export function InMaintenance({ id }: { id: number }): VNode {
  return (
    <p class="alert warn">
      Broker {id} is in maintenance, and hands over its leaderships until you end that on the{" "}
      <a href="#/balance">Balance page</a>.
    </p>
  );
}

const upOf = (nodes: { up: boolean }[]): string => `${nodes.filter((node) => node.up).length} of ${nodes.length}`;

function BrokersUp({ brokers }: { brokers: Broker[] }): VNode {
  const down = brokers.find((broker) => !broker.up);
  if (useContext(IsOld)) return <span>unknown</span>;
  return (
    <Alarm tone={down && "bad"} href={`#/cluster/${down?.id}`}>
      {upOf(brokers)}
    </Alarm>
  );
}

/** A number of partitions, which leads to their topics. */
function Affected({ partitions, fault }: { partitions: number; fault: string }): VNode {
  const tone = fault === "under_replicated" ? "warn" : "bad";
  return (
    <Alarm tone={partitions > 0 ? tone : undefined} href={withQuery("#/topics", { fault })}>
      {count(partitions)}
    </Alarm>
  );
}

const BROKER_COLUMNS: Column<Broker>[] = [
  ["Broker", (of) => <a href={`#/cluster/${of.id}`}>Broker {of.id}</a>, "", "id"],
  ["State", Liveness, "", "up"],
  ["Address", (of) => `${of.host}:${of.port}`, "mono wide", "host"],
  ["Rack", (of) => of.rack ?? "–", "wide", "rack"],
  ["Leaders", (of) => count(of.leaders), "number", "leaders"],
  ["Replicas", (of) => count(of.replicas), "number", "replicas"],
];

const CONTROLLER_COLUMNS: Column<Controller>[] = [
  ["Controller", (of) => of.id],
  ["State", Liveness],
  ["Role", (of) => (of.dedicated ? "controller" : "broker and controller")],
  ["Quorum", (of) => (of.voter ? "voter" : "observer")],
];

function Throughput({ seesAll }: { seesAll?: boolean }): VNode {
  const offsets = useResource<{ topics: Record<string, Int | null> }>("cluster/offsets");
  const topics = useMemo(() => {
    const all = Object.entries(offsets.data?.topics ?? {}).map(([name, end_offsets]) => ({ name, end_offsets }));
    if (offsets.data) rates.add(all, Date.now());
    return all;
  }, [offsets.data]);
  const silent = topics.filter((of) => of.end_offsets === null).length;
  const recent = topics.map(({ name, end_offsets }) => ({
    name,
    end_offsets,
    sum: rates
      .of(name)
      .slice(-5)
      .reduce((sum: number, rate) => sum + (rate ?? 0), 0),
  }));
  recent.sort((a, b) => b.sum - a.sum || Number(b.end_offsets) - Number(a.end_offsets));
  const columns: Column<(typeof recent)[number]>[] = [
    ["Topic", (of) => <TopicLinks names={[of.name]} />],
    ["Records/s", (of) => <Sparkline values={rates.of(of.name)} />, "number rate"],
    ["Records written", (of) => count(of.end_offsets), "number rate wide"],
  ];
  if (offsets.data && topics.length === 0) {
    return (
      <Empty title={seesAll ? "No topics yet" : "No topics that you may see"}>
        <a href="#/topics">Create a topic</a>, or run <code>echo hello | thalweg produce greetings</code>.
      </Empty>
    );
  }
  return (
    <>
      <Chart
        title="Records per second"
        values={rates.totals}
        times={rates.times}
        note={silent > 0 ? `without ${counted(silent, "topic")} whose offsets are unknown` : undefined}
      />
      <h2>Busiest topics</h2>
      <Loaded from={offsets}>
        {() => <Table rows={recent.slice(0, BUSIEST)} columns={columns} id={(of) => of.name} />}
      </Loaded>
    </>
  );
}

/** Says "Healthy" only once everything has been checked. */
function Verdict({
  cluster,
  jobs,
  seesAll,
}: {
  cluster: Resource<Cluster>;
  jobs: Resource<Troubles>;
  seesAll?: boolean;
}): VNode | null {
  const { data, error } = cluster;
  if (!data) return null;
  if (error) return <Badge tone="warn">Unknown</Badge>;
  const worst = jobs.data?.found[0];
  if (!data.healthy || worst?.tone === "bad") return <Badge tone="bad">Unhealthy</Badge>;
  if (worst || jobs.error || data.brokers.some((of) => of.in_maintenance))
    return <Badge tone="warn">Needs attention</Badge>;
  if (!jobs.data || seesAll === undefined) return null;
  return seesAll && !jobs.data.isDenied ? <Badge tone="good">Healthy</Badge> : <Badge>No fault that you may see</Badge>;
}

export function Overview(): VNode {
  const cluster = useResource<Cluster>("cluster");
  const jobs = useTroubles();
  const sight = useSight().data;
  const { data } = cluster;
  return (
    <>
      <Header
        title="Cluster"
        badge={<Verdict cluster={cluster} jobs={jobs} seesAll={sight?.problems && sight.topics} />}
      >
        {data && (
          <span class="muted">
            {data.id} · version {data.version}
          </span>
        )}
      </Header>
      <Loaded from={cluster}>
        {(of) => (
          <>
            {of.problems.map((problem) => (
              <p key={`${problem.node} ${problem.kind}`} class="alert" role="alert">
                {inConsoleTerms(problem.message)}
                {nodesOf(problem)
                  .filter((node) => of.brokers.some(({ id }) => id === node))
                  .map((node) => (
                    <a key={node} href={`#/cluster/${node}`}>
                      {" "}
                      Broker {node}
                    </a>
                  ))}
              </p>
            ))}
            {of.brokers
              .filter((broker) => broker.in_maintenance)
              .map(({ id }) => (
                <InMaintenance key={id} id={id} />
              ))}
            <TroubledJobs {...jobs} error={cluster.error ? undefined : jobs.error} />
            {sight?.problems === false && <Hidden kind="problems" noun="problems of nodes" />}
            {sight?.topics === false && <Hidden kind="topics" noun="partitions and their faults" />}
            <Stats
              values={{
                "Brokers up": <BrokersUp brokers={of.brokers} />,
                ...(of.controllers.some((it) => it.dedicated) && {
                  "Controllers up": (
                    <span class={of.controllers.every((it) => it.up) ? "" : "bad"}>{upOf(of.controllers)}</span>
                  ),
                }),
                Topics: count(of.topics),
                Partitions: count(of.partitions),
                ...(of.reassigning_partitions > 0 && {
                  Moving: <a href="#/balance">{count(of.reassigning_partitions)}</a>,
                }),
                "Under-replicated": <Affected partitions={of.under_replicated_partitions} fault="under_replicated" />,
                "Below min. in-sync": (
                  <Affected partitions={of.under_min_in_sync_partitions} fault="under_min_in_sync" />
                ),
                "Without a leader": <Affected partitions={of.leaderless_partitions} fault="leaderless" />,
              }}
            />
            <Throughput seesAll={sight?.topics} />
            <h2>Brokers</h2>
            <Table rows={of.brokers} columns={BROKER_COLUMNS} id={(broker) => broker.id} />
            {of.brokers.length > 1 && (
              <p>
                <a href="#/balance">Balance and moves</a>
              </p>
            )}
            {of.controllers.some((it) => it.dedicated) && (
              <>
                <h2>Controllers</h2>
                <Table rows={of.controllers} columns={CONTROLLER_COLUMNS} id={(it) => it.id} />
              </>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}
