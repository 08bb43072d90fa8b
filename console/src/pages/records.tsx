// The record browser.

import { Fragment, type VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Parameters, path, withQuery } from "../api";
import { Action, Choice, Field, type Values } from "../components/action";
import { Code } from "../components/json";
import { Alert, Badge, Empty } from "../components/page";
import { type Content, DECODER_NAMES, Decoding, type ShownRecord } from "../decoding/record";
import { Export, FORMATS } from "../export";
import { Filter } from "../filter";
import { count, counted, inputTime, size, time } from "../format";
import { fetchPage, Reader, type Selection, SHOWN } from "../reader";
import { setParameters, useRoute } from "../route";

const PREVIEW_CHARACTERS = 300;
const EXPORTED_MAX = 100_000;

function Shown({ content: { text, label }, whole }: { content: Content; whole?: boolean }): VNode {
  if (text === null) return <i class="muted">null</i>;
  return (
    <span>
      {label && <Badge>{label}</Badge>} {whole ? <Code text={text} /> : text.slice(0, PREVIEW_CHARACTERS)}
    </span>
  );
}

function Details({ selection: { topic, decoding }, listed }: { selection: Selection; listed: ShownRecord }): VNode {
  const [record, setRecord] = useState(listed);
  const [error, setError] = useState<Error>();
  const { partition, offset, value_bytes } = record.stored;
  const loadAll = async (): Promise<void> => {
    const [whole] = (await fetchPage(topic, { partition, offset, limit: 1 })).records;
    if (whole?.offset !== offset) throw new Error("The record has been deleted.");
    setRecord(await decoding.record(whole));
  };
  const fields = [
    { name: "Key", ...record.key },
    { name: "Value", ...record.value },
    ...record.headers.map((of) => ({ ...of, name: `Header ${of.name}` })),
  ];
  return (
    <div class="details">
      <dl>
        {fields.map((field, index) => (
          <Fragment key={index}>
            <dt>{field.name}</dt>
            <dd>
              <Shown whole content={field} />
            </dd>
          </Fragment>
        ))}
      </dl>
      <Alert error={error} />
      <div class="actions">
        {value_bytes && (
          <button type="button" onClick={() => loadAll().catch(setError)}>
            Show all {size(value_bytes)}
          </button>
        )}
        <a href={withQuery(path`#/topics/${topic}`, { from: "offset", at: offset, partition })}>Link to this record</a>
      </div>
    </div>
  );
}

function Row({ selection, record }: { selection: Selection; record: ShownRecord }): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <span class="muted">{time(record.stored.timestamp)}</span>
        <span class="number">{record.stored.partition}</span>
        <span class="number">{String(record.stored.offset)}</span>
        <Shown content={record.key} />
        <Shown content={record.value} />
      </summary>
      {isOpen && <Details selection={selection} listed={record} />}
    </details>
  );
}

function DecoderChoice({ part, query }: { part: "Key" | "Value"; query: URLSearchParams }): VNode {
  const name = part.toLowerCase();
  return (
    <select name={name} aria-label={`${part} decoder`} onChange={(event) => event.currentTarget.form?.requestSubmit()}>
      <option value="">{part}: automatic</option>
      {DECODER_NAMES.map((decoder) => (
        <option key={decoder} value={decoder} selected={decoder === query.get(name)}>
          {part}: {decoder}
        </option>
      ))}
    </select>
  );
}

