// The subjects of the schema registry.

import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { path, request, withQuery } from "../api";
import { Action, Choice, Delete, Field, type Values } from "../components/action";
import { Diff } from "../components/diff";
import { Code, indented } from "../components/json";
import { Badge, Header, Loaded, Stats } from "../components/page";
import { type Column, List, PAGE_ITEMS, sorted } from "../components/table";
import { type Resource, useResource } from "../resource";
import { setParameters, useRoute } from "../route";

const LEVELS = "BACKWARD BACKWARD_TRANSITIVE FORWARD FORWARD_TRANSITIVE FULL FULL_TRANSITIVE NONE".split(" ");
const FORMATS = ["AVRO", "PROTOBUF", "JSON"];

/** The list holds the text of each latest schema, and each row asks for its compatibility, so they are loaded less often. */
const LIST_REFRESH_MS = 30_000;

export interface Schema {
  schema: string;
  /** Avro if absent. */
  schemaType?: string;
  references?: { name: string; subject: string; version: number }[];
}

interface Version extends Schema {
  subject: string;
  id: number;
  version: number;
}

function useCompatibility(subject: string, refreshMs?: number): Resource<{ compatibilityLevel: string }> {
  return useResource(path`/config/${subject}?defaultToGlobal=true`, refreshMs);
}

function Compatibility({ subject }: { subject: string }): VNode {
  return <span>{useCompatibility(subject, LIST_REFRESH_MS).data?.compatibilityLevel ?? "–"}</span>;
}

const COLUMNS: Column<Version>[] = [
  ["Subject", (of) => <a href={path`#/schemas/${of.subject}`}>{of.subject}</a>, "", "subject"],
  ["Format", (of) => <Badge>{of.schemaType}</Badge>, "", "schemaType"],
  ["Compatibility", (of) => <Compatibility subject={of.subject} />, "wide"],
  ["Latest version", (of) => of.version, "number", "version"],
  ["Schema id", (of) => of.id, "number wide", "id"],
];

/** What a comparison covers: the definition, after the references. */
function compared({ schema, references = [] }: Schema): string {
  const lines = references.map((of) => `// ${of.name} is ${of.subject}, version ${of.version}`);
  return [...lines, indented(schema)].join("\n");
}

function Comparison({ shown, version }: { shown: Version; version: string }): VNode {
  return (
    <Loaded from={useResource<Version>(path`/subjects/${shown.subject}/versions/${version}`)}>
      {(other) => {
        const [before, after] = other.version < shown.version ? [other, shown] : [shown, other];
        return (
          <>
            <h2>
              Changes from v{before.version} to v{after.version}
            </h2>
            <Diff before={compared(before)} after={compared(after)} />
          </>
        );
      }}
    </Loaded>
  );
}

/** Registers a first version, or the one after `last`. */
function Register({ subject, last }: { subject?: string; last?: Schema }): VNode {
  const run = async (form: Values): Promise<string> => {
    const name = subject ?? form.subject ?? "";
    const { schema, schemaType = last?.schemaType } = form;
    const { id } = await request<Version>("POST", path`/subjects/${name}/versions`, {
      schema,
      schemaType,
      references: last?.references,
    });
    location.assign(path`#/schemas/${name}`);
    return `The definition has the schema id ${id} in ${name}.`;
  };
  return (
    <Action
      label={last ? "New version" : "Register schema"}
      primary
      title="Register a schema"
      verb="Register"
      run={run}
    >
      {!last && (
        <div class="row">
          <Field label="Subject" name="subject" placeholder="TOPIC-value" required />
          <Choice label="Format" name="schemaType" options={FORMATS} />
        </div>
      )}
      <Field label="Definition" name="schema" rows={14} defaultValue={last?.schema} required />
    </Action>
  );
}

export function Schemas(): VNode {
  const { query } = useRoute();
  const subjects = useResource<Version[]>("/schemas?latestOnly=true&subjectPrefix=:*:", LIST_REFRESH_MS);
  const all = useMemo(() => subjects.data?.map((of) => ({ schemaType: "AVRO", ...of })), [subjects.data]);
  const search = query.get("search")?.toLowerCase() ?? "";
  const offset = Number(query.get("offset"));
  const found =
    all &&
    sorted(
      all.filter((of) => of.subject.toLowerCase().includes(search)),
      query.get("sort"),
    );
  const data = found && { items: found.slice(offset, offset + PAGE_ITEMS), total: found.length };
  return (
    <>
      <Header title="Schemas">
        <Register />
      </Header>
      <List
        from={{ ...subjects, data }}
        noun="subjects"
        kind="topics"
        columns={COLUMNS}
        id={(of) => of.subject}
        hint="Choose Register schema, or give a serializer this server's address as its schema registry."
      />
    </>
  );
}

export function SubjectPage({ name }: { name: string }): VNode {
  const { query } = useRoute();
  const [wanted, other] = [query.get("version") ?? "latest", query.get("compare")];
  const versions = useResource<number[]>(path`/subjects/${name}/versions`);
  const schema = useResource<Version>(path`/subjects/${name}/versions/${wanted}`);
  const config = useCompatibility(name);
  const level = config.data?.compatibilityLevel;
  return (
    <>
      <Header title={name} section="Schemas">
        <Delete what={`subject ${name}`} route={path`/subjects/${name}`} done={() => location.assign("#/schemas")}>
          All its versions are soft-deleted. Existing records can still be decoded. Producers that look up this subject,
          and topics that validate their records with it, may then fail.
        </Delete>
        <Action
          label="Compatibility"
          title={`Compatibility of ${name}`}
          verb="Save"
          run={(form) => request("PUT", path`/config/${name}`, form)}
          outcome={`Saved the compatibility of ${name}.`}
          done={config.reload}
        >
          <Choice
            label="Level"
            name="compatibility"
            options={LEVELS.toSorted((a, b) => Number(b === level) - Number(a === level))}
          />
        </Action>
        {schema.data && <Register subject={name} last={schema.data} />}
      </Header>
      <Loaded from={schema}>
        {(of) => (
          <>
            <Stats values={{ Format: of.schemaType ?? "AVRO", "Schema id": of.id, Compatibility: level ?? "–" }} />
            <nav class="tabs scroll" aria-label="Versions">
              {versions.data?.toReversed().map((version) => (
                <a
                  key={version}
                  href={withQuery(path`#/schemas/${name}`, { version })}
                  aria-current={version === of.version ? "page" : undefined}
                >
                  v{version}
                </a>
              ))}
            </nav>
            {(versions.data?.length ?? 0) > 1 && (
              <div class="toolbar">
                <select
                  aria-label="Compare with"
                  value={other ?? ""}
                  onChange={(event) => setParameters({ compare: event.currentTarget.value })}
                >
                  <option value="">{other ? "No comparison" : "Compare with…"}</option>
                  {versions.data
                    ?.toReversed()
                    .filter((version) => version !== of.version)
                    .map((version) => (
                      <option key={version} value={version}>
                        Compare with v{version}
                      </option>
                    ))}
                </select>
              </div>
            )}
            {other ? (
              <Comparison shown={of} version={other} />
            ) : (
              <div class="card padded">
                <Code text={of.schema} />
              </div>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}
