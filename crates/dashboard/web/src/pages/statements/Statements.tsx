import { RangePicker, SearchBox, useSearch } from "../../components/controls";
import { Card, Page } from "../../components/layout";
import { RecordingNotes } from "../../components/states";
import { useParameter } from "../../lib/location";
import { StatementDetail } from "./StatementDetail";
import { FailingStatements } from "./StatementErrors";
import { StatementTable } from "./StatementTable";

export function Statements() {
  const [digest] = useParameter("digest");
  const search = useSearch();
  if (digest) return <StatementDetail key={digest} digest={digest} />;
  return (
    <Page
      title="Statements"
      description="Statements that differ only in their values are counted together."
      actions={<RangePicker />}
    >
      <RecordingNotes />
      {!search && <FailingStatements />}
      <Card
        title="By total time"
        description="Up to 3,000 statements. Totals cover whole summary windows; rows are per execution."
        actions={<SearchBox label="Search SQL or database" />}
      >
        <StatementTable search={search} />
      </Card>
    </Page>
  );
}
