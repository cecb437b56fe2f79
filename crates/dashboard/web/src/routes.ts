import {
  ArrowRightLeft,
  Cpu,
  Flame,
  Gauge,
  GitCommitHorizontal,
  Grid3x3,
  Lightbulb,
  ListChecks,
  ListOrdered,
  LockKeyhole,
  Network,
  Scale,
  Server,
  SquareTerminal,
  Table2,
  Timer,
  type LucideIcon,
} from "lucide-react";
import type { ComponentType } from "react";
import { Advice } from "./pages/advice/Advice";
import { Cluster } from "./pages/cluster/Cluster";
import { HeatMap } from "./pages/heatmap/HeatMap";
import { Jobs } from "./pages/Jobs";
import { MppTasks } from "./pages/MppTasks";
import { Overview } from "./pages/overview/Overview";
import { Profile } from "./pages/profile/Profile";
import { Replication } from "./pages/Replication";
import { ResourceGroups } from "./pages/ResourceGroups";
import { Sessions } from "./pages/sessions/Sessions";
import { SqlPage } from "./pages/sql/SqlPage";
import { SlowQueries } from "./pages/statements/SlowQueries";
import { Statements } from "./pages/statements/Statements";
import { Tables } from "./pages/tables/Tables";
import { TopSql } from "./pages/TopSql";
import { Transactions } from "./pages/transactions/Transactions";

interface Route {
  path: string;
  title: string;
  icon: LucideIcon;
  view: ComponentType;
  /** Starts a section of the navigation. */
  section?: string;
  /** Stays mounted after the user leaves, so that its work continues. */
  persistent?: true;
}

export const ROUTES: Route[] = [
  { path: "overview", title: "Overview", icon: Gauge, view: Overview },
  { path: "statements", title: "Statements", icon: ListOrdered, view: Statements, section: "Workload" },
  { path: "slow-queries", title: "Slow queries", icon: Timer, view: SlowQueries },
  { path: "top-sql", title: "Top SQL", icon: Cpu, view: TopSql },
  { path: "mpp", title: "MPP tasks", icon: Network, view: MppTasks },
  { path: "resource-groups", title: "Resource groups", icon: Scale, view: ResourceGroups },
  { path: "heat-map", title: "Key heat map", icon: Grid3x3, view: HeatMap },
  { path: "tables", title: "Tables", icon: Table2, view: Tables },
  { path: "advice", title: "Advice", icon: Lightbulb, view: Advice },
  { path: "sessions", title: "Sessions and locks", icon: LockKeyhole, view: Sessions, section: "Operations" },
  { path: "transactions", title: "Transactions", icon: GitCommitHorizontal, view: Transactions },
  { path: "jobs", title: "Jobs", icon: ListChecks, view: Jobs },
  { path: "cluster", title: "Cluster", icon: Server, view: Cluster },
  { path: "replication", title: "Replication", icon: ArrowRightLeft, view: Replication },
  { path: "sql", title: "SQL", icon: SquareTerminal, view: SqlPage, section: "Tools", persistent: true },
  { path: "profile", title: "Profile", icon: Flame, view: Profile, persistent: true },
];
