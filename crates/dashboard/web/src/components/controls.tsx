import { ActionIcon, SegmentedControl, TextInput } from "@mantine/core";
import { useDebouncedValue } from "@mantine/hooks";
import { Pause, Play, Search, type LucideIcon } from "lucide-react";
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
