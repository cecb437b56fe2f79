import { hierarchy, partition, type HierarchyRectangularNode } from "d3-hierarchy";

interface Call {
  name: string;
  /** Samples or bytes in the function itself, without its callees. */
  own: number;
  callees: Map<string, Call>;
}

export type Frame = HierarchyRectangularNode<Call>;

/** Lays out folded stacks ("outer;inner 12" on each line) on a width of 1. */
export function parseFolded(text: string): Frame {
  const newCall = (name: string): Call => ({ name, own: 0, callees: new Map() });
  const root = newCall("All");
  for (const [, stack = "", weight] of text.matchAll(/^(.*) (\d+)$/gm)) {
    let call = root;
    // "; " is part of an array type such as [u8; 32].
    for (const name of stack.split(/;(?! )/)) {
      const callee = call.callees.get(name) ?? newCall(name);
      call.callees.set(name, callee);
      call = callee;
    }
    call.own += Number(weight);
  }
  const tree = hierarchy(root, (call) => call.callees.values()).sum((call) => call.own);
  return partition<Call>()(tree.sort((a, b) => (b.value ?? 0) - (a.value ?? 0)));
}

/** Removes the frames of the standard library and the async runtime, except where the time is spent in them. */
export function withoutRuntime(folded: string): string {
  return folded.replace(
    /;(?:<|&mut |&)*(?:std|core|alloc|tokio\w*|futures\w*|stacker|psm|__rust\w*|[A-Z] as)\b(?:[^;\n]|; )*(?=;(?! ))/g,
    "",
  );
}

/** Reduces a symbol to its type or module and its function, such as "Session::execute". */
export function shortName(symbol: string): string {
  // A leading bracket encloses the type of a method. All others enclose generic arguments.
  const rest = symbol.replace(/^<+/, "");
  const reduced = rest.replace(/(?:::)?<[^<>]*>/g, "");
  if (reduced !== rest) return shortName(reduced);
  return rest
    .replace(/ as [^>]*|::\{[^}]*\}+|>/g, "")
    .split("::")
    .slice(-2)
    .join("::");
}
