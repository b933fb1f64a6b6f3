// Types of the JSON responses, as defined in `overview.rs`, `streams.rs` and the files beside them.

/** Rates per second. */
export interface Traffic {
  records_in: number
  bytes_in: number
  records_out: number
  bytes_out: number
  failures: number
}

export interface Node {
  id: number
  state: 'alive' | 'suspect' | 'down' | 'left'
  phase: 'starting' | 'running' | 'draining' | 'no_lease'
  since_ms: number | null
  address: string
  version: string
  up_ms: number | null
  traffic: Traffic | null
  subscriptions: number | null
  connectors: number | null
  queries: number | null
  resident_bytes: number | null
  cpu_percent: number | null
  is_read_only: boolean
  log_bytes: number | null
  free_bytes: number | null
  missing: string | null
}

export interface Troubles {
  total: number
  first: { name: string; why: string; records: number; since_ms: number | null; is_estimate: boolean }[]
}

export interface Overview {
  now_ms: number
  node: number
  version: string
  address: string
  is_founded: boolean
  token: string | null
  nodes: Node[]
  streams: number
  subscriptions: number
  connectors: number | null
  queries: number | null
  traffic: Traffic
  missing_copies: { is_reachable: boolean; text: string }[]
  failed_connectors: Troubles
  failed_queries: Troubles
  slow_queries: Troubles
  waiting_subscriptions: Troubles
}

export interface Page<Row> {
  total: number
  page: number
  pages: number
  rows: Row[]
}

export interface Stream extends Traffic {
  name: string
  shards: number
  created_ms: number
  subscriptions: number
  bytes: number
  is_estimate: boolean
}

export interface StreamDetail {
  name: string
  created_ms: number
  backlog_secs: number
  retention_bytes: number
  replication_factor: number
  records: number
  bytes: number
  is_estimate: boolean
  can_read: boolean
  can_write: boolean
  can_manage: boolean
  traffic: Traffic
  subscriptions: string[]
  dead_letter_users: { named: string[]; hidden: number }
  shards: Page<{
    id: string
    from: number
    to: number
    node: number | null
    records: number
    oldest_ms: number | null
    bytes: number
    is_estimate: boolean
  }>
}

export interface Record {
  id: string
  time_ms: number
  key: string
  attributes: { [name: string]: string }
  kind: 'json' | 'text' | 'binary' | 'damaged'
  size: number
  text: string
  is_cut: boolean
}

export interface RecordDetail extends Record {
  stream: string | null
}

export interface Newest {
  state: string
  is_part: boolean
  records: Record[]
}

export interface Subscription {
  id: string
  stream: string | null
  node: number | null
  records_behind: number | null
  oldest_ms: number | null
  is_estimate: boolean
  records_out: number
  acks: number
  consumers: number
}

export interface SubscriptionDetail extends Subscription {
  created_ms: number
  ack_timeout_secs: number
  max_unacked: number
  max_deliveries: number
  dead_letter_stream: string | null
  dead_letter_problem: string | null
  missing: string | null
  can_change: boolean
  attached: { name: string; uri: string; user_agent: string }[]
  shards: Page<{ id: string; records_behind: number; oldest_ms: number | null; unacked: number; is_estimate: boolean }>
}

export interface Connector {
  name: string
  kind: 'SOURCE' | 'SINK'
  target: string
  node: number | null
  status: string
  line: string
  error: string | null
  failures: number
  restarts: number
  next_ms: number | null
  records: number
  bytes: number
}

export interface Query {
  name: string
  result: string
  is_view: boolean
  node: number | null
  status: string
  trouble: string | null
  records_behind: number
  oldest_ms: number | null
  is_estimate: boolean
  results: number
  dropped: number
}

export interface QueryDetail extends Query {
  sql: string
  sources: string[]
  created_ms: number
  read: number
  written: number
  held_bytes: number
  can_read: boolean
  can_change: boolean
  reasons: { reason: string; records: number; last: string | null; why: string }[]
}

export interface ConnectorDetail extends Connector {
  created_ms: number
  since_ms: number
  program: string
  notes: string[]
  config: unknown
}

/** A record in a list. */
export type Listed = Pick<Record, 'id' | 'time_ms' | 'key' | 'kind' | 'text'> & Partial<Record>

export interface Found {
  records: Record[]
  scanned: number
  has_loss: boolean
  next: string[]
}

export interface Charts {
  interval_ms: number
  times_ms: number[]
  series: { [name: string]: (number | null)[] }
  nodes: { id: number; cpu_percent: (number | null)[]; resident_bytes: (number | null)[] }[]
}

export interface Peer {
  name: string
  is_online: boolean
  replicas: number
  leads: number
  lagging: number
  bytes: number
}

export interface Store {
  is_nats: boolean
  bytes: number
  free_bytes: number | null
  peers: Peer[]
  missing: string | null
}

export interface SeekPreview {
  returned: number
  skipped: number
  lag_before: number
  lag_after: number
  is_estimate: boolean
  consumers: number
}

export interface TrimPreview {
  deleted: number
  deleted_bytes: number
  kept: number
  is_estimate: boolean
}
