// The JSON that the node sends, and the types that modules share. Only the type checker reads this file.

/** The response of `v1/node`. Times are in RFC 3339. */
interface Snapshot {
  node: string;
  version: string;
  started: string | null;
  now: string;
  rights: string;
  volume_free: number | null;
  volume_total: number | null;
  bucket: Bucket | null;
  members: { node: string; name: string; state: string; since: string; addresses: string[] }[];
  totals: { channels: number; records: number; bytes: number; rate: number };
  matching_channels: number;
  omitted_consumers: number;
  /** Those of the channel that the query names. */
  settings: Settings | null;
  channels: Channel[];
  /** The channels that the node cannot open. */
  unreadable: { name: string; error: string }[];
  readers: Reader[];
  cursors: Cursor[];
  groups: Group[];
}

interface Channel {
  name: string;
  log: string;
  first: number;
  next: number;
  bytes: number;
  sealed: boolean;
  last_time: string | null;
}

/** Durations are in seconds. */
interface Settings extends Record<Limit, number | null> {
  content: string | null;
  durability: string;
  compression: string;
  keys: string;
  queue: boolean;
  unsealable: boolean;
  when_full: string;
  expire_at: string | null;
}

type Limit =
  | `max_${"age" | "bytes" | "records"}`
  | `keep_${"bytes" | "records"}`
  | "min_free"
  | "hold_cursors"
  | "ceiling"
  | "expire_idle";

interface Reader {
  id: number;
  channel: string;
  kind: string;
  worker: boolean;
  peer: string;
  since: string | null;
  lag: number | null;
  lag_seconds: number | null;
}

interface Cursor {
  channel: string;
  name: string;
  moved: string | null;
  lag: number | null;
  missed: number | null;
}

interface Group {
  channel: string;
  name: string;
  workers: number;
  open: number;
  waiting: number;
  delayed: number;
  done: number;
  failed: number;
  oldest: string | null;
}

interface Bucket {
  url: string;
  mode: string;
  role: string;
  lag_bytes: number;
  lag_seconds: number;
  local_bytes: number;
  evicted_bytes: number;
  error: string | null;
}

/** A line of the format `records`. Bytes that are not UTF-8 are in the `_base64` fields. */
interface LogRecord {
  offset: number;
  /** The position after the record. */
  position: string;
  time: string;
  key?: string;
  key_base64?: string;
  headers?: { name: string; value?: string; value_base64?: string }[];
  payload?: string;
  payload_base64?: string;
}

/** An error of the node. The page adds the code `connection`. */
interface Problem {
  error: string;
  message: string;
  /** The position at which reading can continue. */
  next?: string;
  from?: number;
  to?: number;
  reason?: string;
  partitions?: number;
}

/** All that a link holds. */
type Route = Partial<
  Record<"view" | "channel" | "search" | "sort" | "page" | "filter" | "since" | "offset" | "last", string>
>;

/** A part of the page. It is updated for each snapshot, and when the route changes. */
interface View {
  element: HTMLElement;
  update(snapshot: Snapshot, route: Route): void;
  close?(): void;
}

/** Content of an element. A string is always text. */
type Child = Node | string | false | null | undefined;

interface Column<Row> {
  title: string;
  cell(row: Row): Child;
  /** The value to sort by. Texts ascend at first, and numbers descend. */
  order?(row: Row): string | number;
  class?: string;
}
