import { Badge, Group, Text, Tree, getTreeExpandedState, useTree, type TreeNodeData } from "@mantine/core";
import { ChevronDown, ChevronRight, Dot, Network } from "lucide-react";
import { useMemo } from "react";
import { max } from "../lib/collections";
import { count } from "../lib/format";
import { isMisestimated, type Operator } from "../lib/plan";
import { ShareBar } from "./layout";
import { Empty } from "./states";

export function PlanTree({ operators }: { operators: Operator[] }) {
  if (operators.length === 0) {
    return (
      <Empty icon={Network} title="No plan was recorded">
        Only statements that read tables have a plan.
      </Empty>
    );
  }
  const depths = operators.map((operator) => operator.depth).join();
  return <OperatorTree key={depths} depths={depths} operators={operators} />;
}

/** Nests the positions of operators, which are listed depth first. */
function nest(depths: number[]): TreeNodeData[] {
  const roots: TreeNodeData[] = [];
  const lastAtDepth: TreeNodeData[] = [];
  depths.forEach((depth, position) => {
    const node = { value: String(position), label: "" };
    const parent = lastAtDepth[depth - 1];
    (parent ? (parent.children ??= []) : roots).push(node);
    lastAtDepth[depth] = node;
  });
  return roots;
}

function OperatorTree({ depths, operators }: { depths: string; operators: Operator[] }) {
  const data = useMemo(() => nest(depths.split(",").map(Number)), [depths]);
  const tree = useTree({ initialExpandedState: getTreeExpandedState(data, "*") });
  const most = max(operators, ({ estimated, actual }) => Math.max(estimated ?? 0, actual ?? 0));
  return (
    <div className="plan">
      <div className="plan-row plan-heading">
        <span />
        <span>Operator</span>
        <span>Estimated rows</span>
        <span>Actual rows</span>
      </div>
      <Tree
        data={data}
        tree={tree}
        aria-label="Plan"
        renderNode={({ node, expanded, hasChildren, elementProps }) => {
          const operator = operators[Number(node.value)];
          const Icon = hasChildren ? (expanded ? ChevronDown : ChevronRight) : Dot;
          return (
            operator && (
              <div className="plan-row" onClick={elementProps.onClick}>
                <Icon size={16} />
                <Description operator={operator} />
                <ShareBar share={(operator.estimated ?? 0) / most} label={count(operator.estimated)} color="gray.5" />
                <ShareBar share={(operator.actual ?? 0) / most} label={count(operator.actual)} />
              </div>
            )
          );
        }}
      />
    </div>
  );
}

function Description({ operator }: { operator: Operator }) {
  return (
    <div>
      <Group gap={8}>
        <Text size="sm" fw={600}>
          {operator.name.replace(/_\d+/, " ")}
        </Text>
        {operator.object}
        {operator.task.startsWith("cop") && <Badge color="gray">In store</Badge>}
        {operator.task.startsWith("mpp") && <Badge color="gray">MPP</Badge>}
        {operator.name.includes("FullScan") && <Badge color="orange">Full scan</Badge>}
        {operator.details.includes("stats:pseudo") && <Badge color="yellow">No statistics</Badge>}
        {isMisestimated(operator) && <Badge color="red">Misestimated</Badge>}
      </Group>
      <Text size="xs" c="dimmed" ff="monospace">
        {[operator.details, operator.execution].filter(Boolean).join(" · ")}
      </Text>
    </div>
  );
}
