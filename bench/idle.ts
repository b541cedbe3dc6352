/**
 * Measures fnd's own CPU time while its web services get no requests. Every fifth has a volume of
 * 1,000 files, and every tenth a worker.
 *
 * npm run bench -- idle [--services N,N] [--nodes N] [--megabytes N] [--seconds N]
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { wakeUpsOf } from '../test/processes.ts'
import { binary, cpuUs, table } from './fnd.ts'
import { BenchCluster, type BenchMember } from './members.ts'

const { values } = parseArgs({
  options: {
    services: { type: 'string', default: '0,10,100' },
    nodes: { type: 'string', default: '1' },
    megabytes: { type: 'string', default: '0' },
    seconds: { type: 'string', default: '60' },
  },
})
const seconds = Number(values.seconds)
/** For the first snapshots, and for the garbage of the deploys. */
const settleMs = 20_000

const source = `const fs = require('fs')
if (fs.existsSync('data')) for (let at = 0; at < 1000; at++) fs.writeFileSync('data/' + at, 'x')
require('http').createServer((request, response) => response.end()).listen(process.env.PORT)
`

async function deploy(member: BenchMember, number: number): Promise<void> {
  const app = `app${number}`
  const dir = join(member.dir, app)
  const worker = number % 10 === 1 ? 'worker: sleep 86400\n' : ''
  mkdirSync(dir)
  writeFileSync(join(dir, 'package.json'), '{}')
  writeFileSync(join(dir, 'Procfile'), `web: node server.js\n${worker}`)
  writeFileSync(join(dir, 'server.js'), source)
  const flags = ['--app', app, '--memory', '128', ...(number % 5 === 0 ? ['--volume', 'data'] : [])]
  const { code, stderr } = await member.runBeside([
    binary,
    'deploy',
    dir,
    '--runtime=embedded',
    ...flags,
  ])
  if (code !== 0) throw new Error(`cannot deploy ${app}: ${stderr}`)
}

async function measure(member: BenchMember, services: number): Promise<(string | number)[]> {
  const { pid } = member
  await Bun.sleep(settleMs)
  const before = { us: cpuUs(pid), wakeUps: wakeUpsOf(pid) }
  await Bun.sleep(seconds * 1000)
  const percent = (cpuUs(pid) - before.us) / seconds / 10_000
  const wakeUps = (wakeUpsOf(pid) - before.wakeUps) / seconds
  return [services, (await member.status())?.role ?? '', percent, wakeUps]
}

const totalBytes = Number(values.megabytes) * 2 ** 20
const env = totalBytes === 0 ? {} : { FND_MAX_TOTAL_MEMORY_BYTES: String(totalBytes) }
await using cluster = await BenchCluster.start(Number(values.nodes), env)
const rows: (string | number)[][] = [['services', 'node', '% of a core', 'wake-ups/s']]
let deployed = 0
for (const services of values.services.split(',').map(Number)) {
  while (deployed < services) await deploy(cluster.first, ++deployed)
  rows.push(...(await Promise.all(cluster.members.map(member => measure(member, services)))))
}
table(rows)
// A node that is killed leaves the cgroups of its instances behind.
await Promise.all(cluster.members.map(member => member.stop()))
