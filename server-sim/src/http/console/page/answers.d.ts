// Types of the JSON responses. `cargo test -p hstream-server --lib console::answers` generates this file.

/**
 * Series with one value for each time. Unknown values are `null`.
 */
export type Charts = {
  now_ms: number
  interval_ms: number
  times_ms: Array<number>
  series: { [key in string]: Array<number | null> }
  nodes: Array<NodeSeries>
}

export type Connector = {
  name: string
  kind: 'SOURCE' | 'SINK'
  target: string
  node: number | null
  status: string
  /**
   * One-line progress summary.
   */
  line: string
  /**
   * The problems that do not end a run.
   */
  trouble: string | null
  /**
   * The error of the last run.
   */
  error: string | null
  /**
   * Number of consecutive failed runs.
   */
  failures: number
  restarts: number
  next_ms: number | null
  records: number
  bytes: number
}

export type ConnectorDetail = {
  created_ms: number
  since_ms: number
  program: string
  lost: LostRecords
  /**
   * The worst state comes first.
   */
  tables: Array<ConnectorTable>
  /**
   * The records that a sink has not delivered.
   */
  records_behind: number
  /**
   * The append time of the oldest of them.
   */
  oldest_ms: number | null
  /**
   * Notices for the user.
   */
  notes: Array<string>
  /**
   * The configuration, without secrets.
   */
  config: unknown
  name: string
  kind: 'SOURCE' | 'SINK'
  target: string
  node: number | null
  status: string
  /**
   * One-line progress summary.
   */
  line: string
  /**
   * The problems that do not end a run.
   */
  trouble: string | null
  /**
   * The error of the last run.
   */
  error: string | null
  /**
   * Number of consecutive failed runs.
   */
  failures: number
  restarts: number
  next_ms: number | null
  records: number
  bytes: number
}

export type ConnectorTable = {
  name: string
  stream: string
  state: string
  reason: string
}

/**
 * A consumer, as it identified itself.
 */
export type Consumer = {
  name: string
  uri: string
  user_agent: string
}

/**
 * The dead letters with one reason.
 */
export type DeadLetterGroup = {
  /**
   * Empty for those without one.
   */
  reason: string
  jobs: number
}

/**
 * The subscriptions and queries that have a stream as their dead-letter stream, as one caller sees them.
 */
export type DeadLetterUsers = {
  /**
   * Such as `subscription billing` or `query late`.
   */
  named: Array<string>
  /**
   * The number of those that the caller may not see.
   */
  hidden: number
}

export type DeclaredColumn = {
  name: string
  data_type: string
  not_null: boolean
  /**
   * Whether it is a part of the primary key.
   */
  is_key: boolean
}

/**
 * Records that were dropped for one reason.
 */
export type DropReason = {
  reason: string
  records: number
  /**
   * Id of the last dropped record, if it was a single record. `why` has its error.
   */
  last: string | null
  why: string
}

/**
 * A condition that needs an operator.
 */
export type Finding = {
  /**
   * A stable name, such as `store_full`. Later releases may add others.
   */
  code: string
  /**
   * `critical`, `error` or `warning`.
   */
  severity: string
  /**
   * `cluster`, `store`, `node`, `peer`, `stream`, `subscription`, `table`, `view`, `query` or `connector`.
   */
  subject_kind: string
  /**
   * Empty for the cluster and the store, and if the token may not see the subject.
   */
  subject: string
  /**
   * The condition, as text for people.
   */
  text: string
  /**
   * What to do, and what is lost by it.
   */
  remedy: string
  /**
   * A shell command for the first step of the remedy.
   */
  command: string | null
  /**
   * The number of affected records.
   */
  records: number | null
  /**
   * The affected space in the store, with all replicas.
   */
  bytes: number | null
}

/**
 * The findings of the whole cluster that the token may see.
 */
export type Findings = {
  /**
   * The most severe first.
   */
  findings: Array<Finding>
}

