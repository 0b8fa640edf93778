// The fields of /api/v1 that the pages read. The types in crates/core/diagnostics define and document them.

export interface Session {
  role: string | null;
  authentication: boolean;
  cluster: string;
  node: string;
}

export interface Report {
  collected_millis: number;
  local_only: boolean;
  missing: { node: string; reason: string }[];
  truncated: string[];
  cluster: { keyspaces: Keyspace[]; repositories: Repository[] } | null;
  ring: { token: string; node: string }[];
  nodes: NodeReport[];
  tables: Table[];
  hot_partitions: HotPartition[];
  large_partitions: LargePartition[];
  statements: Statement[];
  errors: ErrorStats[];
  slow_queries: SlowQuery[];
  running_queries: RunningQuery[];
  slow_steps: SlowStep[];
  contention: ContendedPartition[];
  locks: HeldPartition[];
  links: Link[];
  statement_history: Statement[];
  feeds: Feed[];
  clients: Client[];
  tasks: Task[];
  settings: Setting[];
  differing_settings: SettingValues[];
  history: History | null;
  table_history: History | null;
  events: ClusterEvent[];
  findings: Finding[];
}

export interface ClusterEvent {
  time_millis: number;
  kind: string;
  subject: string;
  message: string;
  role: string | null;
  observers: string[];
}

export interface ErrorStats {
  kind: string;
  statement: string;
  keyspace: string;
  table: string;
  role: string | null;
  cause: string;
  client: string | null;
  nodes: string[];
  count: number;
  per_second: number;
  ongoing: number;
  ongoing_secs: number;
  last_secs_ago: number;
}

export interface Finding {
  check: string;
  severity: "critical" | "warning";
  subject: string;
  message: string;
  advice: string;
  command: string;
  runbook: string;
}

export interface Margin {
  spare_nodes: number;
  spare_nodes_when_healthy: number;
  unavailable_fraction: number;
}

export interface Keyspace {
  name: string;
  replication_factor: number;
  quorum: Margin;
  datacenters: { name: string; replication_factor: number; local_quorum: Margin }[];
}

export interface Repository {
  name: string;
  last_backup_millis: number | null;
  interval_secs: number | null;
  failed: string[];
}

export interface Latency {
  count: number;
  per_second: number;
  p50_micros: number;
  p99_micros: number;
  max_micros: number;
}

export interface NodeReport {
  address: string;
  host_id: string;
  datacenter: string;
  rack: string;
  up: boolean;
  down_secs: number | null;
  hint_window_secs: number | null;
  state: string;
  conditions: string[];
  disk_full: boolean;
  build: string;
  owns: number;
  data_bytes: number | null;
  clock_offset_ms: number | null;
  clock_error_ms: number;
  stats: NodeStats | null;
}

export interface NodeStats {
  uptime_secs: number;
  not_ready: string | null;
  replica_lag_ms: number | null;
  hints: { target: string; hints: number; bytes: number }[];
  process: {
    cores: number;
    resident_bytes: number;
    memory_limit_bytes: number;
    open_files: number;
    open_files_max: number;
    disk_free_bytes: number;
    disk_size_bytes: number;
  };
  storage: { writable_bytes: number | null; usage: DiskUsage | null; growth_bytes_per_hour: number | null };
  recent: Activity;
  last_minute: Activity;
  service_levels?: ServiceLevel[];
}

export interface ServiceLevel {
  name: string;
  shares: number;
  requests_per_second: number;
  refusals_per_second: number;
  running: number;
  waiting: number;
}

interface Activity {
  secs: number;
  requests: number;
  cpu_cores: number;
  cpu_wait_share: number | null;
  reads: Latency;
  writes: Latency;
  log_syncs: Latency;
}

export interface Client {
  address: string;
  protocol: string;
  role: string | null;
  driver: string | null;
  tls: boolean;
  requests: number;
}

export interface History {
  start_millis: number;
  step_millis: number;
  series: Series[];
  copied: string[];
}

export interface Series {
  name: string;
  unit: string;
  promql: string;
  values: (number | null)[];
  nodes: Record<string, (number | null)[]>;
}

interface InTable {
  keyspace: string;
  table: string;
}

export interface Table extends InTable {
  disk_bytes: number;
  memtable_bytes: number;
  rows_estimated: number;
  reads: Latency;
  writes: Latency;
  ranges: number;
  ranges_never_repaired: number;
  repair_age_secs: number | null;
  ranges_with_gap: number;
  schema: string[];
}

export interface Partition extends InTable {
  key: string | null;
  token: string | null;
}

