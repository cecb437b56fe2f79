import { graphlib, layout, type EdgeLabel, type GraphLabel, type NodeLabel } from "@dagrejs/dagre";
import { Badge, Group, Text } from "@mantine/core";
import { SqlLine } from "../../components/Sql";
import { Warnings } from "../../components/states";
import { KillButton } from "./KillButton";
import type { Party, Waits } from "./waits";

const NODE = { width: 380, height: 96 };
const LABEL = { width: 170, height: 40 };
const EDGES_MAX = 50;

/** Draws the sessions that block others on the left, with an arrow from each waiter. */
export function WaitGraph({ waits: { parties, edges } }: { waits: Waits }) {
  const isIndirect = (edge: Waits["edges"][0]) => Number(parties.get(edge.holder)?.waiting);
  const shown = [...edges].sort((a, b) => isIndirect(a) - isIndirect(b)).slice(0, EDGES_MAX);
  const graph = new graphlib.Graph<GraphLabel, NodeLabel, EdgeLabel & { text: string }>();
  graph.setGraph({ rankdir: "LR", nodesep: 12, ranksep: 80, marginx: 16, marginy: 4 });
  for (const { holder, waiter, label } of shown) {
    graph.setNode(holder, { ...NODE }).setNode(waiter, { ...NODE });
    graph.setEdge(holder, waiter, { ...LABEL, labelpos: "c", text: label });
  }
  layout(graph);
  const lines = graph.edges().map((edge) => graph.edge(edge));
  return (
    <>
      {edges.length > EDGES_MAX && <Warnings messages={[`The graph shows ${EDGES_MAX} of ${edges.length} waits.`]} />}
      <div className="wait-graph">
        <svg width={graph.graph().width} height={graph.graph().height} aria-hidden>
          <marker id="arrow" markerWidth="7" markerHeight="6" refY="3" orient="auto">
            <path d="M7 0 0 3 7 6z" />
          </marker>
          {lines.map(({ points }, index) => (
            <polyline key={index} points={points?.map(({ x, y }) => `${x},${y}`).join(" ")} markerStart="url(#arrow)" />
          ))}
        </svg>
        {lines.map(({ x, y, text }, index) => (
          <div key={index} className="wait-label" title={text} style={{ left: x, top: y, maxWidth: LABEL.width }}>
            {text}
          </div>
        ))}
        {[...parties.values()]
          .filter(({ title }) => graph.hasNode(title))
          .map((party) => (
            <PartyBox key={party.title} party={party} at={graph.node(party.title)} />
          ))}
      </div>
    </>
  );
}

function PartyBox({ party: { title, session, sql, waiting }, at }: { party: Party; at: NodeLabel }) {
  return (
    <div
      role="group"
      aria-label={title}
      className="wait-party"
      data-waiting={waiting}
      style={{ ...NODE, left: at.x, top: at.y }}
    >
      <Group gap="xs" wrap="nowrap">
        <Text size="sm" fw={600} truncate>
          {title}
        </Text>
        <Badge color={waiting ? "orange" : "red"} mr="auto">
          {waiting ? "Waiting" : "Blocking"}
        </Badge>
        {session && <KillButton session={session} target="session" />}
      </Group>
      {session && (
        <Text size="xs" c="dimmed" truncate>
          {session.user} at {session.host}
          {!session.text && `, idle for ${session.seconds} s`}
        </Text>
      )}
      <SqlLine sql={sql ?? session?.text ?? ""} />
    </div>
  );
}
