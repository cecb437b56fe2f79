import "@mantine/core/styles.css";
import "uplot/dist/uPlot.min.css";
import "./styles/base.css";
import "./styles/components.css";
import "./styles/pages.css";

import { MantineProvider } from "@mantine/core";
import { QueryClientProvider } from "@tanstack/react-query";
import { createRoot } from "react-dom/client";
import { cache, useToken } from "./api/client";
import { Login } from "./Login";
import { Shell } from "./Shell";
import { styleNonce, theme } from "./theme";

function App() {
  const token = useToken();
  return (
    <MantineProvider theme={theme} defaultColorScheme="auto" getStyleNonce={() => styleNonce}>
      <QueryClientProvider client={cache}>{token ? <Shell key={token} /> : <Login />}</QueryClientProvider>
    </MantineProvider>
  );
}

createRoot(document.getElementById("root") ?? document.body).render(<App />);
