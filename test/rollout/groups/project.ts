/** An app with a replica group, whose members report their starts and stops to the test. */
import { expect } from 'bun:test'
import type { Warning } from '../../../src/model/warnings/health.ts'
import type { WireService } from '../../../src/wire/services.ts'
import type { WireVolume } from '../../../src/wire/volumes.ts'
import { Workspace } from '../../deploy/workspace.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

const member = `
const { FN_FN_NAME: name, OBSERVER, MODE, PEER, PORT } = process.env
const tell = event => fetch(OBSERVER + event + '?' + name)
if (MODE === 'broken' || (MODE !== 'repaired' && !(await tell('may-run')).ok)) process.exit(1)
await tell('start')
process.on('SIGTERM', () => tell('stop').finally(() => process.exit(0)))
const respond = async ({ url }) =>
  new Response('', { status: url.endsWith('/primary') ? (await tell('is-primary')).status : 200 })
Bun.serve({ port: 5400, fetch: respond })
while (PEER && !(await fetch('http://' + PEER).catch(() => false))) await Bun.sleep(200)
Bun.serve({ port: 5401, fetch: respond })
Bun.serve({ port: Number(PORT), fetch: respond })
if (MODE === 'short-lived') setTimeout(() => process.exit(1), 2500)
`

export class GroupProject extends Workspace {
  primary = 'db1'
  /** The members that exit instead of starting, except in the mode `repaired`. */
  readonly failing = new Set<string>()
  startsWaitFor = Promise.resolve()
  readonly #fnd: Fnd
  readonly #events: string[] = []
  readonly #observer = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: async request =>
      new Response('', { status: (await this.#observe(new URL(request.url))) ? 200 : 503 }),
  })

  constructor(fnd: Fnd) {
    const web = `Bun.serve({ port: Number(process.env.PORT), fetch: () => new Response(process.env.WORD) })`
    super(fnd, { 'db/db.mjs': member, 'web/web.mjs': web })
    this.#fnd = fnd
  }

  /** Writes app.yaml. With `needsPeer`, a member gets ready only once it has reached the next. */
  describe({
    count = 3,
    mode = 'good',
    word = 'one',
    needsPeer = false,
    settings = {},
  } = {}): void {
    const names = Array.from({ length: count }, (_, at) => `db${at + 1}`)
    const members = names.map((name, at) => {
      const peer = needsPeer && { PEER: `\${tcp:${names[(at + 1) % count]}:5400}` }
      const config = { OBSERVER: String(this.#observer.url), MODE: mode, ...peer }
      const group = { replica_group: 'db', primary_check: ':5400/primary' }
      const own = { code: 'db', start: 'node db.mjs', volumes: ['data'], tcp: [5400, 5401], config }
      return [name, { ...own, runtime: 'embedded', ...group, ...settings }]
    })
    const web = { code: 'web', start: 'node web.mjs', depends_on: names, config: { WORD: word } }
    const services = { ...Object.fromEntries(members), web }
    this.write({ 'app.yaml': JSON.stringify({ name: 'shop', services }) })
  }

  /** Runs a command that must succeed, and returns its messages. */
  async says(line: string): Promise<string> {
    const { code, stdout, stderr } = await this.run(line)
    expect(code, `${line}: ${stdout}${stderr}`).toBe(0)
    return stderr + stdout
  }

  /** Returns the starts and stops since the last call. */
  takeEvents(): string[] {
    return this.#events.splice(0)
  }

  /** The node of each member, in the order of their names. */
  async homes(): Promise<number[]> {
    const { items } = await this.#fnd.api('GET', '/fnd/v1/volumes')
    return items.map((one: WireVolume) => one.node)
  }

  async warning(code: string): Promise<Warning | undefined> {
    const { warnings } = (await this.#fnd.api('GET', '/fnd/v1/status')).cluster
    return warnings.find((one: Warning) => one.code === code)
  }

  async untilState(state: string, ...names: string[]): Promise<void> {
    const isReached = async (): Promise<boolean> => {
      const { items } = await this.#fnd.api('GET', '/fnd/v1/services?consistency=local')
      return names.every(name =>
        items.some((one: WireService) => one.function === `shop/${name}` && one.state === state),
      )
    }
    await until(isReached, `${names} ${state}`)
  }

  override [Symbol.dispose](): void {
    void this.#observer.stop(true)
    super[Symbol.dispose]()
  }

  async #observe({ pathname, search }: URL): Promise<boolean> {
    const [event, name] = [pathname.slice(1), search.slice(1)]
    if (event === 'is-primary') return name === this.primary
    if (event === 'may-run') return this.startsWaitFor.then(() => !this.failing.has(name))
    this.#events.push(`${event} ${name}`)
    return true
  }
}

/** The events of members that restart one after the other. */
export function oneByOne(...names: string[]): string[] {
  return names.flatMap(name => [`stop ${name}`, `start ${name}`])
}
