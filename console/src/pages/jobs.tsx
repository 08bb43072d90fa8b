// The jobs and connectors that workers of thalweg-flow run.

import type { VNode } from "preact";
import { path } from "../api";
import { Graph } from "../components/graph";
import { Badge, Empty, Header, Loaded, Stats, Tabs } from "../components/page";
import { type Column, Table } from "../components/table";
import { count, percent, rate, size } from "../format";
import { type Job, type Report, type Source, useJobs } from "../jobs";
import { useRoute } from "../route";
import { SqlBox } from "./sql";
import { Tables } from "./tables";

function State({ state, report }: Job): VNode {
  if (report?.error && state !== "failed") return <Badge tone="warn">retrying</Badge>;
  return <Badge tone={state === "running" ? "good" : state === "failed" ? "bad" : undefined}>{state}</Badge>;
}

const lag = (report?: Report): string => count(report?.sources.reduce((sum, source) => sum + BigInt(source.lag), 0n));

const JOB_COLUMNS: Column<Job>[] = [
  ["Job", (of) => <a href={path`#/jobs/${of.name}`}>{of.name}</a>],
  ["State", State],
  ["Worker", (of) => of.report?.worker ?? "–"],
  ["Rows/s", (of) => rate(of.report?.rows_per_second), "number"],
  ["Lag", (of) => lag(of.report), "number"],
  ["State size", (of) => size(of.report?.state_bytes), "number"],
];

const SOURCE_COLUMNS: Column<Source>[] = [
  ["Source", (of) => of.table],
  ["Lag", (of) => count(of.lag), "number"],
  ["Dead letters", (of) => count(of.dead_letters), "number"],
  ["Skipped", (of) => count(of.skipped), "number"],
];

export function Jobs(): VNode {
  return (
    <>
      <Header title="Jobs" />
      <Loaded from={useJobs()}>
        {(jobs) =>
          jobs.length > 0 ? (
            <Table rows={jobs} columns={JOB_COLUMNS} id={(of) => of.name} />
          ) : (
            <Empty title="No jobs yet">
              Start <code>thalweg-flow worker</code>, then deploy a script below, or run{" "}
              <code>thalweg-flow deploy FILE</code>.
            </Empty>
          )
        }
      </Loaded>
      <SqlBox />
    </>
  );
}

function Progress({ job }: { job: Job }): VNode {
  const { report } = job;
  if (!report) {
    return (
      <Empty title={`The job is ${job.state}`}>
        Run <code>thalweg-flow {job.state === "paused" ? `resume ${job.name}` : "worker"}</code>.
      </Empty>
    );
  }
  return (
    <>
      {report.operators.length > 0 && <Graph report={report} />}
      {report.sources.length > 0 && <Table rows={report.sources} columns={SOURCE_COLUMNS} id={(of) => of.table} />}
      {report.log && (
        <>
          <h2>Log</h2>
          <pre class="card padded">{report.log.map((line) => line.text).join("\n")}</pre>
        </>
      )}
    </>
  );
}

function Details({ job }: { job: Job }): VNode {
  const { report } = job;
  const tab = useRoute().segments[2] ?? "graph";
  return (
    <>
      {report?.error && <p class="alert">{report.error}</p>}
      <Stats
        values={{
          State: <State {...job} />,
          "Rows/s": rate(report?.rows_per_second),
          Lag: lag(report),
          "Back-pressure": report ? percent(report.back_pressure) : "–",
          "State size": size(report?.state_bytes),
          Restarts: count(report?.restarts),
        }}
      />
      <Tabs label="Job" base={path`#/jobs/${job.name}`} titles={["Graph", "Tables"]} current={tab} />
      {tab === "tables" ? <Tables job={job.name} /> : <Progress job={job} />}
    </>
  );
}

export function JobPage({ name }: { name: string }): VNode {
  return (
    <>
      <Header title={name} section="Jobs" />
      <Loaded from={useJobs()}>
        {(jobs) => {
          const job = jobs.find((of) => of.name === name);
          return job ? <Details job={job} /> : <Empty title="No such job">It may have been deleted.</Empty>;
        }}
      </Loaded>
    </>
  );
}
