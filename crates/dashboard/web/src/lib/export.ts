import Papa from "papaparse";

/** Text that a spreadsheet would evaluate. Plain negative numbers are safe. */
const FORMULA = /^(?!-\d+(\.\d+)?(e[+-]?\d+)?$)(\s*[=+\-@＝＋－＠]|[\t\r\n])/i;

/** Quotes every field, because spreadsheets in some locales also split at semicolons. */
export function toCsv(rows: (string | number | null)[][]): string {
  return Papa.BYTE_ORDER_MARK + Papa.unparse(rows, { quotes: true, escapeFormulae: FORMULA });
}

export function download(name: string, content: string) {
  const anchor = document.createElement("a");
  anchor.href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  anchor.download = name;
  anchor.click();
  setTimeout(() => URL.revokeObjectURL(anchor.href), 60_000);
}
