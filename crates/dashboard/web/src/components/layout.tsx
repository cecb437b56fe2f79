import { Anchor, Group, Progress, Stack, Text } from "@mantine/core";
import type { ReactNode } from "react";
import { link } from "../lib/location";

interface SectionProps {
  title: string;
  description?: ReactNode;
  actions?: ReactNode;
  children: ReactNode;
}

export function Page({
  title,
  description,
  actions,
  parent,
  children,
}: SectionProps & { parent?: [page: string, title: string] }) {
  return (
    <Stack>
      <Group component="header" justify="space-between">
        <div>
          <h1>
            {parent && (
              <>
                <Anchor href={link(parent[0])} inherit c="dimmed">
                  {parent[1]}
                </Anchor>
                {" / "}
              </>
            )}
            {title}
          </h1>
          <Text size="sm" c="dimmed">
            {description}
          </Text>
        </div>
        <Group gap="xs">{actions}</Group>
      </Group>
      {children}
    </Stack>
  );
}

export function Card({ title, description, actions, children }: SectionProps) {
  return (
    <section className="card" aria-label={title}>
      <Group justify="space-between" px="md" py="sm" gap="xs">
        <div>
          <h2>{title}</h2>
          {description && (
            <Text size="xs" c="dimmed">
              {description}
            </Text>
          )}
        </div>
        <Group gap="xs">{actions}</Group>
      </Group>
      {children}
    </section>
  );
}

/** A row of headline figures, by label. */
export function Figures({ values }: { values: Record<string, string> }) {
  return (
    <dl className="card figures">
      {Object.entries(values).map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** A value beside a bar that shows its share of a whole. */
export function ShareBar({ share, label, color = "blue.5" }: { share: number; label: string; color?: string }) {
  return (
    <Group gap="xs" wrap="nowrap" justify="flex-end">
      {label}
      <Progress value={share * 100 || 0} color={color} size={6} w={64} flex="none" aria-hidden />
    </Group>
  );
}

export const Swatch = ({ color }: { color: string }) => <span className="swatch" style={{ background: color }} />;