export type Found = {
  records: Array<Record>
  /**
   * Number of records that this request examined.
   */
  scanned: number
  /**
   * Whether the search passed records that the store has lost.
   */
  has_loss: boolean
  /**
   * The position in each shard that has not ended. Empty at the end of the search.
   */
  next: Array<string>
}

/**
 * A job. Its key, preview and reason need the right to read its stream.
 */
export type JobInfo = {
  id: string
  /**
   * For a dead or retried job, the id that its append returned.
   */
  original_id: string | null
  /**
   * `waiting`, `held_back`, `rejected`, `scheduled`, `delayed`, `sent`, `started`, `cancelled` or `dead`.
   */
  stage: string
  /**
   * The first 256 bytes of its key.
   */
  key: string | null
  /**
   * The first KiB of its payload as text. Binary data is in hexadecimal.
   */
  payload_preview: string | null
  payload_bytes: number
  /**
   * Number of attempts that have begun.
   */
  attempts: number
  /**
   * When it was appended, retried or dead-lettered.
   */
  append_time: string | null
  /**
   * Its delivery time, or the end of its delay.
   */
  due_time: string | null
  /**
   * The attached consumer that has it.
   */
  worker: string | null
  /**
   * The error of its last failed attempt.
   */
  reason: string | null
}

/**
 * A part of a list of jobs.
 */
export type JobPage = {
  /**
   * In the order of their ids.
   */
  jobs: Array<JobInfo>
  /**
   * Null at the end of the list. Even an empty page can have one.
   */
  next_cursor: string | null
}

export type Lineage = {
  /**
   * The selected resources come first.
   */
  resources: Array<Resource>
  /**
   * Their number before the list was cut.
   */
  total: number
  is_restricted: boolean
}

export type LogTail = {
  last: number
  text: string
}

export type LostRecords = {
  records: number
  is_lower_bound: boolean
}

export type Newest = {
  state: string
  /**
   * Whether the stream has more shards than were read.
   */
  is_part: boolean
  /**
   * Newest first.
   */
  records: Array<Record>
}

export type Node = {
  id: number
  state: NodeState
  phase: NodePhase
  since_ms: number | null
  address: string
  version: string
  up_ms: number | null
  traffic: Traffic | null
  subscriptions: number | null
  connectors: number | null
  /**
   * The visible queries that the node serves.
   */
  queries: number | null
  resident_bytes: number | null
  /**
   * 100 is one core.
   */
  cpu_percent: number | null
  is_read_only: boolean
  log_bytes: number | null
  free_bytes: number | null
  /**
   * The reason why the node's statistics are missing.
   */
  missing: string | null
}

export type NodePhase = 'starting' | 'running' | 'draining' | 'no_lease'

export type NodeSeries = {
  id: number
  cpu_percent: Array<number | null>
  resident_bytes: Array<number | null>
}

export type NodeState = 'alive' | 'suspect' | 'down' | 'left'

export type Overview = {
  now_ms: number
  /**
   * The node that responded.
   */
  node: number
  version: string
  /**
   * That node's client address.
   */
  address: string
  /**
   * Whether the cluster is bootstrapped.
   */
  is_founded: boolean
  /**
   * The name of the caller's token, if the server uses tokens.
   */
  token: string | null
  /**
   * Whether that token may hide streams.
   */
  is_restricted: boolean
  nodes: Array<Node>
  streams: number
  subscriptions: number
  /**
   * `None` if the store is unavailable.
   */
  connectors: number | null
  queries: number | null
  traffic: Traffic
}

/**
 * One page of a list.
 */
export type Page<R> = {
  /**
   * Number of rows that match the filter.
   */
  total: number
  page: number
  pages: number
  rows: Array<R>
  /**
   * Whether the caller's token may hide further rows.
   */
  is_restricted: boolean
}

/**
 * A reader that holds records.
 */