function Filters({ query, submitted }: { query: URLSearchParams; submitted: () => void }): VNode {
  const [from, setFrom] = useState(query.get("from") ?? "newest");
  const [hasOptions, setOptions] = useState(["filter", "partition", "key", "value"].some((name) => query.has(name)));
  const at = from === query.get("from") ? query.get("at") : null;
  const isLive = query.has("live");
  const apply = (form: HTMLFormElement | null, live: true | null): void => {
    if (!form?.reportValidity()) return;
    const { offset, time, ...options } = Object.fromEntries(new FormData(form)) as Values;
    setParameters({
      ...options,
      live,
      from: live || from === "newest" ? null : from,
      at: live ? null : time ? new Date(time).getTime() : offset,
      cursor: null,
    });
  };
  return (
    <form
      class="toolbar"
      onSubmit={(event) => {
        event.preventDefault();
        apply(event.currentTarget, isLive && from === "newest" ? true : null);
        submitted();
      }}
    >
      <input
        type="search"
        name="search"
        aria-label="Search records"
        placeholder="Search keys, values, headers"
        defaultValue={query.get("search") ?? ""}
      />
      <select aria-label="Start at" value={from} onChange={(event) => setFrom(event.currentTarget.value)}>
        <option value="newest">Newest</option>
        <option value="oldest">Oldest</option>
        <option value="time">From time</option>
        <option value="offset">From offset</option>
      </select>
      {from === "time" && (
        <input
          type="datetime-local"
          step="any"
          name="time"
          aria-label="Time"
          required
          defaultValue={at ? inputTime(Number(at)) : ""}
        />
      )}
      {from === "offset" && (
        <input name="offset" aria-label="Offset" placeholder="Offset" pattern="\d+" required defaultValue={at ?? ""} />
      )}
      <button type="submit">Show</button>
      <button type="button" aria-expanded={hasOptions} onClick={() => setOptions(!hasOptions)}>
        Options
      </button>
      <button
        type="button"
        class="end live"
        aria-pressed={isLive}
        onClick={(event) => apply(event.currentTarget.form, isLive ? null : true)}
      >
        Live tail
      </button>
      <div class="toolbar options" hidden={!hasOptions}>
        <input
          name="filter"
          class="mono"
          aria-label="Filter expression"
          placeholder={'Filter in CEL: value.total > 100 && key.startsWith("eu-")'}
          title="Variables: key, value, headers, partition, offset, timestamp"
          spellcheck={false}
          autocapitalize="off"
          defaultValue={query.get("filter") ?? ""}
        />
        <input
          type="number"
          min={0}
          name="partition"
          aria-label="Partition"
          placeholder="All partitions"
          defaultValue={query.get("partition") ?? ""}
        />
        <DecoderChoice part="Key" query={query} />
        <DecoderChoice part="Value" query={query} />
      </div>
    </form>
  );
}

/** Where reading forward starts; nothing for the newest records. */
function startOf(query: URLSearchParams): Parameters | undefined {
  const from = query.get("from");
  if (query.has("cursor")) return { cursor: query.get("cursor") };
  if (from === "time" || from === "offset") return { [from]: query.get("at") };
  return from === "oldest" ? { offset: "earliest" } : undefined;
}

/** Throws if the filter is invalid. */
function selectionOf(topic: string, query: URLSearchParams): Selection {
  return {
    topic,
    partition: query.get("partition"),
    decoding: new Decoding({ key: query.get("key"), value: query.get("value") }),
    filter: new Filter(query.get("search"), query.get("filter")),
  };
}

interface View {
  records: ShownRecord[];
  selection?: Selection;
  error?: Error;
  /** What is being done; nothing once reading has ended. */
  activity?: string;
  hasSkipped?: boolean;
  /** Where reading forward continues. */
  cursor?: string;
  /** Continues a search towards the start. */
  older?: () => void;
}

/** Reads what the query selects. `show` gets each change, also after `older` is called. */
async function read(
  reader: Reader,
  query: URLSearchParams,
  partitions: number,
  show: (change: Partial<View>) => void,
): Promise<void> {
  if (query.has("live")) {
    return reader.tail(partitions, (records, hasSkipped) => show({ records, hasSkipped, activity: undefined }));
  }
  const records: ShownRecord[] = [];
  const take = (record: ShownRecord): number => records.push(record);
  const start = startOf(query);
  if (start) {
    const { end, cursor } = await reader.forward(start, SHOWN, take, () => show({ records }));
    return show({ records, cursor: end ? undefined : cursor, activity: undefined });
  }
  if (!reader.selection.filter.isActive) {
    return show({ records: (await reader.newest(partitions)).records, activity: undefined });
  }
  const search = await reader.backward();
  const progress = (): void => {
    const activity = `Searched ${count(search.total - search.left)} of ${count(search.total)} offsets…`;
    show({ records, activity, older: undefined });
  };
  const next = async (): Promise<void> => {
    await search.next(SHOWN, take, progress);
    const older = (): Promise<void> => next().catch((error: Error) => show({ error, activity: undefined }));
    show({ records, activity: undefined, older: search.isAtStart ? undefined : older });
  };
  return next();
}

