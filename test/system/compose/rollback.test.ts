/** The rollback of a whole stack, in a real Docker daemon. */
import { afterAll, expect, setDefaultTimeout, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { runOnTerminal } from '../../deploy/terminal.ts'
import { Daemon } from '../docker/daemon.ts'
import { MountingStack, makeShellImage, shellService } from './mounting-stack.ts'

setDefaultTimeout(600_000)

const daemon = await Daemon.start({ bridge: true })
afterAll(() => daemon[Symbol.asyncDispose]())
await makeShellImage(daemon.docker)
await daemon.docker.getImage('shell:1').tag({ repo: 'shell', tag: '2' })
const env = { DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0', FND_ELECTION_TIMEOUT: '5s' }
const top = { volumes: { rows: {}, extra: {} }, secrets: { key: { file: './key' } } }
const serve = 'exec httpd -f -p 8080 -h /www'

function script(line: string, more = {}): object {
  return shellService(['rows:/rows'], { ports: [], command: ['sh', '-c', line], ...more })
}

function stackOf(release: number, { job = 'true', web = 'true' } = {}): object {
  return {
    db: script(`sleep 2; echo db${release} >> /rows/starts; ${serve}`, {
      image: `shell:${Math.min(release, 2)}`,
    }),
    seed: script(`echo seed${release} >> /rows/jobs`),
    job: script(`echo job${release} >> /rows/jobs; ${job}`, {
      restart: 'no',
      depends_on: ['db', 'seed'],
    }),
    web: script(`${web} || exit 1; echo web${release} >> /rows/starts; ${serve}`, {
      ports: [8080],
      depends_on: ['db', 'job'],
      env_file: 'web.env',
      secrets: ['key'],
    }),
    docs: shellService([]),
  }
}

const values = (word: string) => ({ 'web.env': `MODE=${word}`, key: word })
const showValues = 'echo $MODE $(cat /run/secrets/key)'

async function containerIds(word: string): Promise<string[]> {
  const all = await daemon.docker.listContainers()
  return all
    .filter(one => one.Command.includes(word))
    .map(one => one.Id)
    .sort()
}

test('a stack goes back in order and without jobs, also from a failed deploy', async () => {
  await using cluster = await LocalCluster.start(1, () => env)
  const fnd = cluster.node(0)
  await using _ = { [Symbol.asyncDispose]: async () => void (await fnd.stop()) }
  using user = new MountingStack(fnd, 'shop', values('good'))
  await user.deploy(stackOf(1), { top })
  await user.sh('docs', 'echo same > /tmp/mark')

  user.write(values('bad'))
  await user.deploy({ ...stackOf(2), cache: shellService(['extra:/extra']) }, { top })
  for (const target of ['shop', 'shop/db']) {
    const { code, screen } = await runOnTerminal(fnd, user, `rollback ${target}`, 'no')
    expect(screen).toContain('shop/db goes back from shell:2 to the older image shell:1')
    expect(code).toBe(2)
  }
  expect(await user.sh('web', `rm /rows/starts; ${showValues}`)).toBe('bad bad')
  const { code, stderr } = await user.run('rollback shop')
  expect(code, stderr).toBe(0)
  expect(await user.sh('web', showValues)).toBe('good good')
  expect(await user.sh('web', 'echo $(cat /rows/starts /rows/jobs)')).toBe(
    'db1 web1 seed1 job1 seed2 job2',
  )
  expect(await user.sh('docs', 'cat /tmp/mark')).toBe('same')
  expect(await user.ok('fns')).not.toContain('cache')
  const [, restore] = /before release 2: fnd (.*)/.exec(stderr) ?? []
  await user.ok(`${restore} --yes`)
  expect(await user.sh('web', 'cat /rows/jobs')).not.toContain('job2')

  user.write(values('good'))
  const web = await containerIds('web1')
  await user.deploy(stackOf(3, { job: 'false' }), { top, code: 1 })
  await user.ok('rollback shop')
  expect(await containerIds('web1')).toEqual(web)
  const failed = await user.deploy(stackOf(4, { web: 'false' }), { top, code: 1 })
  await user.ok(String(/this deploy has stored: fnd (.*)/.exec(failed)?.[1]))
  expect(await containerIds('echo db1')).toHaveLength(1)
  expect(await user.sh('web', showValues)).toBe('good good')
  user.write({ 'compose.yaml': JSON.stringify({ name: 'shop', services: stackOf(1), ...top }) })
  await user.ok('diff compose.yaml --exit-code')
})
