/** Each way to redirect a service's name, through the real rules in a network of its own. */
import { afterEach, beforeEach, expect, test } from 'bun:test'
import { systemClock } from '../../../src/base/time/clock.ts'
import type { TableDefinition } from '../../../src/linux/nftables/messages.ts'
import { jump } from '../../../src/linux/nftables/rules.ts'
import { containerTable } from '../../../src/network/container-rules.ts'
import { hostTable, labelOf } from '../../../src/network/host-rules.ts'
import { NamedPorts } from '../../../src/network/named-ports.ts'
import { openTable } from '../../../src/network/open-table.ts'
import type { Redirect } from '../../../src/network/rulesets.ts'
import { Namespace } from './namespace.ts'

const host = '127.9.8.7'
let resources: DisposableStack
let network: Namespace

beforeEach(() => {
  resources = new DisposableStack()
  network = new Namespace(1, resources)
  network.configure('link set lo up')
})
afterEach(() => resources.dispose())

function listen(port = 0) {
  const socket = { open: (one: Bun.Socket) => void one.end('hello'), data: () => undefined }
  const server = network.enter(() => Bun.listen({ hostname: host, port, socket }))
  return { port: server.port, [Symbol.dispose]: () => server.stop(true) }
}

const readFrom = (port: number) => network.read(host, port)

const tables: Record<string, (redirect: Redirect) => TableDefinition> = {
  host: redirect => hostTable('fnd-test', 63, redirect),
  container: redirect =>
    containerTable({ host: undefined, foreignTtl: 63, hasResolver: true }, redirect),
}
const refusals: Redirect[][] = [[], ['rewrite'], ['rewrite', 'nat']]
const rows = Object.keys(tables).flatMap(kind => refusals.map(refused => ({ kind, refused })))

test.each(rows)(
  'the table of a $kind, if the kernel refuses $refused',
  async ({ kind, refused }) => {
    const { table, whyNoNames } = network.enter(() =>
      openTable(redirect => {
        const definition = tables[kind]?.(redirect) ?? expect.unreachable()
        const chains = { ...definition.chains, invalid: { rules: [[jump('missing')]] } }
        return refused.includes(redirect) ? { ...definition, chains } : definition
      }),
    )
    resources.use(table)
    if (kind === 'host') {
      const label = labelOf('app', 'instances')
      table.assign({}, [
        { set: 'address_labels', key: [host], value: label },
        { set: 'process_access', key: [0, label] },
      ])
    }
    const other = resources.use(listen())
    expect(await readFrom(other.port)).toBe('hello')
    const listening = new Set([80])
    const ports = resources.use(
      new NamedPorts({
        table,
        clock: systemClock,
        listen: () => listen(),
        isOpen: async ({ port }) => listening.has(port),
        enter: run => network.enter(run),
        attempt: step => step(),
      }),
    )
    ports.update([{ name: 'db', host, ports: [{ port: 5432, protocol: 'tcp' }] }])

    const hasNames = refused.length < 2
    expect(whyNoNames === undefined).toBe(hasNames)
    expect(await readFrom(5432)).toBe(hasNames ? 'hello' : 'refused')
    expect(await readFrom(other.port)).toBe('refused')
    expect(await readFrom(80)).toBe('refused')

    ports.update([{ name: 'db', host, ports: [], anyPortOf: 'db' }])
    ports.updateGate()
    expect(await readFrom(80)).toBe(hasNames ? 'hello' : 'refused')
    expect(await readFrom(other.port)).toBe('refused')
    listening.clear()
    expect(await readFrom(80)).toBe('refused')
  },
)
