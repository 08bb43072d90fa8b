// The first page: health, throughput and brokers.

import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { type Int, type Listing, withQuery } from "../api";
import { Chart, Sparkline } from "../components/chart";
import { Alarm, Badge, Empty, Header, Loaded, Stats } from "../components/page";
import { type Column, Table, TopicLinks } from "../components/table";
import { count, counted } from "../format";
import type { Job } from "../jobs";
import { poolParameter } from "../pool";
import { Rates } from "../rates";
import { useIfAllowed, useResource } from "../resource";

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
  if (up && in_maintenance) return <Badge tone="warn">Maintenance</Badge>;
  return <Badge tone={up ? "good" : "bad"}>{up ? "Up" : "Down"}</Badge>;
}

const upOf = (nodes: { up: boolean }[]): string => `${nodes.filter((node) => node.up).length} of ${nodes.length}`;

function BrokersUp({ brokers }: { brokers: Broker[] }): VNode {
  const down = brokers.find((broker) => !broker.up);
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

function Throughput(): VNode {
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
      <Empty title="No topics yet">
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

/** Shows nothing to a user who may not list jobs. */
function FailedJobs(): VNode | null {
  const jobs = useIfAllowed<Listing<Job>>(withQuery("jobs", { sort: "state", ...poolParameter() }));
  const failed = jobs.data?.items.filter((job) => job.state === "failed") ?? [];
  if (failed.length === 0) return null;
  return (
    <p class="alert" role="alert">
      <a href="#/jobs">{counted(failed.length, "failed job")}</a>: {failed.map((job) => job.name).join(", ")}
    </p>
  );
}

export function Overview(): VNode {
  const cluster = useResource<Cluster>("cluster");
  const { data, error } = cluster;
  return (
    <>
      <Header
        title="Cluster"
        badge={
          data && !error && <Badge tone={data.healthy ? "good" : "bad"}>{data.healthy ? "Healthy" : "Unhealthy"}</Badge>
        }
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
                {problem.message}{" "}
                {of.brokers.some((it) => it.id === problem.node) && (
                  <a href={`#/cluster/${problem.node}`}>Broker {problem.node}</a>
                )}
              </p>
            ))}
            <FailedJobs />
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
            <Throughput />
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
