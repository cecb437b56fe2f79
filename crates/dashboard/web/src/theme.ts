import { createTheme } from "@mantine/core";

/** The content security policy admits only style elements with this nonce. */
export const styleNonce = document.querySelector<HTMLElement>("link[nonce]")?.nonce ?? "";

const SERIES_COLORS = ["#2b8fe0", "#f09a2b", "#1db394", "#9370ef", "#e8609c", "#4cc3e0"];
export const OTHER_COLOR = "#8b97a8";
export const ERROR_COLOR = "#e5484d";

export const seriesColor = (index: number) => SERIES_COLORS[index % SERIES_COLORS.length] ?? OTHER_COLOR;

export const theme = createTheme({
  primaryColor: "blue",
  primaryShade: 8,
  defaultRadius: 6,
  respectReducedMotion: true,
  fontFamily: "Inter, system-ui, sans-serif",
  fontFamilyMonospace: '"JetBrains Mono", ui-monospace, monospace',
  fontSizes: { xs: "0.75rem", sm: "0.8125rem", md: "0.875rem" },
  colors: {
    dark: [
      "#dde3ec",
      "#b8c1ce",
      "#94a0b2",
      "#69768a",
      "#2f3a4a",
      "#242e3c",
      "#1b2430",
      "#141b25",
      "#0e141c",
      "#090d13",
    ],
  },
  components: {
    Badge: { defaultProps: { variant: "light", radius: "sm", tt: "none", fw: 600, lts: 0, miw: "max-content" } },
    Button: { defaultProps: { size: "xs", fw: 550 } },
    // The scroll lock would add a style element without the nonce.
    Modal: { defaultProps: { lockScroll: false, centered: true, closeButtonProps: { "aria-label": "Close" } } },
    SegmentedControl: {
      defaultProps: { size: "xs", withItemsBorders: false },
      styles: { label: { padding: "3px 10px" } },
    },
    Skeleton: { defaultProps: { animate: false, opacity: 0.5 } },
  },
});
