import { autocompletion, closeBrackets, closeBracketsKeymap, closeCompletion } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { MySQL, keywordCompletionSource } from "@codemirror/lang-sql";
import { bracketMatching, syntaxHighlighting } from "@codemirror/language";
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { classHighlighter } from "@lezer/highlight";
import { useEffect, useMemo, useRef } from "react";
import { styleNonce } from "../../theme";
import { completeNames } from "./completion";

const appearance = EditorView.theme({
  "&": { height: "100%", fontSize: "13px" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--mantine-font-family-monospace)", lineHeight: 1.6 },
  ".cm-content": { caretColor: "currentColor", padding: "10px 0" },
  ".cm-gutters": { background: "var(--surface)", color: "var(--muted)", border: "none", padding: "0 6px" },
  ".cm-tooltip.cm-tooltip-autocomplete > ul": { fontFamily: "var(--mantine-font-family-monospace)", maxHeight: "16em" },
  ".cm-tooltip.cm-tooltip-autocomplete > ul > li": { padding: "4px 10px" },
  ".cm-tooltip": {
    borderRadius: "6px",
    overflow: "hidden",
    background: "var(--surface)",
    border: "var(--border)",
    boxShadow: "var(--mantine-shadow-md)",
  },
});

/** Creates a CodeMirror editor in the element that is given `parent` as its ref. */
export function useEditor(settings: {
  database: string | null;
  initialText: string;
  onChange: (text: string) => void;
  onRun: () => void;
}) {
  const parent = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  const latest = useRef(settings);
  useEffect(() => {
    latest.current = settings;
  });

  useEffect(() => {
    const run = (target: EditorView) => {
      closeCompletion(target);
      latest.current.onRun();
      return true;
    };
    const editor = new EditorView({
      parent: parent.current ?? undefined,
      doc: latest.current.initialText,
      selection: { anchor: latest.current.initialText.length },
      extensions: [
        EditorView.updateListener.of((update) => {
          if (update.docChanged) latest.current.onChange(update.state.doc.toString());
        }),
        EditorView.cspNonce.of(styleNonce),
        EditorView.contentAttributes.of({ "aria-label": "SQL editor" }),
        EditorView.lineWrapping,
        appearance,
        lineNumbers(),
        history(),
        closeBrackets(),
        bracketMatching(),
        placeholder("SELECT …"),
        MySQL.extension,
        syntaxHighlighting(classHighlighter),
        autocompletion({
          icons: false,
          override: [
            (context) => completeNames(context, latest.current.database),
            keywordCompletionSource(MySQL, true),
          ],
        }),
        keymap.of([{ key: "Mod-Enter", run }, ...closeBracketsKeymap, ...defaultKeymap, ...historyKeymap]),
      ],
    });
    view.current = editor;
    return () => editor.destroy();
  }, []);

  return useMemo(
    () => ({
      parent,
      /** Returns the selection, or all text if nothing is selected. */
      text(): string {
        if (!view.current) return "";
        const {
          doc,
          selection: { main },
        } = view.current.state;
        return main.empty ? doc.toString() : doc.sliceString(main.from, main.to);
      },
      /** Returns the line on which `text()` begins. */
      firstLine(): number {
        const state = view.current?.state;
        return state && !state.selection.main.empty ? state.doc.lineAt(state.selection.main.from).number : 1;
      },
      /** Appends a statement and selects it, so that it runs without the text before it. */
      append(sql: string) {
        if (!view.current) return;
        const { state } = view.current;
        const from = state.doc.length;
        const separator = from > 0 ? "\n\n" : "";
        const insert = state.toText(`${separator}${sql.replace(/;?\s*$/, ";")}`);
        const selection = { anchor: from + separator.length, head: from + insert.length };
        view.current.dispatch({ changes: { from, insert }, selection, scrollIntoView: true });
        view.current.focus();
      },
    }),
    [],
  );
}
