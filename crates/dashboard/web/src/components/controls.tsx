import { ActionIcon, Button, SegmentedControl, TextInput } from "@mantine/core";
import { useDebouncedValue } from "@mantine/hooks";
import { useIsFetching } from "@tanstack/react-query";
import { Pause, Play, RefreshCw, Search, type LucideIcon } from "lucide-react";
import { cache } from "../api/client";
import { useParameter, useRangeChoice } from "../lib/location";

export function IconButton({ icon: Icon, label, onClick }: { icon: LucideIcon; label: string; onClick: () => void }) {
  return (
    <ActionIcon variant="subtle" color="gray" c="dimmed" aria-label={label} title={label} onClick={onClick}>
      <Icon size={15} />
    </ActionIcon>
  );
}

export function PauseButton() {
  const [paused, setPaused] = useParameter("paused");
  return (
    <IconButton
      icon={paused ? Play : Pause}
      label={paused ? "Resume updates" : "Pause updates"}
      onClick={() => setPaused(paused ? "" : "1")}
    />
  );
}

/** For pages whose queries are too expensive to repeat on their own. */
export function RefreshButton() {
  // Every page polls the server's clock.
  const loading = useIsFetching({ predicate: ({ queryKey }) => queryKey[0] !== "server" }) > 0;
  return (
    <Button
      variant="default"
      leftSection={<RefreshCw size={14} />}
      loading={loading}
      onClick={() => void cache.invalidateQueries()}
    >
      Refresh
    </Button>
  );
}

export function RangePicker() {
  return (
    <>
      <SegmentedControl aria-label="Time range" {...useRangeChoice()} />
      <PauseButton />
    </>
  );
}

export function SearchBox({ label }: { label: string }) {
  const [search, setSearch] = useParameter("search");
  return (
    <TextInput
      type="search"
      size="xs"
      w={260}
      maw="100%"
      maxLength={500}
      aria-label={label}
      placeholder={label}
      leftSection={<Search size={14} />}
      value={search}
      onChange={(event) => setSearch(event.target.value)}
    />
  );
}

/** The text of the page's SearchBox, once the user pauses typing. */
export const useSearch = () => useDebouncedValue(useParameter("search")[0].trim(), 200)[0];
