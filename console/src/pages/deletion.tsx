// The form that deletes a topic's oldest records.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Int, path, request } from "../api";
import { Action, Choice, Confirmation, Field, type Values } from "../components/action";
import { type Column, Table } from "../components/table";
import { count, counted } from "../format";

interface Cut {
  partition: number;
  previous_start_offset: Int;
  start_offset: Int;
  end_offset: Int;
}

const [ALL, BY_TIME, BY_OFFSET] = ["All records", "Records before a time", "Records before an offset"];

const deleted = (cut: Cut): bigint => BigInt(cut.start_offset) - BigInt(cut.previous_start_offset);
const deletedInAll = (cuts: Cut[]): string =>
  counted(
    cuts.reduce((sum, cut) => sum + deleted(cut), 0n),
    "record",
  );

const COLUMNS: Column<Cut>[] = [
  ["Partition", (of) => of.partition],
  ["New start", (of) => count(of.start_offset), "number"],
  ["Deleted", (of) => count(deleted(of)), "number"],
  ["Left", (of) => count(BigInt(of.end_offset) - BigInt(of.start_offset)), "number"],
];

/** Shows the new start offsets first, and then deletes exactly up to those. */
export function DeleteRecords({ topic, done }: { topic: string; done: () => void }): VNode {
  const [extent, setExtent] = useState<string>();
  const send = async (body: object): Promise<Cut[]> =>
    (await request<{ partitions: Cut[] }>("POST", path`topics/${topic}/delete-records`, body)).partitions;
  const preview = async ({ partition, time, offset }: Values): Promise<Confirmation> => {
    const before = time ? { time: new Date(time).getTime() } : offset ? { offset: BigInt(offset) } : "latest";
    const plan = await send({ before, partition: partition ? Number(partition) : null, dry_run: true });
    const offsets = Object.fromEntries(plan.map((cut) => [cut.partition, cut.start_offset]));
    return new Confirmation({
      details: (
        <>
          <Table rows={plan} columns={COLUMNS} id={(of) => of.partition} />
          <p>This cannot be undone. The counts are of offsets, so compaction and transactions leave fewer records.</p>
        </>
      ),
      verb: `Delete ${deletedInAll(plan)}`,
      danger: true,
      run: async () => `Deleted ${deletedInAll(await send({ before: { offsets } }))}.`,
    });
  };
  return (
    <Action
      label="Delete records"
      title={`Delete records of ${topic}`}
      verb="Preview"
      onlyReads
      opened={() => setExtent(undefined)}
      run={preview}
      done={done}
    >
      <div class="row">
        <Choice label="Delete" name="extent" options={[ALL, BY_TIME, BY_OFFSET]} changed={setExtent} />
        <Field label="Partition" name="partition" type="number" min={0} placeholder="all" />
      </div>
      {extent === BY_TIME && <Field label="Local time" name="time" type="datetime-local" step="any" required />}
      {extent === BY_OFFSET && <Field label="First offset to keep" name="offset" pattern="\d+" required />}
    </Action>
  );
}
