/** A web service that listens only when the test lets it, and responds with what it runs with. */
export class Gate implements Disposable {
  isOpen = true
  /** Counts the requests of instances that wait to listen. */
  waits = 0
  /** Has one element for each instance that has waited. */
  readonly waiters = new Set<string>()
  readonly #server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: ({ url }) => {
      if (!this.isOpen) {
        this.waits += 1
        this.waiters.add(url)
      }
      return new Response(this.isOpen ? 'open' : '')
    },
  })

  files(word: string): Record<string, string> {
    const source = `const { A = '-', S = '-' } = process.env
if (A === 'bad') throw new Error('A is ' + A)
const isOpen = async () => (await (await fetch('${this.#server.url}' + id)).text()) === 'open'
const serve = (q, r) => r.end(q.url === '/id' ? id : ['${word}', A, S].join(' '))
const id = crypto.randomUUID()
;(async () => {
  while (!(await isOpen())) await new Promise(done => setTimeout(done, 20))
  require('http').createServer(serve).listen(process.env.PORT)
})()`
    return { 'web/Procfile': 'web: node a.js', 'web/a.js': source }
  }

  /** A build script that ends when the gate opens. */
  slowBuild(): Record<string, string> {
    return {
      'web/package.json': JSON.stringify({ scripts: { build: 'node wait.mjs' } }),
      'web/wait.mjs': `while (!(await (await fetch('${this.#server.url}')).text()))
  await new Promise(done => setTimeout(done, 20))`,
    }
  }

  close(): void {
    this.isOpen = false
    this.waits = 0
  }

  [Symbol.dispose](): void {
    void this.#server.stop(true)
  }
}
