// The jobs and connectors that thalweg-flow runs.

import type { ComponentChildren, VNode } from "preact";
import { withRemedy } from "../advice";
import { type HttpError, path, request } from "../api";
import { Action } from "../components/action";
import { Graph } from "../components/graph";
import { Alarm, Badge, Empty, Header, IsOld, Loaded, Stats, Status, Tabs } from "../components/page";
import { FlowCommand, PoolChoice } from "../components/pool";
import { lagOf, Sources } from "../components/sources";
import { type Column, List, Table, useListing } from "../components/table";
import { Trends, useSamples } from "../components/trends";
import { count, counted, percent, rate, size, time } from "../format";
import { dropped, isBehind, isBlocked, type Job, type JobEvent, type LakeTable, stateOf, type Upgrade } from "../jobs";
import { inPool, poolParameter } from "../pool";
import { useOnce, useResource } from "../resource";
import { useRoute } from "../route";
import { Plan } from "./plan";
import { openInEditor } from "./sql";
import { Tables } from "./tables";
import "./jobs.css";

const TONES: Record<string, "good" | "warn" | "bad"> = {
  running: "good",
  pending: "warn",
  retrying: "bad",
  stalled: "warn",
  interrupted: "warn",
  failed: "bad",
};

function State(job: Job): VNode {
  const { name, state, report } = job;
  const badge = <Status tone={TONES[stateOf(job)]}>{stateOf(job)}</Status>;
  if (state === "pending") return <a href={path`#/jobs/${name}/graph`}>{badge}</a>;
  return report?.error ? <a href={path`#/jobs/${name}/history`}>{badge}</a> : badge;
}

/** A figure that leads to the tab that explains it, if it is alarming. */
function Figure(props: { job: Job; tab: string; alarm: boolean; children: ComponentChildren }): VNode {
  return (
    <Alarm tone={props.alarm ? "warn" : undefined} href={path`#/jobs/${props.job.name}/${props.tab}`}>
      {props.children}
    </Alarm>
  );
}

function Lag(job: Job): VNode {
  return (
    <Figure job={job} tab="graph" alarm={isBehind(job)}>
      {job.report && job.lag === null ? <span class="muted">unknown</span> : count(job.lag)}
    </Figure>
  );
}

function Worker({ report, is_foreground }: Job): VNode {
  return (
    <>
      {report?.worker ?? "–"} {is_foreground && <Badge>thalweg-flow run</Badge>}
    </>
  );
}

function Replay({ job, replayed, remaining, error }: Upgrade & { job: string }): VNode {
  if (error) return <p class="alert">The change has failed, and the previous version goes on: {withRemedy(error)}</p>;
  const total = Number(replayed) + Number(remaining);
  return (
    <p class="muted">
      The new version has replayed {count(replayed)} of {count(total)} records. It takes over when it has caught up.{" "}
      <a href={path`#/jobs/${job}/plan`}>See what changes</a>
      <progress aria-label="Replay" value={Number(replayed)} max={total || 1} />
    </p>
  );
}

const JOB_COLUMNS: Column<Job>[] = [
  [
    "Job",
    (of) => (
      <>
        <a href={path`#/jobs/${of.name}`}>{of.name}</a>
        {of.report?.error && <p class="job-error">{withRemedy(of.report.error)}</p>}
        {of.report?.warnings && <p class="job-error">{of.report.warnings[0]}</p>}
        {of.report?.upgrade && <Replay job={of.name} {...of.report.upgrade} />}
      </>
    ),
    undefined,
    "name",
  ],
  ["State", State, undefined, "state"],
  ["Worker", Worker],
  ["Rows/s", (of) => rate(of.report?.rows_per_second), "number"],
  ["Lag", Lag, "number", "lag"],
  ["On disk", (of) => size(of.report?.state_bytes), "number"],
];

const LAKE_COLUMNS: Column<LakeTable>[] = [
  [
    "Iceberg table",
    (of) => (
      <>
        {of.name}
        {of.error && <p class="job-error">{of.error}</p>}
      </>
    ),
  ],
  ["Lag", lagOf, "number"],
  ["Last commit", (of) => (of.committed_at_ms === null ? "–" : time(of.committed_at_ms).slice(0, -4)), "job-time"],
  ["Snapshot", (of) => of.snapshot_id ?? "–"],
];

