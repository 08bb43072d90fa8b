// The dialogs that start and end rebalances, drains and maintenance.

import type { ComponentChildren, VNode } from "preact";
import { inConsoleTerms } from "../advice";
import { type Int, request } from "../api";
import { count, counted, size } from "../format";
import { Action, Confirmation, type Values } from "./action";
import { type Move, Moves } from "./moves";

interface Plan {
  total: number;
  bytes: Int;
  moves: Move[];
  stalls: string[];
  refusal: string | null;
  /** The minimum replication factor of a rebalance, whose default depends on the brokers that are up. */
  replicas?: number;
}

interface Changes {
  /** Gets the warnings of the request. */
  changed: (warnings?: string[]) => void;
}

function PlanDetails({ total, bytes, moves, stalls }: Plan): VNode {
  return (
    <>
      {stalls.map((stall) => (
        <p key={stall} class="alert">
          {inConsoleTerms(stall)}
        </p>
      ))}
      <p role="status">
        {total > 0
          ? `The plan has ${counted(total, "move")}, with ${size(bytes)} to copy.`
          : `No move is ${stalls.length > 0 ? "possible now" : "needed"}.`}
        {total > moves.length && ` The first ${count(moves.length)} are listed.`} Nothing has changed yet.
      </p>
      {total > 0 && <Moves moves={moves} isPlan />}
    </>
  );
}

interface PlannedProps extends Changes {
  label: string;
  title: string;
  route: string;
  primary?: boolean;
  /** The label of the one checkbox, and the fields that it adds to the request. */
  option: [string, object];
  children: ComponentChildren;
}

/** Shows the plan first, and then starts the request for which it was made. */
function Planned({ label, title, route, primary, option, changed, children }: PlannedProps): VNode {
  const run = async (values: Values): Promise<Confirmation> => {
    const body = values.option ? option[1] : {};
    const plan = await request<Plan>("POST", route, { ...body, dry_run: true });
    if (plan.refusal) throw new Error(plan.refusal);
    const start = async (): Promise<string> => {
      await request("POST", route, { ...body, replicas: plan.replicas });
      return `Started the ${label.toLowerCase()}.`;
    };
    return new Confirmation({ details: <PlanDetails {...plan} />, verb: "Start", run: start });
  };
  return (
    <Action label={label} title={title} primary={primary} verb="Plan" onlyReads run={run} done={() => changed()}>
      <p>{children}</p>
      <label class="check">
        <input type="checkbox" name="option" /> {option[0]}
      </label>
    </Action>
  );
}

interface EndProps extends Changes {
  label: string;
  title: string;
  route: string;
  outcome: string;
  children: ComponentChildren;
}

function End({ label, title, route, outcome, changed, children }: EndProps): VNode {
  return (
    <Action
      label={label}
      title={title}
      verb="Confirm"
      run={() => request("DELETE", route)}
      outcome={outcome}
      done={() => changed()}
    >
      <p>{children}</p>
    </Action>
  );
}

export function Rebalance({ isRunning, changed }: { isRunning: boolean } & Changes): VNode {
  const common = { route: "cluster/rebalance", changed };
  return isRunning ? (
    <End label="Cancel rebalance" title="Cancel the rebalance?" outcome="Canceled the rebalance." {...common}>
      The running moves finish, and no others start.
    </End>
  ) : (
    <Planned
      label="Rebalance"
      title="Rebalance the cluster"
      primary
      option={["Keep every replication factor", { replicas: 1 }]}
      {...common}
    >
      This evens out replicas, bytes and preferred leaders, also of partitions that were placed by hand. With three or
      more brokers, topics that have fewer than three replicas get three.
    </Planned>
  );
}

interface BrokerProps extends Changes {
  id: number;
  isOn: boolean;
}

export function Drain({ id, isOn, changed }: BrokerProps): VNode {
  const common = { route: `brokers/${id}/drain`, changed };
  return isOn ? (
    <End
      label="End drain"
      title={`End the drain of broker ${id}?`}
      outcome={`Ended the drain of broker ${id}.`}
      {...common}
    >
      The running moves finish, and the broker accepts replicas again. A rebalance gives it existing partitions.
    </End>
  ) : (
    <Planned
      label="Drain"
      title={`Drain broker ${id}`}
      option={["Allow fewer replicas if too few brokers remain", { fewer_replicas: true }]}
      {...common}
    >
      All its replicas move to other brokers, and it gets no new ones. <code>thalweg cluster remove {id}</code> then
      removes it.
    </Planned>
  );
}

export function Maintenance({ id, isOn, changed }: BrokerProps): VNode {
  const route = `brokers/${id}/maintenance`;
  const begin = async (): Promise<void> => changed((await request<{ warnings: string[] }>("POST", route)).warnings);
  return isOn ? (
    <End
      label="End maintenance"
      title={`End the maintenance of broker ${id}?`}
      outcome={`Ended the maintenance of broker ${id}.`}
      route={route}
      changed={changed}
    >
      It leads its partitions again.
    </End>
  ) : (
    <Action
      label="Maintenance"
      title={`Put broker ${id} into maintenance?`}
      verb="Confirm"
      run={begin}
      outcome={`Broker ${id} hands over its leaderships.`}
    >
      <p>
        It hands over its leaderships and keeps its replicas, however long it is down. You can stop it once its state is
        “maintenance”.
      </p>
    </Action>
  );
}
