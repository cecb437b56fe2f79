// The SQL page's text and database, which survive a reload of the tab but not a change of login.

const KEY = "tidewater-draft";

interface Draft {
  text?: string;
  database?: string | null;
}

/** The login's token is stored too, because a tab can miss a logout while it shows another site. */
export function readDraft(token: string | null): Draft {
  const stored = JSON.parse(sessionStorage.getItem(KEY) ?? "{}") as Draft & { token?: string };
  return stored.token === token ? stored : {};
}

export function writeDraft(token: string | null, change: Draft) {
  try {
    sessionStorage.setItem(KEY, JSON.stringify({ ...readDraft(token), ...change, token }));
  } catch {
    // The text exceeds the browser's quota. An older one must not return in its place.
    discardDraft();
  }
}

export const discardDraft = () => sessionStorage.removeItem(KEY);