const EVENT_COLUMNS: Column<JobEvent>[] = [
  ["Time", (of) => time(of.at_ms).slice(0, -4), "job-time"],
  ["Event", (of) => <Badge tone={TONES[of.event]}>{of.event}</Badge>],
  ["By", (of) => of.by ?? <span class="muted">command line</span>, "job-time"],
  [
    "Error",
    ({ error, repeats }) => (
      <>
        {error && <pre>{error}</pre>}
        {repeats && (
          <span class="muted">
            {count(repeats.count + 1)} times, last at {time(repeats.last_at_ms).slice(0, -4)}
          </span>
        )}
      </>
    ),
    "job-cause",
  ],
];

export function Jobs(): VNode {
  const hint = (
    <>
      Start <FlowCommand words="worker" />, then deploy a script from the <a href="#/sql">SQL editor</a>, or run{" "}
      <FlowCommand words="deploy FILE" />.
    </>
  );
  return (
    <>
      <Header title="Jobs">
        <PoolChoice />
        <button type="button" class="primary" onClick={() => location.assign("#/sql")}>
          New job
        </button>
      </Header>
      <List
        from={useListing<Job>("jobs", poolParameter())}
        noun="jobs"
        columns={JOB_COLUMNS}
        id={(of) => of.name}
        hint={hint}
      />
    </>
  );
}

function Progress({ job }: { job: Job }): VNode {
  const { report } = job;
  if (!report) {
    return job.state === "paused" ? (
      <Empty title="The job is paused">It continues from its last commit when you resume it.</Empty>
    ) : (
      <Empty title="The job waits for a worker">
        If none is running, start <FlowCommand words="worker" />.
      </Empty>
    );
  }
  return (
    <>
      {report.operators?.[0] && <Graph operators={report.operators} />}
      {report.sources.length > 0 && <Sources report={report} />}
      {Boolean(report.dropped_before) && (
        <p class="muted">
          These counts are since the last start. Earlier runs have dropped {counted(report.dropped_before ?? 0, "row")}.
        </p>
      )}
      {report.tables && <Table rows={report.tables} columns={LAKE_COLUMNS} id={(of) => of.name} />}
      {report.log && (
        <>
          <h2>Log</h2>
          <pre class="card padded">{report.log.map((line) => line.text).join("\n")}</pre>
        </>
      )}
    </>
  );
}

const NOT_DEPLOYED = <Empty title="No stored script">The process that runs this job has its file.</Empty>;

/** It is requested only for this tab, because it can hold passwords and needs a right of its own. */
function Script({ job }: { job: string }): VNode {
  return (
    <Loaded from={useOnce<{ file: string; text: string }>(inPool(path`jobs/${job}/script`))}>
      {({ file, text }) => (
        <>
          <div class="toolbar">
            <span class="muted">{file}</span>
            {!/\.ya?ml$/.test(file) && (
              <button type="button" class="end" onClick={() => openInEditor(text, job)}>
                Open in the editor
              </button>
            )}
          </div>
          <pre class="card padded">{text}</pre>
        </>
      )}
    </Loaded>
  );
}

function History({ events = [] }: { events?: JobEvent[] }): VNode {
  return events.length > 0 ? (
    <Table rows={events} columns={EVENT_COLUMNS} id={(of) => `${of.at_ms} ${of.event}`} />
  ) : (
    <Empty title="No history">Deployments, changes of state and failures of deployed jobs appear here.</Empty>
  );
}

