// The record browser.

import { Fragment, type VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Parameters, path, withQuery } from "../api";
import { Field, ONCE, type Values } from "../components/action";
import { Export, type Progress } from "../components/export";
import { Code } from "../components/json";
import { Alert, Badge, Empty } from "../components/page";
import { type Content, DECODER_NAMES, type ShownRecord } from "../decoding";
import { exportFile, type FormatName, RECORD_LAYOUT } from "../export";
import type { Filter } from "../filter";
import { count, counted, inputTime, size, time } from "../format";
import { type Direction, Merge } from "../merge";
import { isNewestFirst, pageBeyond, pageOf, selectionOf, startOf } from "../paging";
import { beyond, Reader, type Selection, SHOWN, type Tail } from "../reader";
import { setParameters, useRoute } from "../route";

const PREVIEW_CHARACTERS = 300;

function Shown({ content, whole }: { content: Content; whole?: boolean }): VNode {
  const { text, label, error } = content;
  if (text === null) return <i class="muted">null</i>;
  return (
    <span>
      {label && <Badge>{label}</Badge>} {whole ? <Code text={text} /> : text.slice(0, PREVIEW_CHARACTERS)}
      {whole && error && <span class="muted">It is not decoded: {error}</span>}
      {whole && content.whole && (
        <span class="muted">
          It also has {label ? "fields that its schema lacks" : "bytes that are not text"}. The decoder Hex shows them,
          and an export keeps them.
        </span>
      )}
    </span>
  );
}

function Details({ selection, listed }: { selection: Selection; listed: ShownRecord }): VNode {
  const [record, setRecord] = useState(listed);
  const [error, setError] = useState<Error>();
  const { partition, offset, value_bytes } = record.stored;
  const loadAll = (): Promise<void> =>
    new Reader(selection, new AbortController().signal).whole(record.stored).then(setRecord, setError);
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
          <button type="button" onClick={loadAll}>
            Show all {size(value_bytes)}
          </button>
        )}
        <a href={withQuery(path`#/topics/${selection.topic}`, { from: "offset", at: offset, partition })}>
          Link to this record
        </a>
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

