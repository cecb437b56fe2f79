// Requests to the server, and the login token that they carry.

import { QueryClient } from "@tanstack/react-query";
import { useSyncExternalStore } from "react";
import { discardDraft } from "./draft";

const TOKEN_KEY = "tidewater-token";
/** MySQL's errors for missing database, table, column and global privileges. */
const DENIED_CODES = [1044, 1142, 1143, 1227];

// "always": a server on this machine is reachable even if the browser considers itself offline.
export const cache = new QueryClient({
  defaultOptions: { queries: { retry: false, networkMode: "always" }, mutations: { networkMode: "always", gcTime: 0 } },
});

export class ApiError extends Error {
  constructor(
    message: string,
    readonly status: number,
    readonly code = 0,
  ) {
    super(message);
  }
}

export const isDenied = (error: unknown) => error instanceof ApiError && DENIED_CODES.includes(error.code);
export const isUnreachable = (error: unknown) => error instanceof ApiError && error.status === 0;

export async function post<T>(path: string, body: unknown = null, options: RequestInit = {}): Promise<T> {
  const token = currentToken();
  const headers = { "content-type": "application/json", "x-tidewater-token": token ?? "" };
  const response = await fetch(`api/${path}`, {
    method: "POST",
    headers,
    body: JSON.stringify(body),
    ...options,
  }).catch(() => {
    throw new ApiError("The server does not respond.", 0);
  });
  if (response.ok) return (await response.json()) as T;
  if (response.status === 401 && token && token === currentToken()) setToken(null);
  const failure = (await response.json().catch(() => ({}))) as { message?: string; code?: number };
  throw new ApiError(
    failure.message ?? `The request failed with status ${response.status}.`,
    response.status,
    failure.code,
  );
}

export async function logIn(user: string, password: string) {
  setToken(await post<string>("login", { user, password }));
}

export async function logOut() {
  // The token is discarded even if the server is down.
  const request = post("logout", null, { keepalive: true }).catch(() => undefined);
  setToken(null);
  await request;
}

export const useToken = () => useSyncExternalStore(subscribe, currentToken);

const currentToken = () => localStorage.getItem(TOKEN_KEY);

function setToken(token: string | null) {
  if (token) localStorage.setItem(TOKEN_KEY, token);
  else localStorage.removeItem(TOKEN_KEY);
  // Browsers send this event only to the other tabs.
  dispatchEvent(new StorageEvent("storage", { key: TOKEN_KEY }));
}

function subscribe(notify: () => void) {
  const listener = (event: StorageEvent) => {
    if (event.key !== TOKEN_KEY && event.key !== null) return;
    // The next account must not see this one's data.
    cache.clear();
    discardDraft();
    notify();
  };
  addEventListener("storage", listener);
  return () => removeEventListener("storage", listener);
}
