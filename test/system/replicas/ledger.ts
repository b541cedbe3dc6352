/** Adds notes through every node, and remembers those that the app has acknowledged. */
import { until } from '../../until.ts'
import { type Host, type Site, waitMs } from './site.ts'

interface Row {
  readonly text: string
  readonly sentMs: number
  readonly acknowledgedMs: number
}

const writeEveryMs = 200
const pendingPerHostMax = 10
const requestMsMax = 5000

export class Ledger implements Disposable {
  readonly #site: Site
  readonly #timer: Timer
  readonly #pending = new Map<string, Host>()
  /** In the order of their acknowledgements. */
  readonly #rows: Row[] = []
  readonly #missing = new Set<Row>()
  #mayBeGivenUp: (row: Row) => boolean = () => false

  constructor(site: Site) {
    this.#site = site
    this.#timer = setInterval(() => {
      for (const host of site.hosts) void this.#write(host)
    }, writeEveryMs)
  }

  get count(): number {
    return this.#rows.length
  }

  /** Waits until the app has acknowledged some notes that were sent after this call. */
  async waitForWrites(): Promise<void> {
    const startMs = performance.now()
    const hasWrites = (): boolean => this.#rows.filter(row => row.sentMs > startMs).length >= 20
    await until(hasWrites, 'the app acknowledges notes', waitMs)
  }

  /** Announces a restore, which may give up the notes from that time until now. */
  giveUpSince(sinceMs: number): void {
    const nowMs = performance.now()
    this.#mayBeGivenUp = ({ acknowledgedMs }) => acknowledgedMs > sinceMs && acknowledgedMs < nowMs
  }

  /** The longest time without an acknowledgement. */
  pauseMsSince(startMs: number): number {
    const times = this.#rows.map(row => row.acknowledgedMs).filter(atMs => atMs > startMs)
    return Math.max(...times.map((atMs, at) => atMs - (times[at - 1] ?? startMs)))
  }

  /** Counts the acknowledged notes that have gone missing since the last comparison. */
  async compare(): Promise<{ lost: number; givenUp: number }> {
    const expected = this.#rows.filter(row => !this.#missing.has(row))
    const notes = await until(() => request(this.#site.first), 'the app lists its notes', waitMs)
    const stored = new Set((notes as { text: string }[]).map(({ text }) => text))
    const missing = expected.filter(({ text }) => !stored.has(text))
    for (const row of missing) this.#missing.add(row)
    const givenUp = missing.filter(this.#mayBeGivenUp).length
    this.#mayBeGivenUp = () => false
    return { lost: missing.length - givenUp, givenUp }
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer)
  }

  async #write(host: Host): Promise<void> {
    if ([...this.#pending.values()].filter(one => one === host).length >= pendingPerHostMax) return
    const text = crypto.randomUUID()
    const sentMs = performance.now()
    this.#pending.set(text, host)
    const note = await request(host, { method: 'POST', body: text })
    this.#pending.delete(text)
    if (Object(note).text !== text) return
    this.#rows.push({ text, sentMs, acknowledgedMs: performance.now() })
  }
}

/** Resolves with undefined after any failure. */
function request({ address }: Host, init: RequestInit = {}): Promise<unknown> {
  const headers = { host: 'notes.example.com' }
  return fetch(`http://${address}:8080/`, {
    ...init,
    headers,
    signal: AbortSignal.timeout(requestMsMax),
  })
    .then(response => (response.ok ? response.json() : undefined))
    .catch(() => undefined)
}
