import { until } from '../until.ts'

/** Apps request `url` followed by a name, and get their response when the test opens that gate. */
export class Gates implements Disposable {
  readonly #waiting = new Map<string, ((text?: string) => void)[]>()
  readonly #server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    fetch: ({ url }) =>
      new Promise(respond => {
        const name = new URL(url).pathname.slice(1)
        this.#waiting.getOrInsert(name, []).push(text => respond(new Response(text)))
      }),
  })
  readonly url = this.#server.url.href

  /** Waits for the request with this number, and returns the function that responds to it. */
  reached(name: string, count = 1): Promise<(text?: string) => void> {
    const find = () => this.#waiting.get(name)?.[count - 1]
    return until(find, `request ${count} waits at ${name}`, 60_000)
  }

  [Symbol.dispose](): void {
    void this.#server.stop(true)
  }
}