function Filters({
  query,
  isLive,
  submitted,
}: {
  query: URLSearchParams;
  isLive: boolean;
  submitted: () => void;
}): VNode {
  const [from, setFrom] = useState(query.get("from") ?? "newest");
  const [hasOptions, setOptions] = useState(["filter", "partition", "key", "value"].some((name) => query.has(name)));
  const at = from === query.get("from") ? query.get("at") : null;
  const apply = (form: HTMLFormElement | null, live: true | null): void => {
    if (!form?.reportValidity()) return;
    const { offset, time, ...options } = Object.fromEntries(new FormData(form)) as Values;
    setParameters({
      ...options,
      live,
      from: live || from === "newest" ? null : from,
      at: live ? null : time ? new Date(time).getTime() : offset,
      older: null,
      newer: null,
    });
    submitted();
  };
  return (
    <form
      class="toolbar"
      onSubmit={(event) => {
        event.preventDefault();
        apply(event.currentTarget, isLive && from === "newest" ? true : null);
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

interface View extends Partial<Tail> {
  records: ShownRecord[];
  selection?: Selection;
  error?: Error;
  /** What is being done; nothing once reading has ended. */
  activity?: string;
  /** What the list lacks, although the user would expect it. */
  gaps?: string[];
  /** The parameters of the neighbouring pages. */
  pages?: Partial<Record<Direction, Parameters>>;
}

const lacking = (leaderless: number[]): string[] =>
  leaderless.length > 0
    ? [`These partitions have no leader, so their records are missing: ${leaderless.join(", ")}.`]
    : [];

/** Reads what the query selects. `show` gets each change, and what it has got at any time is a page without gaps. */
async function read(reader: Reader, query: URLSearchParams, show: (change: Partial<View>) => void): Promise<void> {
  const { extent, start } = await startOf(reader, query);
  const { ranges, leaderless } = extent;
  const gaps = lacking(leaderless);
  show({ gaps });
  if (query.has("live")) return reader.tail(extent, (tail) => show({ ...tail, activity: undefined }));

  const { origin, direction } = pageOf(query, start);
  const merge = new Merge(reader, beyond(ranges, origin, direction), direction, SHOWN);
  const found: ShownRecord[] = [];
  const showFound = (activity?: string): void => {
    const [low, high] = direction === "older" ? [merge.place, origin] : [origin, merge.place];
    show({
      records: isNewestFirst(query) === (direction === "older") ? [...found] : found.toReversed(),
      pages: { older: pageBeyond(ranges, low, "older"), newer: pageBeyond(ranges, high, "newer") },
      activity,
    });
  };
  const progress = (): void =>
    showFound(`Searched ${count(merge.total - merge.left)} of ${count(merge.total)} offsets…`);
  await merge.next(SHOWN, (record) => found.push(record), progress);

  const { partition, filter } = reader.selection;
  const isLink = origin === start && query.get("from") === "offset" && partition && !filter.isActive && ranges[0];
  if (isLink && String(found[0]?.stored.offset) !== String(start.get(Number(partition)))) {
    const causes = "It has been deleted or left out, or has not been written yet.";
    show({ gaps: [`Partition ${partition} has no record at offset ${query.get("at")}. ${causes}`] });
  }
  showFound();
}

/** Reads the records again, because those on the page are a part, and may be cut. */
function ExportRecords({ topic, query }: { topic: string; query: URLSearchParams }): VNode {
  const run = async (
    format: FormatName,
    { limit }: Values,
    signal: AbortSignal,
    show: (progress: Progress) => void,
  ) => {
    const wanted = limit ? Number(limit) : Number.POSITIVE_INFINITY;
    const reader = new Reader(selectionOf(topic, query), signal, true);
    const { extent, start } = await startOf(reader, query);
    if (extent.leaderless.length > 0) {
      throw new Error(`${lacking(extent.leaderless)} Start their brokers, or choose another partition under Options.`);
    }
    let ranges = isNewestFirst(query) ? extent.ranges : beyond(extent.ranges, start, "newer");
    if (isNewestFirst(query) && limit) {
      const newest = new Merge(reader, ranges, "older", wanted);
      await newest.next(wanted, () => {});
      ranges = beyond(ranges, newest.place, "newer");
    }
    const merge = new Merge(reader, ranges, "newer", wanted);
    const exported = await exportFile(topic, format, RECORD_LAYOUT, signal, ({ add, flush }) =>
      merge.next(wanted, add, async () => {
        const share = 1 - Number(merge.left) / Number(merge.total);
        show({ text: `${counted(await flush(), "record")} so far`, share });
      }),
    );
    return [`Exported ${counted(exported, "record")}.`, ...omissions(reader.selection.filter)].join(" ");
  };
  const at = query.get("at");
  const scope = { time: ` from ${time(Number(at))} on`, offset: ` from offset ${at} on` }[query.get("from") ?? ""];
  return (
    <Export title={`Export records of ${topic}`} formats={["JSON", "XLSX", "CSV"]} run={run}>
      <Field
        label={isNewestFirst(query) ? "Only the newest" : "Only the first"}
        name="limit"
        type="number"
        min={1}
        placeholder="all"
      />
      <p class="muted">
        The file has the records of all pages{scope}, oldest first and with whole values. The search, the filter and the
        decoders apply. JSON can be produced again, with the same values.
      </p>
    </Export>
  );
}

/** Says which records a search may have missed. */
function omissions({ hasUndecoded, failure }: Filter): string[] {
  const undecoded = "Some records start with a schema id but could not be decoded, so they may be left out.";
  return [
    ...(failure ? [`The filter failed for some records, which are left out: ${failure}`] : []),
    ...(hasUndecoded ? [undecoded] : []),
  ];
}

function Pages({ topic, query, pages }: { topic: string; query: URLSearchParams } & Pick<View, "pages">): VNode {
  const button = (direction: Direction, label: string): VNode | undefined => {
    const target = withQuery(path`#/topics/${topic}`, { ...Object.fromEntries(query), ...pages?.[direction] });
    return (
      pages?.[direction] && (
        <button key={direction} type="button" onClick={() => location.assign(target)} {...ONCE}>
          {label}
        </button>
      )
    );
  };
  const buttons = [button("older", "Older records"), button("newer", "Newer records")];
  return <div class="actions">{isNewestFirst(query) ? buttons.reverse() : buttons}</div>;
}

export function Records({ topic }: { topic: string }): VNode {
  const { query } = useRoute();
  const parameters = query.toString();
  const [round, setRound] = useState(0);
  const [view, setView] = useState<View>({ records: [], activity: "Reading…" });
  const stop = useRef<(error: Error) => void>(undefined);
  useLayoutEffect(() => {
    const controller = new AbortController();
    const show = (change: Partial<View>): void => {
      if (!controller.signal.aborted) setView((last) => ({ ...last, ...change }));
    };
    const end = (error: Error): void => {
      show({ error, activity: undefined, interruption: undefined });
      controller.abort();
    };
    stop.current = end;
    const start = async (): Promise<void> => {
      const wanted = new URLSearchParams(parameters);
      const selection = selectionOf(topic, wanted);
      show({ selection });
      await read(new Reader(selection, controller.signal), wanted, show);
    };
    setView({ records: [], activity: "Reading…" });
    start().catch(end);
    return () => controller.abort();
  }, [topic, parameters, round]);
  const { records, selection, error, activity, pages, gaps = [], interruption } = view;
  const isFiltered = selection?.filter.isActive;
  const isPart = Boolean(pages?.older || pages?.newer);
  const extent = isPart ? " on this page" : query.has("live") ? ", the newest" : "";
  const warnings = [
    ...gaps,
    ...(selection ? omissions(selection.filter) : []),
    ...(view.hasSkipped ? ["Records have arrived faster than they can be shown, so some were left out."] : []),
    ...(interruption ? [`The live tail is interrupted, and goes on when it can: ${interruption.message}`] : []),
  ];
  return (
    <>
      <Filters
        key={parameters}
        query={query}
        isLive={query.has("live") && !error}
        submitted={() => setRound(round + 1)}
      />
      <Alert error={error} />
      {warnings.map((text) => (
        <p key={text} class="warn">
          {text}
        </p>
      ))}
      {(activity || records.length > 0 || isPart) && (
        <div class="toolbar outcome">
          <span class="muted">
            {activity ?? counted(records.length, isFiltered ? "matching record" : "record") + extent}
          </span>
          {activity && (
            <button type="button" onClick={() => stop.current?.(new Error("The search was stopped before its end."))}>
              Stop
            </button>
          )}
          {(records.length > 0 || isPart) && <ExportRecords key="export" topic={topic} query={query} />}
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
      {records.length === 0 && !activity && !error && gaps.length === 0 && (
        <Empty
          title={query.has("live") ? "Waiting for records" : isPart ? "No records in this direction" : "No records"}
        >
          {isFiltered || isPart
            ? "Change the search, the filter or the start."
            : "Records appear here once they are committed."}
        </Empty>
      )}
      {!activity && <Pages topic={topic} query={query} pages={pages} />}
    </>
  );
}
