// What was planned when a job was last deployed: the change to its state, and its operators.

import type { VNode } from "preact";
import { path } from "../api";
import { Empty, Loaded } from "../components/page";
import { FlowCommand } from "../components/pool";
import { inPool } from "../pool";
import { useOnce } from "../resource";

interface DeployedPlan {
  steps: string[];
  operators: string[];
}

function Lines({ title, lines }: { title: string; lines: string[] }): VNode | null {
  return lines.length > 0 ? (
    <>
      <h2>{title}</h2>
      <pre class="card padded">{lines.join("\n")}</pre>
    </>
  ) : null;
}

/** It is requested only for this tab, because it quotes the script and needs the same right. */
export function Plan({ job }: { job: string }): VNode {
  return (
    <Loaded from={useOnce<DeployedPlan | null>(inPool(path`jobs/${job}/plan`))}>
      {(plan) =>
        plan?.steps[0] || plan?.operators[0] ? (
          <>
            <Lines title="Changes of the last deployment" lines={plan.steps} />
            <Lines title="Operators and expressions" lines={plan.operators} />
          </>
        ) : (
          <Empty title="No stored plan">
            <FlowCommand words={`explain ${job}`} /> shows what the job does.
          </Empty>
        )
      }
    </Loaded>
  );
}
