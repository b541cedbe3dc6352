/** An event queue in simulated time: a heap, because there are millions of events. */
export class EventQueue {
  nowMs = 0
  readonly #at: number[] = []
  readonly #run: (() => void)[] = []

  /** Simultaneous events run in any order. */
  add(atMs: number, run: () => void): void {
    let index = this.#at.length
    this.#at.push(atMs)
    this.#run.push(run)
    while (index > 0) {
      const parent = (index - 1) >> 1
      if ((this.#at[parent] ?? 0) <= atMs) break
      this.#swap(index, parent)
      index = parent
    }
  }

  after(ms: number, run: () => void): void {
    this.add(this.nowMs + ms, run)
  }

  /** Runs events until none is left, or until the given time. */
  run(untilMs = Number.POSITIVE_INFINITY): void {
    while (this.#at.length > 0 && (this.#at[0] ?? 0) <= untilMs) {
      this.nowMs = this.#at[0] ?? 0
      this.#pop()()
    }
    if (untilMs !== Number.POSITIVE_INFINITY) this.nowMs = untilMs
  }

  #pop(): () => void {
    const last = this.#at.length - 1
    this.#swap(0, last)
    const run = this.#run.pop()
    this.#at.pop()
    let index = 0
    for (;;) {
      const left = 2 * index + 1
      if (left >= last) break
      const isRightLess = left + 1 < last && (this.#at[left + 1] ?? 0) < (this.#at[left] ?? 0)
      const least = isRightLess ? left + 1 : left
      if ((this.#at[least] ?? 0) >= (this.#at[index] ?? 0)) break
      this.#swap(index, least)
      index = least
    }
    return run ?? (() => undefined)
  }

  #swap(a: number, b: number): void {
    const [at, run] = [this.#at[a] ?? 0, this.#run[a]]
    this.#at[a] = this.#at[b] ?? 0
    this.#at[b] = at
    const other = this.#run[b]
    if (run === undefined || other === undefined) return
    this.#run[a] = other
    this.#run[b] = run
  }
}
