// Groups, their lag, and offset resets.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Int, path, request } from "../api";
import { Action, Choice, Confirmation, Delete, Field, type Values } from "../components/action";
import { Alarm, Badge, Empty, Header, Loaded, Stats, Status } from "../components/page";
import { type Column, List, Table, TopicLinks, useListing } from "../components/table";
import { count, counted } from "../format";
import { pools } from "../pool";
import { useResource } from "../resource";
import { setParameters, useRoute } from "../route";

/** The job or the workers of `thalweg-flow` that use a group. */
interface Owner {
  pool: string;
  job: string | null;
}

interface Summary {
  name: string;
  state: string;
  owner: Owner | null;
  type: string;
  members: number | null;
  topics: string[];
  lag: Int | null;
}

interface Member {
  member_id: string;
  client_id: string;
  host: string;
  partitions: Record<string, number[]>;
}

interface Partition {
  topic: string;
  partition: number;
}

interface Position extends Partition {
  committed_offset: Int | null;
  end_offset: Int | null;
  lag: Int | null;
  client_id: string | null;
}

interface Group {
  name: string;
  state: string;
  owner: Owner | null;
  coordinator: number;
  lag: Int | null;
  members: Member[];
  partitions: Position[];
}

type Planned = Partition & { offset: Int };

const ALL_TOPICS = "All topics";

const partitionId = (of: Partition): string => `${of.topic}-${of.partition}`;

/** A job commits its offsets without joining its group, so the group is empty also while the job runs. */
function State({ state, owner }: Pick<Summary, "state" | "owner">): VNode {
  if (owner?.job && state === "Empty") {
    const badge = <Badge>Job</Badge>;
    return owner.pool === pools().current ? <a href={path`#/jobs/${owner.job}`}>{badge}</a> : badge;
  }
  return <Status tone={state === "Stable" ? "good" : state === "Empty" ? undefined : "warn"}>{state}</Status>;
}

/** Lag that no member is working off is a warning. */
function Lag({ name, lag, members, owner }: Summary): VNode {
  return (
    <Alarm tone={lag && members === 0 && !owner ? "warn" : undefined} href={path`#/groups/${name}`}>
      {count(lag)}
    </Alarm>
  );
}

const GROUP_COLUMNS: Column<Summary>[] = [
  ["Group", (of) => <a href={path`#/groups/${of.name}`}>{of.name}</a>, "", "name"],
  ["State", State, "", "state"],
  ["Type", (of) => of.type, "wide", "type"],
  ["Topics", (of) => <TopicLinks names={of.topics} />, "wide"],
  ["Members", (of) => count(of.members), "number wide", "members"],
  ["Lag", Lag, "number", "lag"],
];

const PARTITION_COLUMNS: Column<Partition>[] = [
  ["Topic", (of) => <TopicLinks names={[of.topic]} />, "", "topic"],
  ["Partition", (of) => of.partition, "number", "partition"],
];

const POSITION_COLUMNS: Column<Position>[] = [
  ...PARTITION_COLUMNS,
  ["Committed offset", (of) => count(of.committed_offset), "number", "committed_offset"],
  ["End offset", (of) => count(of.end_offset), "number", "end_offset"],
  ["Lag", (of) => count(of.lag), "number", "lag"],
  ["Client", (of) => of.client_id ?? "–", "", "client_id"],
];

const MEMBER_COLUMNS: Column<Member>[] = [
  ["Client", (of) => of.client_id, "", "client_id"],
  ["Host", (of) => of.host, "mono", "host"],
  ["Member", (of) => of.member_id, "mono", "member_id"],
  ["Partitions", (of) => Object.values(of.partitions).flat().length, "number"],
];

/** The groups that read a topic, with their lag in it. */
export function Consumers({ topic }: { topic: string }): VNode {
  return (
    <List
      from={useListing<Summary>("groups", { topic })}
      noun="groups"
      columns={GROUP_COLUMNS.filter(([heading]) => heading !== "Topics")}
      id={(of) => of.name}
      kind="groups"
      none="No consumers"
      hint="No group subscribes to this topic, or has committed offsets in it."
    />
  );
}

