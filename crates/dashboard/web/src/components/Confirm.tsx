// Every change is confirmed first. The dialog lives above the pages, so that a refresh cannot change its target.

import { Alert, Button, Group, Modal, Notification, Stack, Text } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { createContext, useContext, useState, type ReactNode } from "react";
import { cache } from "../api/client";
import { execute } from "../api/editor";
import { SqlBlock } from "./Sql";

export interface Action {
  title: string;
  consequence: string;
  /** A statement, which the dialog shows, or a request. */
  run: string | (() => Promise<unknown>);
  destructive?: boolean;
}

const SUCCESS_MS = 5000;

const Propose = createContext<(action: Action) => void>(() => undefined);

export function ActionButton({ label, action }: { label: string; action: Action }) {
  const propose = useContext(Propose);
  return (
    <Button
      size="compact-sm"
      fz="xs"
      flex="none"
      variant={action.destructive ? "default" : "filled"}
      onClick={() => propose(action)}
    >
      {label}
    </Button>
  );
}

export function ConfirmProvider({ children }: { children: ReactNode }) {
  const [action, setAction] = useState<Action>();
  const [outcome, setOutcome] = useState<{ action: Action; error: Error | null }>();
  const change = useMutation({
    mutationFn: ({ run }: Action) => (typeof run === "string" ? execute(run) : run()),
    onSettled: (_, error, settled) => {
      setOutcome({ action: settled, error });
      if (!error) setAction((open) => (open === settled ? undefined : open));
      if (!error) setTimeout(() => setOutcome((shown) => (shown?.action === settled ? undefined : shown)), SUCCESS_MS);
      void cache.invalidateQueries();
    },
  });
  const running = change.isPending && change.variables === action;
  const close = () => setAction(undefined);
  return (
    <Propose value={setAction}>
      {children}
      <Modal
        opened={!!action}
        onClose={close}
        title={<b>{action?.title}</b>}
        size="lg"
        transitionProps={{ duration: 0 }}
      >
        {action && (
          <Stack>
            <Text>{action.consequence}</Text>
            {typeof action.run === "string" && <SqlBlock sql={action.run} />}
            {outcome?.action === action && outcome.error && <Alert color="red">{outcome.error.message}</Alert>}
            <Group justify="flex-end" gap="xs">
              <Button variant="default" onClick={close} data-autofocus>
                {running ? "Hide" : "Back"}
              </Button>
              <Button
                color={action.destructive ? "red" : undefined}
                loading={running}
                onClick={() => change.mutate(action)}
              >
                {action.title}
              </Button>
            </Group>
          </Stack>
        )}
      </Modal>
      {outcome && !action && (
        <Notification
          className="outcome"
          withBorder
          color={outcome.error ? "red" : "teal"}
          title={outcome.action.title}
          closeButtonProps={{ "aria-label": "Dismiss" }}
          onClose={() => setOutcome(undefined)}
        >
          {outcome.error?.message ?? "Done."}
        </Notification>
      )}
    </Propose>
  );
}
