import { MySQL } from "@codemirror/lang-sql";
import { classHighlighter, highlightCode } from "@lezer/highlight";
import { useClipboard } from "@mantine/hooks";
import { Check, Copy } from "lucide-react";
import { memo, type ReactNode } from "react";
import { IconButton } from "./controls";

const HIGHLIGHTED_LENGTH_MAX = 10_000;

const Highlighted = memo(function Highlighted({ sql }: { sql: string }) {
  if (sql.length > HIGHLIGHTED_LENGTH_MAX) return sql;
  const parts: ReactNode[] = [];
  const put = (text: string, classes: string) => {
    // The grammar classifies quoted names as strings.
    parts.push(
      classes && !text.startsWith("`") ? (
        <span key={parts.length} className={classes}>
          {text}
        </span>
      ) : (
        text
      ),
    );
  };
  highlightCode(sql, MySQL.language.parser.parse(sql), classHighlighter, put, () => parts.push("\n"));
  return parts;
});

/** A statement on one line, cut to the available width. */
export function SqlLine({ sql, href }: { sql: string; href?: string }) {
  const Element = href ? "a" : "span";
  return (
    <Element className="sql-line" href={href} title={sql}>
      <Highlighted sql={sql} />
    </Element>
  );
}

export function SqlBlock({ sql }: { sql: string }) {
  const clipboard = useClipboard();
  return (
    <div className="sql-block">
      <pre>
        <Highlighted sql={sql} />
      </pre>
      {/* Browsers offer no clipboard to remote pages over plain HTTP. */}
      {isSecureContext && (
        <IconButton icon={clipboard.copied ? Check : Copy} label="Copy" onClick={() => clipboard.copy(sql)} />
      )}
    </div>
  );
}
