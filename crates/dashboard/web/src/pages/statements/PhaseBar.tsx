import { Group, Progress, Stack } from "@mantine/core";
import type { Phases } from "../../api/rows";
import { Card, Swatch } from "../../components/layout";
import { duration } from "../../lib/format";
import { seriesColor } from "../../theme";

/** Shows where the time of an average execution went. */
export function PhaseBar({ phases, executions = 1 }: { phases: Phases; executions?: number }) {
  const { total, parsing, planning, lockWait, committing } = phases;
  const parts = [
    { name: "Parse", seconds: parsing, color: seriesColor(4) },
    { name: "Plan", seconds: planning, color: seriesColor(3) },
    {
      name: "Execute",
      seconds: Math.max(0, total - parsing - planning - lockWait - committing),
      color: seriesColor(0),
    },
    { name: "Lock wait", seconds: lockWait, color: seriesColor(1) },
    { name: "Commit", seconds: committing, color: seriesColor(2) },
  ];
  return (
    <Card title="Time by phase">
      <Stack px="md" pb="md" gap="sm">
        <Progress.Root size={10} aria-hidden>
          {parts.map(({ name, seconds, color }) => (
            <Progress.Section key={name} value={(100 * seconds) / total} color={color} />
          ))}
        </Progress.Root>
        <Group gap="lg" fz="sm">
          {parts.map(({ name, seconds, color }) => (
            <Group key={name} gap={6}>
              <Swatch color={color} />
              {name} <b>{duration(seconds / executions)}</b>
            </Group>
          ))}
        </Group>
      </Stack>
    </Card>
  );
}
