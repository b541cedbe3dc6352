/** The fields of the API's responses that the console reads. A test checks them by type. */
import type { ShownRollout } from '../../model/rollout-text.ts'

export interface List<T> {
  readonly items: readonly T[]
  readonly next_cursor?: string
}

export interface Page<T> extends List<T> {
  readonly count: number
}

type Maybe<T> = T | null | undefined
type Values<T> = Readonly<Record<string, T>>

export interface Identity {
  name: string
  role: string
  app: string | null
}

export interface Status {
  version: string
  cluster: {
    health: string
    name: string
    leader_name: string | null
    voters: number[]
    voters_alive: number
    quorum: number
    warnings: { code: string; message: string; hint: string }[]
  }
}

export interface ClusterNode {
  id: number
  name: string
  role: string
  state: string
  health: string
  address: string
  version: string
  lag: number | null
  problem: string | null
}

export interface NodeLoad {
  id: number
  cores: number
  cores_busy: number | null
  memory_mb: number
  memory_mb_used: number
  disk_bytes: number
  disk_bytes_free: number
}

export interface WarmFn {
  fn_id: string
  function: string
  on: { node: number; instances: number; busy: number }[]
}

export interface Usage extends Page<WarmFn> {
  readonly nodes: readonly NodeLoad[]
}

export interface Scale {
  hint: string
  nodes: number
  nodes_now: number
  reasons: { code: string; message: string }[]
}

export interface Certificate {
  names: string[]
  source: string
  expires_at?: string
  error?: string
}

export interface RedisUsage {
  app: string
  keys: number | null
  bytes: number
  bytes_max: number
  connections: number
}

export interface Figures {
  calls: number
  errors: number
  p50_ms: number | null
  p95_ms: number | null
  p99_ms: number | null
  cold_starts: number
  queue_depth: number
  queue_failures: number
  last_error: string | null
}

export interface History {
  total: Figures
  step_seconds: number
  items: (Figures & { time: string })[]
}

export interface RankedFn extends Figures {
  fn_id: string
  function: string
  problem: string | null
  queue_oldest_ms: number
  queue_failed: number
}

export interface FnMatch {
  fn_id: string
  app_id: string
  function: string
  image: string
  memory: number
  updated_at: string
}

export interface App {
  id: string
  name: string
  config?: Values<string>
}

export interface Fn {
  image: string
  memory: number
  timeout: number
  idle_timeout: number
  concurrency: number
  min_instances: number
  isolation: { level: string }
  config?: Maybe<Values<string>>
  annotations: Values<unknown>
  instances: { id: string; node: number; memory_bytes: number | null }[]
  busy: number
  waiting: number
  process_types?: readonly ProcessType[]
  rollout?: ShownRollout
}

export interface ProcessType {
  type: string
  command: string
  count: number
  processes: readonly {
    name: string
    node: number
    state: string
    restarts: number
    last_exit: string | null
  }[]
}

export interface Trigger {
  id: string
  source: string
  annotations: Values<unknown>
}

export interface Version {
  version: number
  current: boolean
  percent: number
  image: string
  created_at: string
  author: string | null
  commit: string | null
}

export interface Secret {
  name: string
  updated_at: string
}

export interface Body {
  body?: string
  body_base64?: string
  truncated: boolean
}

export interface FnResponse extends Body {
  status: number
  headers: string[][]
}

export interface TestResponse extends FnResponse {
  call_id: string | null
  route: string | null
  duration_ms: number
}

export interface Preview {
  request: Body & { method: string | null; url: string | null; content_type: string | null }
  response: FnResponse | null
}

export interface LogLine {
  app?: string
  fn?: string
  call_id?: string
  node?: number
  time: string
  stream: string
  text: string
  cursor?: string
}

export interface Attempt {
  node: string
  started_at: string
  ended_at: string
  status?: Maybe<number>
  error?: Maybe<string>
}

export interface Call {
  call_id: string
  fn_id: string
  function?: Maybe<string>
  delivery_to?: Maybe<string>
  state: string
  queue_paused?: Maybe<boolean>
  created_at: string
  not_before?: Maybe<string>
  running?: Maybe<{ node: string; since: string }>
  ended_at?: Maybe<string>
  kept_until?: Maybe<string>
  attempts: Attempt[]
}

export interface Backlog {
  fn_id: string
  function?: Maybe<string>
  deleted: boolean
  paused: boolean
  unfinished: number
  failed: number
}

export interface Schedule {
  fn_id: string
  function: string
  name: string
  cron: string
  zone: string
  paused?: Maybe<boolean>
  queue_paused?: Maybe<boolean>
  meaning: string
  next_starts: string[]
  last_calls: Call[]
}

export interface Token extends Identity {
  expires_at: string | null
  created_by: string
  last_used_at: string | null
  token?: string
  warning?: string
}

export interface AuditRecord {
  id: number
  time: string
  actor: string
  address: string
  action: string
  app: string | null
  object: string | null
  summary: string
}
