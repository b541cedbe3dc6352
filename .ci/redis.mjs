/**
 * Runs the Redis scenarios of real libraries on three nodes. Most use only the first URL, which is
 * a follower's, so that commands pass through a follower and the leader. Arguments: the suite's
 * run.mjs, the binary, and further arguments for the suite.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

const [suite, binary, ...suiteArgs] = process.argv.slice(2)
const dir = mkdtempSync(join(tmpdir(), 'fnd-redis-'))
const nodes = []

async function until(probe, what) {
  for (const endMs = Date.now() + 120_000; Date.now() < endMs; await sleep(100)) {
    const result = probe()
    if (result) return result
  }
  throw new Error(`timed out waiting until ${what}`)
}

async function startNode(name) {
  const log = join(dir, `${name}.log`)
  const env = {
    PATH: process.env.PATH,
    HOME: dir,
    DOCKER_HOST: 'none',
    FND_DATA: join(dir, name),
    FND_LISTEN: '127.0.0.1:0',
    FND_PEER_LISTEN: '127.0.0.1:0',
    FND_LOG_FORMAT: 'json',
    FND_SPARE_WORKERS: '0',
    // Other suites on the same cores must not cause elections, which clients see as errors.
    FND_ELECTION_TIMEOUT: '5s',
    FND_JOIN: nodes[0]?.peers ?? '',
  }
  const output = openSync(log, 'a')
  const node = { env, child: spawn(resolve(binary), { env, stdio: ['ignore', output, output] }) }
  node.exited = once(node.child, 'exit')
  nodes.push(node)
  const started = () => /^.*"fnd listens on .*$/m.exec(readFileSync(log, 'utf8'))?.[0]
  const { url, peers } = JSON.parse(await until(started, `${name} listens`))
  Object.assign(node, { url, peers })
}

function cli({ env, url }, ...args) {
  return execFileSync(resolve(binary), [...args, '--url', url], { env, encoding: 'utf8' }).trim()
}

function statusOf({ env, url }) {
  const { stdout } = spawnSync(resolve(binary), ['status', '--json', '--url', url], { env })
  return stdout.length > 0 ? JSON.parse(stdout) : undefined
}

/** Runs scenarios, prints their results, and returns how many were right. */
async function countRight(urls, names) {
  const args = [suite, urls.join(), ...suiteArgs, '--only', names.join()]
  const output = await text(spawn('node', args, { stdio: ['ignore', 'pipe', 'inherit'] }).stdout)
  process.stdout.write(output)
  return output.match(/^right /gm)?.length ?? 0
}

try {
  // The two runs below would otherwise both install the libraries.
  execFileSync('node', [suite, '--install'])
  for (const name of ['a', 'b', 'c']) await startNode(name)
  await until(() => statusOf(nodes[0])?.cluster.voters.length === 3, 'there are three voters')
  const leader = await until(
    () => nodes.find(node => statusOf(node)?.role === 'leader'),
    'one leads',
  )
  const ordered = nodes.filter(node => node !== leader).toSpliced(1, 0, leader)
  const listed = execFileSync('node', [suite, '--list', ...suiteArgs], { encoding: 'utf8' })
  const scenarios = listed.trim().split('\n')
  // The scenarios mostly wait, so two apps take half of them each.
  const runs = ['shop', 'blog'].slice(0, scenarios.length).map((app, half) => {
    cli(leader, 'apps', 'create', app)
    cli(leader, 'redis', 'enable', app)
    const urls = ordered.map(node => cli(node, 'redis', 'url', app))
    const names = scenarios.filter((_, at) => at % 2 === half)
    return countRight(urls, names)
  })
  const right = (await Promise.all(runs)).reduce((sum, count) => sum + count)
  console.log(`libraries: ${right} of ${scenarios.length}`)
  process.exitCode = right === scenarios.length ? 0 : 1
} finally {
  for (const { child } of nodes) child.kill()
  await Promise.all(nodes.map(node => node.exited))
  rmSync(dir, { recursive: true, force: true })
}
