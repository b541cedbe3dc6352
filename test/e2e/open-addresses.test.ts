/** The log and `fnd doctor` are compared with the kernel's list of listening sockets. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { runCli } from '../cli/run-cli.ts'
import { until } from '../until.ts'
import { Fnd, openFiles, sharedFnd } from './fnd.ts'

setDefaultTimeout(120_000)

const fnd = sharedFnd({ FND_LISTEN: '0.0.0.0:0', FND_SPARE_WORKERS: '0', FND_ADMIN_LISTN: ':9000' })

function listening({ pid }: Fnd): string[] {
  const files = openFiles(pid)
  return readFileSync(`/proc/${pid}/net/tcp`, 'utf8')
    .split('\n')
    .map(line => line.trim().split(/ +/))
    .filter(fields => fields[3] === '0A' && files.includes(`socket:[${fields[9]}]`))
    .map(([, local = '']) => {
      const [host = '', port = ''] = local.split(':')
      return `${Buffer.from(host, 'hex').reverse().join('.')}:${Number.parseInt(port, 16)}`
    })
    .sort()
}

/** Returns the addresses that other machines can reach. */
async function expectAllNamed(node: Fnd): Promise<string[]> {
  const { stdout } = await runCli(['doctor'], { server: node })
  const named = Array.from(stdout.matchAll(/address for .*: (\S+)/g), ([, address]) => address)
  const open = listening(node)
  expect(named.sort()).toEqual(open)
  for (const address of open) expect(node.logText()).toContain(`listening on ${address} `)
  return open.filter(address => !address.startsWith('127.'))
}

const visit = (headers = {}) =>
  fetch(fnd.url, { headers: { accept: 'text/html', ...headers }, redirect: 'manual' })

test('only someone with a token opens the console to other machines', async () => {
  const atStart = listening(fnd)
  for (const host of ['fn.example', `192.0.2.1:${fnd.port}`]) {
    expect(await (await visit({ host })).text()).toContain('run `fnd console`')
  }
  expect(listening(fnd)).toEqual(atStart)
  const local = (await visit()).headers.get('location') ?? ''
  expect((await fetch(local)).status).toBe(200)
  expect(await expectAllNamed(fnd)).toEqual(atStart.filter(one => one.startsWith('0.')))

  await fnd.stop()
  await fnd.start()
  const { port } = new URL(local)
  expect(listening(fnd)).toContain(`127.0.0.1:${port}`)
  expect((await visit({ host: 'fn.example' })).status).toBe(200)

  const { stderr } = await runCli(['console', '--no-open'], { server: fnd })
  expect(stderr).toContain(`listen on 0.0.0.0:${port} (all addresses)`)
  expect(await expectAllNamed(fnd)).toContain(`0.0.0.0:${port}`)
  const remote = await visit({ host: `fn.example:${fnd.port}` })
  expect(remote.headers.get('location')).toBe(`http://fn.example:${port}/fnd/console/`)
})

test("Redis's port is named while it is open", async () => {
  const count = listening(fnd).length
  const path = `/fnd/v1/apps/${await fnd.appId('shop')}/redis`
  await fnd.api('PUT', path)
  await until(() => listening(fnd).length === count + 1)
  await expectAllNamed(fnd)
  await fnd.api('DELETE', path)
  await until(() => listening(fnd).length === count)
  await expectAllNamed(fnd)
})

test('a misspelt variable is named', async () => {
  const { stdout } = await runCli(['doctor'], { server: fnd })
  for (const text of [stdout, fnd.logText()]) expect(text).toMatch(/_LISTN is .*FND_ADMIN_LISTEN/)
})

test('a console on all addresses exposes an admin API that is otherwise on loopback', async () => {
  await using apart = await Fnd.start({
    FND_ADMIN_LISTEN: '127.0.0.1:0',
    FND_CONSOLE_LISTEN: '0.0.0.0:0',
    FND_SPARE_WORKERS: '0',
  })
  apart.url = /"admin":"(.*?)"/.exec(apart.logText())?.[1] ?? ''
  expect(await expectAllNamed(apart)).toHaveLength(1)
  const { stdout } = await runCli(['doctor'], { server: apart })
  expect(stdout).toMatch(/warn +admin address: the console's address, 0\.0\.0\.0:/)
})
