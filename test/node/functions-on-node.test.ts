/** Tests when a function runs on the host's Node, through the command line and a whole node. */
import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { serverOfFile } from '../api/access/server.ts'
import { InProcessWorkspace } from '../deploy/in-process-workspace.ts'

const fnd = await serverOfFile()

const names = `export default () => (typeof Bun === 'undefined' ? 'node' : 'embedded') as string`
const needsBun = `export default () => Bun.version && 'embedded'`
const runtimeOf = async (user: InProcessWorkspace, fn: string) =>
  (await user.ok(`call ${fn}`)).trim()

test('the setting needs no deploy, outlasts one, and follows a rollback', async () => {
  using user = new InProcessWorkspace(fnd, { 'a.ts': names })
  await user.ok('deploy a.ts --app switch')
  expect(await runtimeOf(user, 'switch/a')).toBe('embedded')
  expect((await user.run('fns update switch/a --runtime node')).stderr).not.toContain('warning')
  expect(await runtimeOf(user, 'switch/a')).toBe('node')

  user.write({ 'a.ts': `${names} // changed` })
  await user.ok('deploy a.ts --app switch')
  expect(await runtimeOf(user, 'switch/a')).toBe('node')
  user.write({ 'a.ts': needsBun })
  await user.ok('deploy a.ts --app switch --runtime embedded')
  expect(await runtimeOf(user, 'switch/a')).toBe('embedded')
  await user.ok('rollback switch/a')
  expect(await runtimeOf(user, 'switch/a')).toBe('node')
})

test.each([
  ['node', 'embedded'],
  ['embedded', 'node'],
])('an idle function that starts only on %s is not switched to %s', async (own, other) => {
  const test = `${own === 'node' ? '' : '!'}process.versions.bun`
  const code = `if (${test}) throw new Error('wrong runtime')\n${names}`
  using user = new InProcessWorkspace(fnd, { 'a.ts': code })
  await user.ok(`deploy a.ts --app only-${own} --runtime ${own} --no-check`)
  expect(await user.fails(`fns update only-${own}/a --runtime ${other}`)).toMatch(
    /^1 .*wrong runtime/s,
  )
  expect(await runtimeOf(user, `only-${own}/a`)).toBe(own)
})

test('code that needs Bun is refused for Node, on every route', async () => {
  using user = new InProcessWorkspace(fnd, { 'a.ts': needsBun, 'b.ts': names })
  const refusal = /a cannot run on Node, which lacks Bun\.version in a\.ts/
  expect(await user.fails('deploy a.ts --app bun --runtime node')).toMatch(refusal)
  await user.ok('deploy a.ts --app bun')
  expect(await user.fails('fns update bun/a --runtime node')).toMatch(refusal)

  await user.ok('deploy b.ts --app bun --runtime node')
  user.write({ 'b.ts': needsBun })
  expect(await user.fails('deploy b.ts --app bun --no-check')).toContain('cannot run on Node')
  expect(await runtimeOf(user, 'bun/b')).toBe('node')
})

test('a script that runs once for each call cannot have the setting', async () => {
  using user = new InProcessWorkspace(fnd, { 'once.js': 'console.log(1)' })
  expect(await user.fails('deploy once.js --format default --runtime node')).toContain(
    'once cannot have the runtime node, because it does not apply to the format default',
  )
})

test.each([
  ['web --start ./start.sh', 'its commands start bun'],
  ['project', 'its commands start bun'],
  ['site', 'a static site runs no code'],
  ['sites', 'a static site runs no code'],
  ['run.sh --exec', 'it applies only to JavaScript'],
])('deploy %s fails with --runtime node, and stores nothing', async (code, reason) => {
  using user = new InProcessWorkspace(fnd, {
    'web/package.json': '{"scripts":{"start":"bun server.js"}}',
    'web/start.sh': '#!/bin/sh\nexec npm start\n',
    'web/server.js': '',
    'project/app.yaml': 'services: { web: { code: ../web, start: bun server.js } }',
    'site/index.html': '',
    'sites/app.yaml': 'functions: { site: { code: ../site } }',
    'run.sh': '#!/bin/sh\n',
  })
  expect(await user.fails(`deploy ${code} --app unused --runtime node`)).toContain(
    `cannot have the runtime node, because ${reason}`,
  )
  expect(await user.ok('apps list')).not.toContain('unused')
})

test.each([
  ['web', 'its commands start bun'],
  ['site', 'a static site runs no code'],
  ['run', 'it applies only to JavaScript'],
  ['image', 'an image brings its own runtime'],
])('an update of %s fails with --runtime node, and stores nothing', async (name, reason) => {
  using user = new InProcessWorkspace(fnd, {
    'web/Procfile': 'web: bun server.js',
    'web/server.js': 'Bun.serve({ fetch: () => new Response() })',
    'site/index.html': '',
    run: '#!/bin/sh\n',
  })
  const code = name === 'run' || name === 'image' ? 'run --exec' : name
  await user.ok(`deploy ${code} --app updated --name ${name} --no-check`)
  const image = name === 'image' ? '--image example/hello:1' : ''
  expect(await user.fails(`fns update updated/${name} --runtime node ${image}`.trim())).toContain(
    `cannot have the runtime node, because ${reason}`,
  )
  expect(await user.ok(`fns inspect updated/${name} --json`)).not.toContain('fnd.io/runtime')
})

test('without a fitting Node, the change fails, and a function stays where it ran', async () => {
  const engines = (node: string) => ({ 'package.json': JSON.stringify({ engines: { node } }) })
  using user = new InProcessWorkspace(fnd, { 'a.ts': names, ...engines('>=999') })
  const refusal = /a cannot run on Node: it needs Node >=999 on .*found: \d/
  const deploy = 'deploy a.ts --app unfit'
  expect(await user.fails(`${deploy} --runtime node`)).toMatch(refusal)
  await user.ok(deploy)
  for (const line of [`${deploy} --no-check`, 'fns update unfit/a'])
    expect(await user.fails(`${line} --runtime node`)).toMatch(refusal)
  expect(await runtimeOf(user, 'unfit/a')).toBe('embedded')

  user.write(engines('18 - 998 || 1000'))
  await user.ok('deploy a.ts --app unfit --runtime node')
  user.write(engines('>=999'))
  expect(await user.fails('deploy a.ts --app unfit')).toContain('it needs Node >=999')
  expect(await runtimeOf(user, 'unfit/a')).toBe('node')
})

test("in a project, runtime names Fn's language, and the annotation asks for Node", async () => {
  using user = new InProcessWorkspace(fnd, {
    'shop/a.ts': names,
    'shop/app.yaml': `name: yaml
functions:
  language: { code: a.ts, runtime: node }
  setting: { code: a.ts, runtime: node, annotations: { fnd.io/runtime: node } }
`,
  })
  const { stderr } = await user.run('deploy shop')
  expect(stderr).not.toContain('warning')
  expect(stderr.match(/\w+(?=: "runtime: node" names Fn's language)/g)).toEqual(['language'])
  expect(await runtimeOf(user, 'yaml/language')).toBe('embedded')
  expect(await runtimeOf(user, 'yaml/setting')).toBe('node')

  await user.ok('export saved --app yaml')
  const saved = readFileSync(join(user.dir, 'saved/yaml/setting/func.yaml'), 'utf8')
  expect(saved).toContain('fnd.io/runtime: node')
  await user.ok('fns update yaml/setting --runtime embedded')
  await user.ok('deploy saved/yaml')
  expect(await runtimeOf(user, 'yaml/setting')).toBe('node')
})
