/** Connects the result of a trial start with the deploy that follows it on this node. */

/** A new app or function has no stored id yet, so names identify it. */
export interface TriedCode {
  readonly app: string
  readonly name?: string | undefined
  readonly image?: string | undefined
}

const keptMs = 60_000
const keptMax = 1000

export class RecentTrials<Result> {
  readonly #all = new Map<string, { readonly result: Result; readonly atMs: number }>()

  add(code: TriedCode, result: Result): void {
    this.#all.set(keyOf(code), { result, atMs: performance.now() })
    const [oldest = ''] = this.#all.keys()
    if (this.#all.size > keptMax) this.#all.delete(oldest)
  }

  take(code: TriedCode): Result | undefined {
    const found = this.#all.get(keyOf(code))
    this.#all.delete(keyOf(code))
    return found && performance.now() - found.atMs <= keptMs ? found.result : undefined
  }
}

function keyOf({ app, name, image }: TriedCode): string {
  return `${app}/${name} ${image}`
}
