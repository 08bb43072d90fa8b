// The form that produces one record.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type HttpError, type Int, path, request, withQuery } from "../api";
import { Action, Field, pairs, type Values } from "../components/action";
import type { Schema } from "./schemas";

const FORMATS: Record<string, string> = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

async function produce(
  topic: string,
  { key, value, headers, partition, tombstone, ...encoding }: Values,
): Promise<string> {
  if (tombstone && value) throw new Error("A tombstone has no value. Clear the value, or do not send a tombstone.");
  const { offsets } = await request<{ offsets: { partition: number; offset: Int | null }[] }>(
    "POST",
    withQuery(path`topics/${topic}/records`, { create: false, key_schema: "none", value_schema: "none", ...encoding }),
    {
      key: key || null,
      value: tombstone ? null : value,
      headers: pairs(headers).map(([name, value]) => ({ name, value })),
      partition: partition ? Number(partition) : null,
    },
  );
  const [written] = offsets;
  return written?.offset === null
    ? "The record was not stored as it is: a transform of the topic has filtered it out, or turned it into several."
    : `Produced to partition ${written?.partition} at offset ${written?.offset}.`;
}

/** Offers the latest schema of the topic's subject, if there is one. */
function Encoding({ topic, part }: { topic: string; part: "key" | "value" }): VNode | null {
  const subject = `${topic}-${part}`;
  const [latest, setLatest] = useState<Schema & { version: number }>();
  const [isOn, setOn] = useState(true);
  const [error, setError] = useState<HttpError>();
  useEffect(() => {
    request<typeof latest>("GET", path`/subjects/${subject}/versions/latest`).then(setLatest, setError);
  }, [subject]);
  if (error && error.status !== 404) {
    return (
      <label class="check warn">
        <input type="checkbox" required /> Store the {part} as it is, although it is not known whether {subject} has a
        schema: {error.message}
      </label>
    );
  }
  if (!latest) return null;
  return (
    <>
      <label class="check">
        <input
          type="checkbox"
          name={`${part}_schema`}
          value={`${subject}@${latest.version}`}
          checked={isOn}
          onChange={() => setOn(!isOn)}
        />{" "}
        Encode this JSON with {subject}, version {latest.version} ({FORMATS[latest.schemaType ?? "AVRO"]})
      </label>
      {isOn && latest.schemaType === "PROTOBUF" && (
        <Field
          label={`Protobuf message of the ${part}`}
          name={`${part}_message`}
          placeholder="the first in the schema"
        />
      )}
    </>
  );
}

export function Produce({ topic, done }: { topic: string; done: () => void }): VNode {
  return (
    <Action
      label="Produce"
      primary
      title={`Produce to ${topic}`}
      verb="Produce"
      run={(form) => produce(topic, form)}
      done={done}
    >
      <div class="row">
        <Field label="Key" name="key" placeholder="none" />
        <Field label="Partition" name="partition" type="number" min={0} placeholder="by key" />
      </div>
      <Encoding topic={topic} part="key" />
      <Field label="Value" name="value" rows={6} />
      <Encoding topic={topic} part="value" />
      <Field label="Headers, one per line" name="headers" rows={2} placeholder="name=value" />
      <label class="check">
        <input type="checkbox" name="tombstone" /> Send a tombstone instead
      </label>
    </Action>
  );
}