export type PartHolder = {
  /**
   * `subscription`, `table`, `view`, `query` or `connector`.
   */
  kind: string
  /**
   * Null if the token may not see the reader.
   */
  name: string | null
  /**
   * Records that the reader has not durably processed.
   */
  records: number
  /**
   * Size of the records that it holds.
   */
  bytes: number
}

export type Peer = {
  name: string
  is_online: boolean
  replicas: number
  leads: number
  lagging: number
  bytes: number
}

export type Query = {
  name: string
  /**
   * The result stream or the view.
   */
  result: string
  is_view: boolean
  is_table: boolean
  node: number | null
  status: string
  /**
   * The reason why the query waits, is stalled or has failed.
   */
  trouble: string | null
  records_behind: number
  /**
   * Append time of the oldest unread record.
   */
  oldest_ms: number | null
  /**
   * Whether the lag and the time are estimates.
   */
  is_estimate: boolean
  /**
   * Records per second appended to the result stream.
   */
  results: number
  dropped: number
  held_bytes: number
}

export type QueryDetail = {
  sql: string
  sources: Array<string>
  recomputes: Array<Recomputed>
  created_ms: number
  read: number
  written: number
  /**
   * The size of its journal and change log in the store.
   */
  stored_bytes: number
  /**
   * The token whose rights it runs with, if it depends on one.
   */
  owner: string | null
  lost: LostRecords
  reasons: Array<DropReason>
  /**
   * Warnings about the statement, such as a field that no record has had.
   */
  warnings: Array<string>
  /**
   * Whether the caller may read the results.
   */
  can_read: boolean
  /**
   * Whether the caller may pause and resume the query.
   */
  can_change: boolean
  name: string
  /**
   * The result stream or the view.
   */
  result: string
  is_view: boolean
  is_table: boolean
  node: number | null
  status: string
  /**
   * The reason why the query waits, is stalled or has failed.
   */
  trouble: string | null
  records_behind: number
  /**
   * Append time of the oldest unread record.
   */
  oldest_ms: number | null
  /**
   * Whether the lag and the time are estimates.
   */
  is_estimate: boolean
  /**
   * Records per second appended to the result stream.
   */
  results: number
  dropped: number
  held_bytes: number
}

export type Queue = {
  name: string
  is_paused: boolean
  /**
   * Finished jobs per second.
   */
  acks: number
  status: SubscriptionStatus | null
}

export type QueueList = {
  can_create: boolean
  /**
   * Number of rows that match the filter.
   */
  total: number
  page: number
  pages: number
  rows: Array<Queue>
  /**
   * Whether the caller's token may hide further rows.
   */
  is_restricted: boolean
}

/**
 * The copy of a view that a statement names.
 */
export type Recomputed = {
  view: string
  /**
   * The copies within this one.
   */
  includes: Array<string>
  /**
   * The memory of all these. It is `None` until the owner reports it.
   */
  held_bytes: number | null
}

/**
 * A record formatted for display.
 */
export type Record = {
  id: string
  time_ms: number
  key: string
  attributes: { [key in string]: string }
  kind: RecordKind
  /**
   * Payload size in bytes.
   */
  size: number
  text: string
  /**
   * Whether `text` is truncated.
   */
  is_cut: boolean
}

/**
 * One record with the name of its stream.
 */
export type RecordDetail = {
  stream: string | null
  id: string
  time_ms: number
  key: string
  attributes: { [key in string]: string }
  kind: RecordKind
  /**
   * Payload size in bytes.
   */
  size: number
  text: string
  /**
   * Whether `text` is truncated.
   */
  is_cut: boolean
}

export type RecordKind = 'json' | 'text' | 'binary' | 'damaged'

/**
 * One box of the lineage.
 */
