/** Tests which runtime a web service gets and keeps, through the command line and a whole node. */
import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { chooseRuntime } from '../../src/api/projects/runtimes.ts'
import { serverOfFile } from '../api/access/server.ts'
import { InProcessWorkspace } from '../deploy/in-process-workspace.ts'

const fnd = await serverOfFile()

const runtime = `(process.versions.bun ? 'embedded' : 'node')`
const server = `require('http').createServer((_, res) => res.end(${runtime})).listen(process.env.PORT)`
const site = (node?: string) => ({
  'site/package.json': JSON.stringify({ scripts: { start: 'node a.js' }, engines: { node } }),
  'site/a.js': server,
})
const project = (name: string) => ({ 'app.yaml': `name: ${name}\nservices: {web: {code: site}}` })

async function stderrOf(user: InProcessWorkspace, line: string): Promise<string> {
  const { code, stderr } = await user.run(line)
  expect(code, stderr).toBe(0)
  return stderr
}

async function settingOf(user: InProcessWorkspace, name: string): Promise<unknown> {
  return (await user.json(`fns show ${name}`)).annotations['fnd.io/runtime']
}

test.each<[string | undefined, (string | undefined)[], string]>([
  [undefined, ['22.1.0', '26.0.0'], 'Node 22.1.0 and 26.0.0'],
  ['18.x', ['18.19.1'], 'Node 18.19.1'],
  [undefined, ['18.19.1'], 'the embedded runtime, because it needs Node >=20.10'],
  [undefined, [undefined], '(found: none)'],
  ['>=24', ['26.0.0', '22.1.0'], 'the embedded runtime, because not every node has Node >=24'],
  [undefined, ['26.0.0', undefined], 'the embedded runtime, because not every node has Node'],
])('engines %j and the versions %j give %s', (engines, versions, text) => {
  expect(chooseRuntime(engines, versions)).toEqual({
    runtime: text.startsWith('Node') ? 'node' : 'embedded',
    description: expect.stringContaining(text),
  })
})

test('all commands of a new service run on Node, and the choice stays', async () => {
  using user = new InProcessWorkspace(fnd, {
    ...project('chosen'),
    ...site(),
    'site/Procfile': `web: npm start\nrelease: node print.js && bun print.js`,
    // Old packages load this module, which Node 26 has removed.
    'site/print.js': `new (require('_stream_transform'))()
      console.log('printed by ' + ${runtime})`,
  })
  expect((await user.run('diff')).stderr).not.toContain('runs on')
  const first = await stderrOf(user, 'deploy')
  expect(first).toMatch(/printed by node\s+printed by embedded/)
  expect(first.match(/service web runs on Node \d+\./g)).toHaveLength(1)
  expect(await user.ok('call chosen/web')).toBe('node')
  expect(await settingOf(user, 'chosen/web')).toBe('node')
  expect(await user.ok('diff --prune')).toContain('no changes')
  expect(await user.ok('deploy --prune')).toContain('no changes')
  await user.ok('export saved --app chosen')
  expect(readFileSync(join(user.dir, 'saved/chosen/web/func.yaml'), 'utf8')).toContain(
    'runtime: node',
  )

  user.write(site('>=999'))
  const refusal = await user.fails('deploy --no-check')
  expect(refusal).toMatch(/web cannot run on Node: it needs Node >=999/)
  expect(refusal).not.toContain('printed by')
  await user.ok('deploy --runtime embedded')
  expect(await user.ok('call chosen/web')).toBe('embedded')
  await user.ok('rollback chosen/web')
  expect(await user.ok('call chosen/web')).toBe('node')
  await user.ok('apps rm chosen --recursive --yes')
})

test('without a fitting Node, a new service gets the embedded runtime, and keeps it', async () => {
  using user = new InProcessWorkspace(fnd, site('>=999'))
  const deploy = 'deploy site --app unfit --name web'
  expect(await user.fails(`${deploy} --runtime node --no-check`)).toContain('needs Node >=999')
  expect(await stderrOf(user, deploy)).toMatch(
    /the service runs on the embedded runtime, because it needs Node >=999 .*found: \d/,
  )
  expect(await settingOf(user, 'unfit/web')).toBe('embedded')
  expect(await user.fails('fns update unfit/web --runtime node')).toContain('needs Node >=999')
  user.write(site())
  expect(await stderrOf(user, `${deploy} --no-check --no-always-on`)).not.toContain('runs on')
  expect(await settingOf(user, 'unfit/web')).toBe('embedded')
  await user.ok('apps rm unfit --recursive --yes')
})

test('a service without the setting stays embedded, and so does a copy of its export', async () => {
  using user = new InProcessWorkspace(fnd, { ...project('unset'), ...site() })
  await user.ok('deploy --no-check --no-always-on')
  await user.ok('fns update unset/web --annotation fnd.io/runtime=')
  user.write({ 'site/new.txt': '' })
  expect(await stderrOf(user, 'deploy --no-check')).not.toContain('runs on')
  await user.ok('export saved --app unset')
  await user.ok('deploy saved/unset --app copy --no-check')
  expect(await settingOf(user, 'unset/web')).toBeUndefined()
  expect(await user.ok('call copy/web')).toBe('embedded')
})

test('a service that says bun, or needs its APIs, runs on the embedded runtime', async () => {
  using user = new InProcessWorkspace(fnd, {
    ...site(),
    'site/Procfile': 'web: bun a.js',
    'apis/Procfile': 'web: node a.js',
    'apis/a.js': `Bun.serve({ fetch: () => new Response('served') })`,
  })
  expect(await stderrOf(user, 'deploy site --app bun')).not.toContain('runs on')
  expect(await user.ok('call bun/site')).toBe('embedded')
  expect(await user.fails('deploy apis --app bun --runtime node')).toContain(
    "hint: Node lacks Bun's APIs",
  )
  expect(await stderrOf(user, 'deploy apis --app bun')).toContain(
    'service apis runs on the embedded runtime, because Node lacks Bun.serve in a.js',
  )
  expect(await settingOf(user, 'bun/apis')).toBe('embedded')
  await user.ok('apps rm bun --recursive --yes')
})

test('a failed start is not repeated on the other runtime, and names its own', async () => {
  const starts: string[] = []
  await using counter = Bun.serve({
    port: 0,
    hostname: '127.0.0.1',
    fetch: async request => new Response(String(starts.push(await request.text()))),
  })
  const report = `fetch('${counter.url}', { method: 'POST', body: ${runtime} })`
  using user = new InProcessWorkspace(fnd, {
    ...site(),
    'site/a.js': `${report}.then(() => process.exit(3))`,
  })
  expect(await user.fails('deploy site --app fails')).toContain("it ran on the server's Node\n")
  expect(await user.fails('deploy site --app fails --runtime embedded')).toContain(
    "it ran on the embedded runtime; to use the server's Node, pass --runtime node\n",
  )
  expect(starts).toEqual(['node', 'embedded'])
})

test('a function gets Node when it becomes a service, and loses it again', async () => {
  using user = new InProcessWorkspace(fnd, {
    ...site(),
    'a.mjs': `export default () => ${runtime}`,
  })
  const names = '--app kinds --name web'
  await user.ok(`deploy a.mjs ${names}`)
  expect(await stderrOf(user, `deploy site ${names}`)).toContain('runs on Node')
  await user.ok(`deploy a.mjs ${names}`)
  expect(await user.ok('call kinds/web')).toBe('embedded')
})