/** Reads the records again, because those on the page may be cut. */
function ExportRecords({ topic, query }: { topic: string; query: URLSearchParams }): VNode {
  const controller = useRef(new AbortController());
  const cancel = (): void => {
    controller.current.abort();
    controller.current = new AbortController();
  };
  useEffect(() => cancel, []);
  const run = async ({ format = "", limit }: Values): Promise<void> => {
    const wanted = Number(limit);
    if (wanted > EXPORTED_MAX) throw new Error(`A file has at most ${count(EXPORTED_MAX)} records.`);
    const file = new Export(FORMATS[format as keyof typeof FORMATS]);
    const reader = new Reader(selectionOf(topic, query), controller.current.signal, true);
    const start = startOf(query);
    if (start) await reader.forward(start, wanted, (record) => file.add(record));
    else await (await reader.backward()).next(wanted, (record) => file.add(record));
    file.download(`${topic}.${format.toLowerCase()}`);
  };
  return (
    <Action label="Export" title={`Export records of ${topic}`} verb="Download" run={run} closed={cancel}>
      <div class="row">
        <Choice label="Format" name="format" options={Object.keys(FORMATS)} />
        <Field label="Most records" name="limit" type="number" min={1} defaultValue="1000" required />
      </div>
      <p class="muted">The start, search, filter and decoders of the page apply. Values are not cut.</p>
      <p class="muted">
        XLSX keeps text as text in a spreadsheet. CSV changes values: it inserts apostrophes, also inside a value,
        wherever a spreadsheet could run a formula or change a number. JSON can be produced again.
      </p>
    </Action>
  );
}

/** Says which records a search may have missed. */
function Omissions({ filter: { hasUndecoded, failure } }: { filter: Filter }): VNode {
  return (
    <>
      {failure && <p class="warn">The filter failed for some records, which are left out: {failure}</p>}
      {hasUndecoded && (
        <p class="warn">Some records start with a schema id but could not be decoded, so they may be left out.</p>
      )}
    </>
  );
}

export function Records({ topic, partitions }: { topic: string; partitions: number }): VNode {
  const { query } = useRoute();
  const parameters = query.toString();
  const [round, setRound] = useState(0);
  const [view, setView] = useState<View>({ records: [], activity: "Reading…" });
  const stop = useRef<() => void>(undefined);
  useEffect(() => {
    const controller = new AbortController();
    const show = (change: Partial<View>): void => {
      if (!controller.signal.aborted) setView((last) => ({ ...last, ...change }));
    };
    stop.current = () => {
      show({ activity: undefined, error: new Error("The search was stopped before its end.") });
      controller.abort();
    };
    const start = async (): Promise<void> => {
      const wanted = new URLSearchParams(parameters);
      const selection = selectionOf(topic, wanted);
      show({ selection });
      await read(new Reader(selection, controller.signal), wanted, partitions, show);
    };
    setView({ records: [], activity: "Reading…" });
    start().catch((error: Error) => show({ error, activity: undefined }));
    return () => controller.abort();
  }, [topic, partitions, parameters, round]);
  const { records, selection, error, activity, cursor, older } = view;
  const isFiltered = selection?.filter.isActive;
  return (
    <>
      <Filters key={parameters} query={query} submitted={() => setRound(round + 1)} />
      <Alert error={error} />
      {view.hasSkipped && <p class="muted">Records arrive faster than they can be shown, so some are left out.</p>}
      {selection && <Omissions filter={selection.filter} />}
      {(activity || records.length > 0) && (
        <div class="toolbar outcome">
          <span class="muted">{activity ?? counted(records.length, isFiltered ? "matching record" : "record")}</span>
          {activity && isFiltered && (
            <button type="button" onClick={() => stop.current?.()}>
              Stop
            </button>
          )}
          {records.length > 0 && <ExportRecords topic={topic} query={query} />}
        </div>
      )}
      {selection && records.length > 0 && (
        <div class="card scroll records">
          <div class="heading">
            <span>Time</span>
            <span class="number">Partition</span>
            <span class="number">Offset</span>
            <span>Key</span>
            <span>Value</span>
          </div>
          {records.map((record) => (
            <Row key={`${record.stored.partition}-${record.stored.offset}`} selection={selection} record={record} />
          ))}
        </div>
      )}
      {records.length === 0 && !activity && !error && (
        <Empty title={query.has("live") ? "Waiting for records" : "No records"}>
          {isFiltered || startOf(query) ? "Change the search, the filter or the start." : "Choose Produce to send one."}
        </Empty>
      )}
      {cursor && (
        <a href={withQuery(path`#/topics/${topic}`, { ...Object.fromEntries(query), cursor })}>Next records</a>
      )}
      {older && (
        <div class="actions">
          <button type="button" onClick={older}>
            Older records
          </button>
        </div>
      )}
    </>
  );
}