export type Resource = {
  kind: ResourceKind
  name: string
  /**
   * The query that maintains a table or a view.
   */
  query: string | null
  /**
   * A stream has no status.
   */
  status: string | null
  /**
   * The reason why it waits, has failed or has incomplete results, or else its first warning.
   */
  trouble: string | null
  records_behind: number
  /**
   * Append time of the oldest unread record.
   */
  oldest_ms: number | null
  is_estimate: boolean
  /**
   * Records per second appended to a stream.
   */
  records_in: number
  /**
   * The positions in the list of the resources that it reads.
   */
  inputs: Array<number>
  /**
   * Whether it also reads a resource that is not in the list.
   */
  has_other_inputs: boolean
}

export type ResourceKind = 'source' | 'stream' | 'table' | 'view' | 'query' | 'sink'

/**
 * The effect of a seek.
 */
export type SeekPreview = {
  /**
   * The growth of the lag in the shards that move back.
   */
  returned: number
  /**
   * The decrease of the lag in the shards that move forward.
   */
  skipped: number
  lag_before: number
  lag_after: number
  is_estimate: boolean
  consumers: number
}

/**
 * An object with its streams and hidden logs.
 */
export type StorageOwner = {
  /**
   * `stream`, `queue`, `subscription`, `table`, `view`, `query` or `connector`. Later releases may add others.
   */
  kind: string
  name: string
  bytes: number
  parts: Array<StoragePart>
}

/**
 * A stream or a hidden log.
 */
export type StoragePart = {
  /**
   * Its purpose, such as `records`, `journal` or `change_log`.
   */
  role: string
  /**
   * Null for a hidden log.
   */
  stream_name: string | null
  bytes: number
  replicas: number
  /**
   * Size of the records that at least one holder has not processed.
   */
  held_bytes: number
  /**
   * The largest 10 holders.
   */
  holders: Array<PartHolder>
}

/**
 * The use of the store. All sizes include the replicas.
 */
export type StorageUsage = {
  /**
   * The size of the log; on NATS, that of the whole account.
   */
  used_bytes: number
  /**
   * The space that is left for records. Null without a known limit.
   */
  free_bytes: number | null
  /**
   * The largest 1,000 owners that the token may see, the largest first.
   */
  owners: Array<StorageOwner>
  /**
   * Metadata, overhead, space that is not reclaimed yet, and owners that are not listed.
   */
  other_bytes: number
  /**
   * Whether a size is an estimate, or could not be measured in time.
   */
  is_estimate: boolean
}

export type Store = {
  /**
   * Whether the store is on NATS, where `bytes` covers the whole account with all replicas.
   */
  is_nats: boolean
  bytes: number
  /**
   * `None` without a limit.
   */
  free_bytes: number | null
  peers: Array<Peer>
  /**
   * The reason why the peers are unknown.
   */
  missing: string | null
}

export type Stream = {
  name: string
  shards: number
  created_ms: number
  subscriptions: number
  /**
   * Size of one replica.
   */
  bytes: number
  is_estimate: boolean
  records_in: number
  bytes_in: number
  records_out: number
  bytes_out: number
  failures: number
}

export type StreamDetail = {
  name: string
  created_ms: number
  /**
   * 0 keeps records until they are trimmed.
   */
  backlog_secs: number
  /**
   * 0 means no limit.
   */
  retention_bytes: number
  idempotency_window_secs: number
  replication_factor: number
  records: number
  /**
   * Size of one replica.
   */
  bytes: number
  is_estimate: boolean
  /**
   * The caller's rights on the stream.
   */
  can_read: boolean
  can_write: boolean
  can_manage: boolean
  traffic: Traffic
  columns: Array<DeclaredColumn>
  /**
   * Whether it holds the changes of the table with its name.
   */
  is_of_table: boolean
  subscriptions: Array<string>
  /**
   * The queries that read the stream. `None` stands for a push query, or one that the caller may not see.
   */
  queries: Array<string | null>
  dead_letter_users: DeadLetterUsers
  holds: StreamHolds | null
  shards: Page<StreamShard>
}

export type StreamHolder = {
  kind: string
  name: string | null
  records: number
  bytes: number
  oldest_ms: number | null
  cause: string | null
}