export interface HotPartition {
  partition: Partition;
  reads_per_second: number;
  writes_per_second: number;
  window_secs: number;
}

export interface LargePartition {
  partition: Partition;
  node: string;
  bytes: number;
  rows: number;
  tombstones: number;
  measured_millis: number;
}

interface Query extends InTable {
  statement: string;
  rows_scanned: number;
  tombstones: number;
}

export interface Statement extends Query {
  window_secs: number;
  samples: number;
  calls: Latency;
  total_micros: number;
  waiting_micros: number;
  tombstones_max: number;
  errors: number;
  rows_returned: number;
  filtering: boolean;
  unprepared: number;
  not_token_aware: number;
}

export interface SlowQuery extends Query {
  node: string;
  started_millis: number;
  duration_micros: number;
  waiting_micros: number;
  role: string | null;
  client: string | null;
  consistency: string;
  outcome: string;
  filtering: boolean;
  rows_returned: number;
  steps: { name: string; micros: number }[];
  replicas: ReplicaTime[];
  trace_id: string | null;
  contended: Partition | null;
  service_level: string | null;
}

export interface SlowStep extends InTable {
  step: string;
  node: string;
  service_level: string | null;
  micros: number;
  requests: number;
  max_micros: number;
}

export interface ContendedPartition {
  partition: Partition;
  window_secs: number;
  requests: number;
  errors: number;
  lock_micros: number;
  queue_micros: number;
  max_micros: number;
  statement: string;
}

export interface HeldPartition {
  partition: Partition;
  age_micros: number;
  lock: { mode: string; coordinator: string } | null;
}

export interface Link {
  from: string;
  to: string;
  is_remote: boolean;
  min_micros: number;
  p50_micros: number;
  max_micros: number;
  best_micros: number;
}

export interface DiskUsage {
  tables_bytes: number;
  commit_log_bytes: number;
  hints_bytes: number;
  snapshots_bytes: number;
  quarantine_bytes: number;
  state_bytes: number;
}

export interface ReplicaTime {
  node: string;
  answer: string;
  micros: number;
  service_micros: number | null;
  rows_scanned: number | null;
  tombstones: number | null;
}

export interface RunningQuery extends Query {
  node: string;
  id: number;
  running_micros: number;
}

export interface Task {
  id: string;
  kind: string;
  subject: string;
  node: string | null;
  state: string;
  step: string | null;
  fraction: number | null;
  bytes_done: number | null;
  bytes_left: number | null;
  bytes_per_second: number | null;
  secs_left: number | null;
  started_millis: number | null;
  ended_millis: number | null;
  message: string | null;
  cancellable: boolean;
}

export interface Feed extends InTable {
  streams: number;
  ttl_secs: number;
  outbox_changes: number;
  outbox_bytes: number;
  outbox_age_secs: number;
  full_nodes: string[];
  blocked_streams: number;
  blocked_by: string | null;
  error: string | null;
  published: number;
  delivered: number;
  expired_reads: number;
  consumers: number;
  consumer_lag_secs: number;
  consumer_ttl_secs: number;
  consumer_node: string | null;
  named_consumers: NamedConsumer[];
}

export interface NamedConsumer {
  name: string;
  members: { id: string; streams: number[] }[];
  pending: number;
  lag_secs: number;
  retention_secs: number;
  scanning: boolean;
  expired: boolean;
}

export interface Setting {
  name: string;
  value: string;
  default: string;
  local: string;
  source: "default" | "local" | "cluster";
  author: string | null;
  changed_at_ms: number | null;
  live: boolean;
  description: string;
}

export interface SettingValues {
  name: string;
  values: Record<string, string[]>;
}

// docs/reference/staleness.md describes the remaining types.

export interface Summary {
  p50_micros: number | null;
  p99_micros: number | null;
  max_micros: number | null;
}

export interface Curve {
  write_level: string;
  read_level: string;
  points: [micros: number, probability: number][];
  detection_limit: number;
  is_measured: boolean;
}

export interface TableStaleness extends InTable {
  write_samples: number;
  staleness: Summary | null;
  replicas: { address: string; staleness: Summary | null; missed: number }[];
  levels: Curve[];
}

export interface Staleness {
  tables: TableStaleness[];
  unreachable: string[];
}

export interface Forecast {
  figures: Record<string, { value: number | null; is_measured: boolean; detection_limit: number | null } | null>;
  curve: Curve;
}

export interface Prediction {
  before: Forecast;
  after: Forecast;
  assumptions: string[];
}