function Controls({ job, changed }: { job: Job; changed: () => void }): VNode {
  const route = path`jobs/${job.name}`;
  const post = (action: string) => () => request("POST", inPool(`${route}/${action}`));
  const again = job.state === "paused" ? "Resume" : "Restart";
  const canSteer = job.is_deployed && !job.is_foreground;
  return (
    <>
      {canSteer && job.state !== "pending" && (
        <Action
          key={again}
          label={again}
          title={`${again} job ${job.name}?`}
          verb={again}
          primary={job.state === "paused" || job.state === "failed"}
          run={post("resume")}
          outcome={`Job ${job.name} starts again.`}
          done={changed}
        >
          <p>It continues from its last commit.</p>
        </Action>
      )}
      {canSteer && job.state !== "paused" && (
        <Action
          label="Pause"
          title={`Pause job ${job.name}?`}
          verb="Pause"
          run={post("pause")}
          outcome={`Paused job ${job.name}.`}
          done={changed}
        >
          <p>It stops after a last commit, and keeps its state.</p>
        </Action>
      )}
      {canSteer && (
        <Action
          label="Delete"
          title={`Delete job ${job.name}?`}
          verb="Delete"
          danger
          run={({ keep }) => request("DELETE", inPool(route, { keep_state: Boolean(keep) }))}
          outcome={`Deleted job ${job.name}.`}
          done={() => location.assign("#/jobs")}
        >
          <p>The job stops, and its state and offsets are deleted. Its output stays.</p>
          {job.leftover && <p class="alert">A replication slot is dropped with the state. Otherwise, {job.leftover}</p>}
          <label class="check">
            <input type="checkbox" name="keep" /> Keep the state for a later job of this name
          </label>
        </Action>
      )}
    </>
  );
}

function Details({ job }: { job: Job }): VNode {
  const { report } = job;
  const tab = useRoute().segments[2] ?? "graph";
  const samples = useSamples(job);
  // A job that is starting has not read its count yet.
  const missing = report?.sources[0] ? dropped(report) : undefined;
  const tabs: Record<string, VNode> = {
    tables: <Tables job={job.name} isUpdating={["running", "finished"].includes(stateOf(job))} />,
    script: job.is_deployed ? <Script job={job.name} /> : NOT_DEPLOYED,
    plan: job.is_deployed ? <Plan key={job.history?.[0]?.at_ms} job={job.name} /> : NOT_DEPLOYED,
    history: <History events={job.history} />,
  };
  return (
    <>
      {report?.error && <p class="alert">{withRemedy(report.error)}</p>}
      {report?.warnings?.map((warning) => (
        <p key={warning} class="alert">
          {withRemedy(warning)}
        </p>
      ))}
      {report?.upgrade && <Replay job={job.name} {...report.upgrade} />}
      {job.is_foreground && (
        <p class="muted">
          <code>thalweg-flow run</code> runs this job in the process {report?.worker}. Stop it there.
        </p>
      )}
      <Stats
        values={{
          "Rows/s": rate(report?.rows_per_second),
          Lag: <Lag {...job} />,
          "Back-pressure": (
            <Figure job={job} tab="graph" alarm={report !== null && isBlocked(report)}>
              {report ? percent(report.back_pressure) : "–"}
            </Figure>
          ),
          "Dropped rows": (
            <Figure job={job} tab="graph" alarm={Boolean(missing)}>
              {count(missing)}
            </Figure>
          ),
          State: (
            <span title={`Its keys and values. The local store takes ${size(report?.state_bytes)} on disk.`}>
              {size(report?.operators?.reduce((sum, of) => sum + Number(of.state_bytes), 0))}
            </span>
          ),
          Restarts: (
            <Figure job={job} tab="history" alarm={Boolean(report?.restarts)}>
              {count(report?.restarts)}
            </Figure>
          ),
        }}
      />
      <Tabs
        label="Job"
        base={path`#/jobs/${job.name}`}
        titles={["Graph", "Tables", "Script", "Plan", "History"]}
        current={tab}
      />
      {Object.hasOwn(tabs, tab) ? (
        tabs[tab]
      ) : (
        <>
          {report && <Trends samples={samples} />}
          <Progress job={job} />
        </>
      )}
    </>
  );
}

export function JobPage({ name }: { name: string }): VNode {
  const job = useResource<Job>(inPool(path`jobs/${name}`));
  const isGone = (job.error as HttpError | undefined)?.status === 404;
  return (
    <>
      <Header
        title={name}
        section="Jobs"
        badge={
          job.data &&
          !isGone && (
            <IsOld.Provider value={Boolean(job.error)}>
              <State {...job.data} />
            </IsOld.Provider>
          )
        }
      >
        <PoolChoice />
        {job.data && !isGone && <Controls job={job.data} changed={job.reload} />}
      </Header>
      {isGone ? (
        <Empty title="No such job">It has been deleted, or its process has ended.</Empty>
      ) : (
        <Loaded from={job}>{(data) => <Details job={data} />}</Loaded>
      )}
    </>
  );
}