export function Groups(): VNode {
  const internal = useRoute().query.has("internal");
  const groups = useListing<Summary>("groups", { internal });
  const hint = (
    <>
      A group appears when a consumer joins it: <code>thalweg consume TOPIC --group NAME</code>
    </>
  );
  return (
    <>
      <Header title="Groups" />
      <List from={groups} noun="groups" kind="groups" columns={GROUP_COLUMNS} id={(of) => of.name} hint={hint}>
        <label>
          <input
            type="checkbox"
            checked={internal}
            onChange={() => setParameters({ internal: internal ? null : true, offset: null })}
          />{" "}
          Groups of jobs and workers
        </label>
      </List>
    </>
  );
}

/** The group of a job has no members even while the job runs, so nothing else shows that it is in use. */
function UsedByJob({ owner }: { owner?: Owner | null }): VNode | null {
  return owner?.job ? (
    <strong> This group belongs to job {owner.job}, which may then skip or repeat records.</strong>
  ) : null;
}

/** Shows the new offsets first, and then commits exactly those. */
function Reset({ group, done }: { group: Group; done: () => void }): VNode {
  const [target, setTarget] = useState("earliest");
  const committed = new Map(group.partitions.map((of) => [partitionId(of), of.committed_offset]));
  const columns: Column<Planned>[] = [
    ...PARTITION_COLUMNS,
    ["Now", (of) => count(committed.get(partitionId(of))), "number"],
    ["New", (of) => count(of.offset), "number"],
  ];
  const preview = async ({ topic, partition, time, offset }: Values): Promise<Confirmation> => {
    const { offsets } = await request<{ offsets: Planned[] }>("POST", path`groups/${group.name}/reset`, {
      to: time ? { time: new Date(time).getTime() } : offset ? { offset: BigInt(offset) } : target,
      topic: topic === ALL_TOPICS ? null : topic,
      partition: partition ? Number(partition) : null,
      dry_run: true,
    });
    const run = async (): Promise<string> => {
      await request("POST", path`groups/${group.name}/offsets`, { offsets });
      return `Reset ${counted(offsets.length, "offset")} of ${group.name}.`;
    };
    const details = <Table rows={offsets} columns={columns} id={partitionId} />;
    return new Confirmation({ details, verb: "Reset", danger: true, run });
  };
  return (
    <Action
      label="Reset offsets"
      primary
      title={`Reset the offsets of ${group.name}`}
      verb="Preview"
      onlyReads
      opened={() => setTarget("earliest")}
      run={preview}
      done={done}
    >
      {group.members.length > 0 && <p class="alert">Stop the group's consumers first.</p>}
      <UsedByJob owner={group.owner} />
      <div class="row">
        <Choice label="Topic" name="topic" options={[ALL_TOPICS, ...new Set(group.partitions.map((of) => of.topic))]} />
        <Field label="Partition" name="partition" pattern="\d+" placeholder="All partitions" />
      </div>
      <div class="row">
        <Choice label="Move to" name="to" options={["earliest", "latest", "time", "offset"]} changed={setTarget} />
        {target === "time" && <Field label="Local time" name="time" type="datetime-local" step="any" required />}
        {target === "offset" && <Field label="New offset" name="offset" pattern="\d+" required />}
      </div>
    </Action>
  );
}

export function GroupPage({ name }: { name: string }): VNode {
  const group = useResource<Group>(path`groups/${name}`);
  return (
    <>
      <Header title={name} section="Groups">
        <Delete what={`group ${name}`} route={path`groups/${name}`} done={() => location.assign("#/groups")}>
          Its committed offsets are deleted. This cannot be undone.
          <UsedByJob owner={group.data?.owner} />
        </Delete>
        {group.data && <Reset group={group.data} done={group.reload} />}
      </Header>
      <Loaded from={group}>
        {(of) => (
          <>
            <Stats
              values={{
                State: <State {...of} />,
                Lag: <span class={of.lag && of.members.length === 0 && !of.owner ? "warn" : ""}>{count(of.lag)}</span>,
                Members: of.members.length,
                Coordinator: <a href={`#/cluster/${of.coordinator}`}>Broker {of.coordinator}</a>,
              }}
            />
            <h2>Offsets</h2>
            <Table rows={of.partitions} columns={POSITION_COLUMNS} id={partitionId} />
            <h2>Members</h2>
            {of.members.length > 0 ? (
              <Table rows={of.members} columns={MEMBER_COLUMNS} id={(member) => member.member_id} />
            ) : (
              <Empty title="No members">A consumer that joins continues from the committed offsets.</Empty>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}
