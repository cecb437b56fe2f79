import { graphlib, layout, type EdgeLabel, type GraphLabel, type NodeLabel } from "@dagrejs/dagre";
import { Badge, Group, Stack, Text } from "@mantine/core";
import { useMediaQuery } from "@mantine/hooks";
import type { CSSProperties } from "react";
import { SqlLine } from "../../components/Sql";
import { Warnings } from "../../components/states";
import { groupBy } from "../../lib/collections";
import { duration } from "../../lib/format";
import { KillButton } from "./KillButton";
import { describeLock, edgeLabel, type Party, type Waits } from "./waits";

const NODE = { width: 380, height: 96 };
const LABEL = { width: 250, height: 40 };
const EDGES_MAX = 50;

type Edges = Waits["edges"];

export function WaitGraph({ waits: { edges } }: { waits: Waits }) {
  const isNarrow = useMediaQuery("(width < 82em)", false, { getInitialValueInEffect: false });
  const isIndirect = (edge: Edges[0]) => Number(edge.holder.waitsFor.length > 0);
  const shown = [...edges].sort((a, b) => isIndirect(a) - isIndirect(b)).slice(0, EDGES_MAX);
  return (
    <>
      {edges.length > EDGES_MAX && <Warnings messages={[`The graph shows ${EDGES_MAX} of ${edges.length} waits.`]} />}
      {isNarrow ? <Outline edges={shown} /> : <Diagram edges={shown} />}
    </>
  );
}

/** Draws the sessions that block others on the left, with an arrow from each waiter. */
function Diagram({ edges }: { edges: Edges }) {
  const graph = new graphlib.Graph<GraphLabel, NodeLabel, EdgeLabel & { text: string }>();
  graph.setGraph({ rankdir: "LR", nodesep: 12, ranksep: 60, marginx: 16, marginy: 4 });
  for (const { holder, waiter, wait } of edges) {
    graph.setNode(holder.title, { ...NODE }).setNode(waiter.title, { ...NODE });
    graph.setEdge(holder.title, waiter.title, { ...LABEL, labelpos: "c", text: edgeLabel(wait) });
  }
  layout(graph);
  const lines = graph.edges().map((edge) => graph.edge(edge));
  const parties = [...new Set(edges.flatMap(({ holder, waiter }) => [holder, waiter]))];
  return (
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
      {parties.map((party) => {
        const { x, y } = graph.node(party.title);
        return <PartyBox key={party.title} party={party} style={{ ...NODE, left: x, top: y }} />;
      })}
    </div>
  );
}

/** Lists each blocker above its waiters, for a window that is too narrow for two columns. */
function Outline({ edges }: { edges: Edges }) {
  return (
    <Stack px="md" pb="md" gap="md">
      {[...groupBy(edges, (edge) => edge.holder)].map(([holder, blocked]) => (
        <div key={holder.title}>
          <PartyBox party={holder} />
          {blocked.map(({ waiter, wait }, index) => (
            <div key={index} className="wait-branch">
              <Text size="xs" py={6}>
                {describeLock(wait)}
                {wait.seconds !== null && `, ${duration(wait.seconds)}`}
              </Text>
              <PartyBox party={waiter} />
            </div>
          ))}
        </div>
      ))}
    </Stack>
  );
}

function PartyBox({ party, style }: { party: Party; style?: CSSProperties }) {
  const { title, session, user, host, sql, idle } = party;
  const waiting = party.waitsFor.length > 0;
  return (
    <div role="group" aria-label={title} className="wait-party" data-waiting={waiting} style={style}>
      <Group gap="xs" wrap="nowrap">
        <Text size="sm" fw={600} truncate>
          {title}
        </Text>
        <Badge color={waiting ? "orange" : "red"} mr="auto" flex="none">
          {waiting ? "Waiting" : "Blocking"}
        </Badge>
        {session && user && <KillButton session={{ id: session, user, host }} target="session" />}
      </Group>
      {user && (
        <Text size="xs" c="dimmed" truncate>
          {user}
          {host && ` at ${host}`}
          {idle !== null && `, idle for ${duration(idle)}`}
        </Text>
      )}
      <SqlLine sql={sql ?? ""} />
    </div>
  );
}
