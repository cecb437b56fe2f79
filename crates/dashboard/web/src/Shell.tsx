import {
  Alert,
  Anchor,
  AppShell,
  Burger,
  Group,
  NavLink,
  Text,
  useComputedColorScheme,
  useMantineColorScheme,
} from "@mantine/core";
import { useDisclosure, useDocumentTitle } from "@mantine/hooks";
import { LogOut, Moon, SearchX, Sun } from "lucide-react";
import { Fragment, useEffect, useState } from "react";
import { isUnreachable, logOut } from "./api/client";
import { useLiveRows, useServer } from "./api/queries";
import { ConfirmProvider } from "./components/Confirm";
import { IconButton } from "./components/controls";
import { Empty, ErrorBoundary } from "./components/states";
import { link, usePage, useRange } from "./lib/location";
import { ROUTES } from "./routes";

/** The navigation and the current page. */
export function Shell() {
  const page = usePage();
  const title = ROUTES.find((route) => route.path === page)?.title;
  const [menuOpen, menu] = useDisclosure();
  const [visited, setVisited] = useState([page]);
  if (!visited.includes(page)) setVisited([...visited, page]);
  useDocumentTitle(`${title ?? "Not found"} · Tidewater`);
  useEffect(() => {
    scrollTo(0, 0);
  }, [page]);
  const mounted = ROUTES.filter(({ path, persistent }) => (persistent ? visited.includes(path) : path === page));
  return (
    <AppShell navbar={{ width: 216, breakpoint: "sm", collapsed: { mobile: !menuOpen } }} padding={24}>
      <AppShell.Navbar p="sm">
        <Navigation onNavigate={menu.close} />
        <Account />
      </AppShell.Navbar>
      <AppShell.Main>
        <Burger hiddenFrom="sm" size="sm" mb="sm" aria-label="Open the menu" onClick={menu.open} />
        <ConnectionAlert />
        <ConfirmProvider>
          {mounted.map(({ path, view: View }) => (
            <div key={path} hidden={path !== page}>
              <ErrorBoundary>
                <View />
              </ErrorBoundary>
            </div>
          ))}
        </ConfirmProvider>
        {!title && (
          <Empty icon={SearchX} title="Page not found">
            Choose a page from the menu.
          </Empty>
        )}
      </AppShell.Main>
    </AppShell>
  );
}

function Navigation({ onNavigate }: { onNavigate: () => void }) {
  const page = usePage();
  // The links carry the range, so they are rendered again when it changes.
  useRange();
  return (
    <div className="navigation">
      <div className="brand">Tidewater</div>
      {ROUTES.map(({ path, title, icon: Icon, section }) => (
        <Fragment key={path}>
          {section && (
            <Text size="xs" c="dimmed" fw={500} px="sm" mt="lg" mb={4}>
              {section}
            </Text>
          )}
          <NavLink
            href={link(path)}
            label={title}
            leftSection={<Icon size={16} />}
            aria-current={path === page ? "page" : undefined}
            onClick={onNavigate}
          />
        </Fragment>
      ))}
    </div>
  );
}

function Account() {
  const server = useServer();
  const { setColorScheme } = useMantineColorScheme();
  const other = useComputedColorScheme() === "dark" ? "light" : "dark";
  return (
    <div className="account">
      <Group gap={2} wrap="nowrap">
        <Text size="sm" fw={550} truncate flex={1}>
          {server?.account}
        </Text>
        <IconButton
          icon={other === "dark" ? Moon : Sun}
          label={`Use the ${other} theme`}
          onClick={() => setColorScheme(other)}
        />
        <IconButton icon={LogOut} label="Log out" onClick={() => void logOut()} />
      </Group>
      <Text size="xs" c="dimmed" truncate title={server?.version}>
        {server?.version.replace(/^.*Tidewater-/, "")} ·{" "}
        <Anchor href="licenses.txt" target="_blank" inherit c="dimmed">
          Licenses
        </Anchor>
      </Text>
    </div>
  );
}

function ConnectionAlert() {
  return (
    isUnreachable(useLiveRows("server", []).error) && (
      <Alert color="red" mb="md" title="The server does not respond">
        The page shows the last data that it received, and keeps trying.
      </Alert>
    )
  );
}
