// What each broker holds, the balancer's moves, and the requests that start and end them.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { inConsoleTerms } from "../advice";
import type { Int } from "../api";
import { Drain, Maintenance, Rebalance } from "../components/balancer";
import { copiedShare, type Move, Moves } from "../components/moves";
import { Badge, Empty, Header, Loaded, Meter, Stats, Status } from "../components/page";
import { type Column, Table } from "../components/table";
import { count, counted, duration, percent, size } from "../format";
import { useResource } from "../resource";

/** Shares of a disk from which its use is shown as a warning, and as an alarm. */
const FULL = { warn: 0.8, bad: 0.9 };

interface NodeLoad {
  id: number;
  rack: string | null;
  state: string;
  cordoned: boolean;
  in_maintenance: boolean;
  replicas: number;
  leaders: number | null;
  bytes: Int | null;
  disk_used_bytes: Int | null;
  disk_total_bytes: Int | null;
}

export interface Balance {
  mode: string;
  rebalancing: boolean;
  moves_done: number;
  moves_left: number;
  bytes_left: Int;
  time_left_ms: Int | null;
  stalls: string[];
  nodes: NodeLoad[];
  moves: Move[];
}

const TONES: Record<string, "good" | "bad"> = { up: "good", down: "bad", dead: "bad" };

/** The use of a broker's disks, as `df` and the balancer count it. */
export function Fullness({ disk_used_bytes, disk_total_bytes }: Partial<NodeLoad>): VNode | string {
  if (!disk_total_bytes) return "–";
  const share = Number(disk_used_bytes) / Number(disk_total_bytes);
  const tone = share >= FULL.bad ? "bad" : share >= FULL.warn ? "warn" : undefined;
  return (
    <Meter label="Share of the disk in use" share={share} tone={tone}>
      {percent(share)} of {size(disk_total_bytes)}
    </Meter>
  );
}

function Brokers({ nodes, changed }: { nodes: NodeLoad[]; changed: (warnings?: string[]) => void }): VNode {
  const hasReplicas = nodes.some((of) => of.replicas > 0);
  const columns: Column<NodeLoad>[] = [
    ["Broker", (of) => <a href={`#/cluster/${of.id}`}>Broker {of.id}</a>, "", "id"],
    [
      "State",
      (of) => (
        <span class="links">
          <Status tone={TONES[of.state] ?? "warn"}>{of.state}</Status>
          {hasReplicas && of.replicas === 0 && <Badge tone="warn">{of.cordoned ? "drained" : "empty"}</Badge>}
        </span>
      ),
      "",
      "state",
    ],
    ["Rack", (of) => of.rack ?? "–", "wide", "rack"],
    ["Leaders", (of) => count(of.leaders), "number wide", "leaders"],
    ["Replicas", (of) => count(of.replicas), "number", "replicas"],
    ["Size", (of) => size(of.bytes), "number wide", "bytes"],
    ["Disk", Fullness, "wide"],
    [
      "",
      (of) => (
        <>
          <Maintenance id={of.id} isOn={of.in_maintenance} changed={changed} />
          <Drain id={of.id} isOn={of.cordoned} changed={changed} />
          {of.state === "cordoned" && of.replicas > 0 && <Drain id={of.id} isOn={false} changed={changed} />}
        </>
      ),
      "buttons",
    ],
  ];
  return <Table rows={nodes} columns={columns} id={(node) => node.id} />;
}

function Progress({ moves, moves_done, moves_left }: Balance): VNode {
  const done = moves.reduce((sum, move) => sum + copiedShare(move), moves_done);
  return (
    <div class="card padded overall">
      <Meter label="All moves" share={done / (moves_done + moves_left)}>
        {count(moves_done)} of {counted(moves_done + moves_left, "move")} done
      </Meter>
    </div>
  );
}

export function BalancePage(): VNode {
  const balance = useResource<Balance>("cluster/balance");
  const [warnings, setWarnings] = useState<string[]>([]);
  const changed = (latest: string[] = []): void => {
    setWarnings(latest);
    balance.reload();
  };
  return (
    <>
      <Header title="Balance" badge={balance.data?.rebalancing && <Badge tone="warn">Rebalancing</Badge>}>
        {balance.data && <Rebalance isRunning={balance.data.rebalancing} changed={changed} />}
      </Header>
      <Loaded from={balance}>
        {(of) => (
          <>
            {[...warnings, ...of.stalls].map((text) => (
              <p key={text} class="alert">
                {inConsoleTerms(text)}
              </p>
            ))}
            <Stats
              values={{
                Mode: of.mode,
                "Moves done": count(of.moves_done),
                "Moves left": count(of.moves_left),
                "Left to copy": size(of.bytes_left),
                "Time left": of.moves_left > 0 && of.time_left_ms !== null ? duration(Number(of.time_left_ms)) : "–",
              }}
            />
            <Brokers nodes={of.nodes} changed={changed} />
            <h2>Moves</h2>
            {of.moves_left > 0 ? (
              <>
                <Progress {...of} />
                <Moves moves={of.moves} />
                {of.moves_left > of.moves.length && (
                  <p class="muted">
                    The other {counted(of.moves_left - of.moves.length, "move")} appear when their turn comes.
                  </p>
                )}
              </>
            ) : (
              <Empty title="Nothing is moving">Rebalance shows a plan before it changes anything.</Empty>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}