export type StreamHolds = {
  /**
   * The largest of the `total` holders.
   */
  holders: Array<StreamHolder>
  total: number
  bytes_above_limit: number
  notice: string | null
}

export type StreamList = {
  /**
   * Whether the caller may create at least one stream.
   */
  can_create: boolean
  /**
   * Number of rows that match the filter.
   */
  total: number
  page: number
  pages: number
  rows: Array<Stream>
  /**
   * Whether the caller's token may hide further rows.
   */
  is_restricted: boolean
}

export type StreamShard = {
  /**
   * A string, because JavaScript numbers lack the precision.
   */
  id: string
  /**
   * Start and end of the shard's range, as fractions of the key space.
   */
  from: number
  to: number
  /**
   * The node that lookups return for this shard.
   */
  node: number | null
  /**
   * Number of records. `oldest_ms` is the append time of the first.
   */
  records: number
  oldest_ms: number | null
  bytes: number
  is_estimate: boolean
}

export type Subscription = {
  id: string
  /**
   * None if its stream was deleted.
   */
  stream: string | null
  /**
   * The owner, if it reported its statistics. The following fields are known only then.
   */
  node: number | null
  records_behind: number | null
  /**
   * Append time of the oldest unacknowledged record.
   */
  oldest_ms: number | null
  /**
   * Whether the lag and the time are estimates.
   */
  is_estimate: boolean
  records_out: number
  acks: number
  consumers: number
}

export type SubscriptionBlocker = {
  id: string
  key: string | null
  state: string
  attempts: number
  consumer: string | null
  due_ms: number | null
  held_back: number
  last_error: string | null
}

export type SubscriptionDetail = {
  created_ms: number
  ack_timeout_secs: number
  max_unacked: number
  max_unacked_before_pause: number | null
  max_deliveries: number
  dead_letter_stream: string | null
  /**
   * The reason why dead letters cannot be written, with the remedy.
   */
  dead_letter_problem: string | null
  /**
   * The reason why consumers and shards are missing.
   */
  missing: string | null
  /**
   * Whether the caller may seek and delete the subscription.
   */
  can_change: boolean
  can_redrive: boolean
  has_key_order: boolean
  shared: boolean
  job_queue: boolean
  hold_records: boolean
  lost: LostRecords
  status: SubscriptionStatus | null
  attached: Array<Consumer>
  shards: Page<SubscriptionShard>
  id: string
  /**
   * None if its stream was deleted.
   */
  stream: string | null
  /**
   * The owner, if it reported its statistics. The following fields are known only then.
   */
  node: number | null
  records_behind: number | null
  /**
   * Append time of the oldest unacknowledged record.
   */
  oldest_ms: number | null
  /**
   * Whether the lag and the time are estimates.
   */
  is_estimate: boolean
  records_out: number
  acks: number
  consumers: number
}

export type SubscriptionShard = {
  id: string
  records_behind: number
  oldest_ms: number | null
  /**
   * Whether the lag of any shard is an estimate.
   */
  is_estimate: boolean
  unacked: number
}

export type SubscriptionStatus = {
  reasons: Array<string>
  summary: string
  blocking: SubscriptionBlocker | null
  crashing: SubscriptionBlocker | null
  consumers: number
  rejected: number
  in_flight: number
  waiting: number
  delayed: number
  failing: number
  scheduled: number
  next_scheduled_ms: number | null
  held_back: number
  dead_letters: number
  is_estimate: boolean
}

export type TableDetail = {
  /**
   * The query that maintains the table.
   */
  query: QueryDetail
  columns: Array<DeclaredColumn>
  primary_key: Array<string>
}

/**
 * Rates per second.
 */
export type Traffic = {
  records_in: number
  bytes_in: number
  records_out: number
  bytes_out: number
  failures: number
}

/**
 * The effect of a trim.
 */
export type TrimPreview = {
  deleted: number
  deleted_bytes: number
  kept: number
  is_estimate: boolean
}
