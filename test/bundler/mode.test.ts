import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { buildBundleContent, type CodeOptions } from '../../src/bundler/content.ts'
import { buildSteps } from '../../src/cli/deploy/build/steps.ts'
import { withConfig } from '../../src/exec/service/commands.ts'
import { type Files, treeMaker } from '../files.ts'

const tree = treeMaker()

const pkg = (fields: object) => ({ 'package.json': JSON.stringify(fields) })
const starts = (start: string, more = {}) => pkg({ scripts: { start }, ...more })
const bundle = (files: Files, options: CodeOptions = {}) => buildBundleContent(tree(files), options)
const modeOf = async (files: Files, options?: CodeOptions) =>
  (await bundle(files, options)).notes?.[0]

const server = { 'index.js': 'require("http").createServer().listen(3000)' }
const handler = { 'index.js': 'export default () => 1' }
const exported = (rest: string) => ({ 'index.js': `module.exports = app\n${rest}` })
const nuxt = pkg({ dependencies: { nuxt: '4' } })

test.each<[string, Files, string]>([
  ['a server', { ...starts('node index.js'), ...server }, '(start script): node index.js'],
  ["a package's command", starts('next start'), '(start script): next start'],
  ['a command that loads a module', { ...starts('probot run ./index.js'), ...handler }, 'probot'],
  ['an app that listens', { ...starts('node index.js'), ...exported('app.listen(1)') }, 'node'],
  [
    'an app that listens except in tests',
    { ...starts('node .'), ...exported("if (process.env.NODE_ENV !== 'test') app.listen(1)") },
    'node .',
  ],
  [
    'an app that listens in another file',
    { ...starts('node index.js'), ...exported('require("./a")'), 'a.js': 'app.listen(1)' },
    'node',
  ],
  ['a build in the script', { ...starts('tsc && node dist/a.js'), ...server }, 'tsc && node'],
  ['prestart', pkg({ scripts: { prestart: 'a', start: 'b' } }), ': a && b'],
  ['a Procfile', { ...starts('a'), Procfile: '# web: c\r\nweb: b -x\r\n' }, '(Procfile): b -x'],
  ['only a worker', { Procfile: 'worker: node index.js', 'index.js': '' }, 'no web process'],
  ['a worker that is the script', { ...starts('a'), Procfile: 'bot: npm start' }, 'no web process'],
  ['a preset', { ...nuxt, '.output/server/index.mjs': '' }, '(Nuxt preset): node .output/server/'],
])('%s is a web service', async (_, files, text) => {
  const mode = await modeOf(files)
  expect(mode).toStartWith('mode: web service ')
  expect(mode).toContain(text)
})

test.each<[string, Files]>([
  ['no start command', server],
  ['no start command', { ...nuxt, ...handler }],
  ['no start command', { Procfile: 'worker: ./other', ...handler }],
  ['index.js is a Worker', { ...starts('vite'), 'wrangler.toml': 'main="index.js"', ...handler }],
  ['the start command runs the tool wrangler', { ...starts('npx wrangler dev'), ...handler }],
  ['index.js is a handler', { ...starts('bun run index.js'), ...handler }],
  [
    'index.js is a handler',
    { ...starts('node a.js', { main: 'index.js' }), 'a.js': '', ...handler },
  ],
  [
    'index.js is a handler',
    { ...starts('node index.js'), ...exported('if (!process.env.VERCEL) {\n  app.listen(1)\n}') },
  ],
  [
    'the start command needs dist/a.js, which does not exist',
    { ...starts('node dist/a.js'), ...server },
  ],
  [
    'the start command needs nodemon, which the project has not installed',
    { ...starts('nodemon index.js'), ...server },
  ],
])('a directory stays a function: %s', async (reason, files) => {
  expect(await modeOf(files)).toBe(`mode: function (${reason})`)
})

test("a service brings a parent's packages that it uses without declaring them", async () => {
  const dir = tree({
    'node_modules/lib/index.js': '',
    'api/package.json': '{ "scripts": { "start": "node index.js" } }',
    'api/index.js': `require('lib'); ${server['index.js']}`,
  })
  const { files } = await buildBundleContent(join(dir, 'api'), {})
  expect(files.map(file => file.path)).toContain('app/node_modules/lib/index.js')
})

test('a function says what it ignores', async () => {
  const files = { ...server, Procfile: 'web: node dist/a.js\nrelease: b\noops' }
  const { notes = [] } = await bundle(files)
  expect(notes[1]).toContain('Procfile:3: write')
  expect(notes[2]).toStartWith("a function ignores the Procfile's release;")
})

test('flags force either mode', async () => {
  const files = { ...starts('node index.js'), ...server }
  expect(await modeOf(files, { mode: 'function' })).toBe('mode: function (as requested)')
  expect(await modeOf(files, { entry: 'index.js' })).toBe('mode: function (as requested)')
  expect(await modeOf({ ...files, ...handler }, { mode: 'service' })).toContain('web service')
  expect(await modeOf({ Procfile: 'web: a' }, { start: 'b' })).toEndWith('command): b')
})

test.each<[string, Files, CodeOptions]>([
  ['needs a start command', server, { mode: 'service' }],
  ['both a web service and a function', server, { start: 'a', exec: true }],
  ['Procfile:3: write "type: command"', { Procfile: 'web: a\n\nrelease migrate' }, {}],
  ['Procfile:2: the type web appears twice', { Procfile: 'web: a\nweb: b' }, {}],
  ['Release would run as a worker', { Procfile: 'web: a\nRelease: migrate' }, {}],
  ['the start command is empty', server, { start: ' ' }],
  ['this Nuxt project has no .output/server/index.mjs', nuxt, {}],
  ['--override entry: no such field', handler, { override: { entry: 'a' } }],
  ['--override takes: invalid value "a"', handler, { override: { takes: 'a' } }],
  ['do not apply to a web service', server, { start: 'a', override: { main: true } }],
])('refused: %s', async (message, files, options) => {
  await expect(bundle(files, options)).rejects.toThrow(message)
})

test("a service's manifest has the Procfile's types, and what package.json says", async () => {
  const { manifest } = await bundle({
    ...starts('serve', { name: 'shop', engines: { node: '>=20' } }),
    Procfile: 'release: migrate\nworker: work',
  })
  expect(manifest).toEqual({
    version: 1,
    kind: 'service',
    cwd: 'app',
    processes: { web: 'serve', release: 'migrate', worker: 'work' },
    engines: { node: '>=20' },
    env: { npm_package_name: 'shop' },
  })
})

test('a private key is deployed only if the config names it', async () => {
  const key = '-----BEGIN PRIVATE KEY-----'
  const options = { start: 'a', config: { KEY_PATH: './a.pem' } }
  const { files, notes } = await bundle({ 'a.pem': key, 'b.pem': key }, options)
  expect(files.map(file => file.path)).toEqual(['app/a.pem'])
  expect(notes?.slice(1)).toEqual([
    'left out (private key): b.pem',
    'deployed because the config names it: a.pem',
  ])
})

test('flags override what is inferred for a function', async () => {
  const dir = tree({
    'other.js': 'require("sniff"); module.exports = () => Deno.cwd()',
    'node_modules/sniff/index.js': 'typeof self !== "undefined" && self.document === undefined',
    'data/a.txt': '',
  })
  const summary = async (options: CodeOptions) => {
    const { manifest, files } = await buildBundleContent(dir, { entry: 'other.js', ...options })
    const isPatched = files.some(file => file.content instanceof Uint8Array)
    const hasData = files.some(file => file.path === 'data/a.txt')
    return [Reflect.get(manifest, 'deno'), Reflect.get(manifest, 'takes'), isPatched, hasData]
  }
  expect(await summary({})).toEqual([true, undefined, true, true])
  const override = { deno: false, takes: 'request' }
  const options = { override, patch: false, exclude: [join(dir, 'data')] }
  expect(await summary(options)).toEqual([undefined, 'request', false, false])
})

test.each([
  ['package-lock.json', 'npm ci'],
  ['pnpm-lock.yaml', 'pnpm install'],
  ['yarn.lock', 'yarn install'],
  ['bun.lock', 'bun install'],
  ['no-lock', 'npm install'],
])('with %s, --build runs %s at the root of the workspace', (lock, install) => {
  const dir = tree({
    [lock]: '',
    ...pkg({ workspaces: ['web'] }),
    'web/package.json': '{ "scripts": { "build": "a" } }',
  })
  const steps = buildSteps(join(dir, 'web'))
  expect(steps.map(step => [step.command.slice(0, 2).join(' '), step.dir])).toEqual([
    [install, dir],
    [install.replace(/ .*/, ' run'), join(dir, 'web')],
  ])
})

test('--build prefers heroku-postbuild', () => {
  const dir = tree(pkg({ scripts: { build: 'a', 'heroku-postbuild': 'b' } }))
  expect(buildSteps(dir).at(-1)?.command).toEqual(['npm', 'run', 'heroku-postbuild'])
})

test.each([
  ['.next/standalone', 'server.js', ''],
  ['.next/standalone', 'apps/web/server.js', ''],
  ['copy', 'server.js', 'process.env.__NEXT_PRIVATE_STANDALONE_CONFIG = 1'],
])('the output of Next.js in %s runs its %s', async (at, file, text) => {
  const dir = tree({
    [`${at}/package.json`]: starts('next start')['package.json'],
    [`${at}/${file}`]: text,
  })
  const { manifest, notes } = await buildBundleContent(join(dir, at), {})
  expect(manifest).toMatchObject({ processes: { web: `HOSTNAME=0.0.0.0 node ${file}` } })
  expect(notes?.join()).toContain('.next/static')
})

test('only a Ruby project gets the variables for production, and its config wins', async () => {
  const envOf = async (files: Files, start: string) =>
    Object((await bundle(files, { start })).manifest).env ?? {}
  const env = await envOf({ Gemfile: '' }, './run')
  expect(env).toMatchObject({ RACK_ENV: 'production', RAILS_LOG_TO_STDOUT: 'enabled' })
  expect(await envOf(server, 'ruby app.rb')).toEqual(env)
  expect(await envOf(server, 'node index.js')).toEqual({})
  expect(withConfig(env, { RACK_ENV: 'test' })).toMatchObject({ RACK_ENV: 'test', APP_ENV: 'test' })
})

const appJson = (fields: object) => ({ 'app.json': JSON.stringify(fields) })
const fly = { 'fly.toml': '[deploy]\nrelease_command = "migrate up"' }

test.each<[Files, RegExp]>([
  [appJson({ scripts: { dokku: { predeploy: 'a' } } }), /predeploy .*app.json.*release: a$/],
  [appJson({ scripts: { postdeploy: { command: 'a' } } }), /postdeploy .*fnd exec .* a$/],
  [appJson({ cron: [{ command: 'a', schedule: '@daily' }] }), /^$/],
  [fly, /fly.toml.*release: migrate up$/],
  [{ '.profile': 'umask 027' }, /\.profile;.*--config/],
  [{ '.profile.d/a.sh': '' }, /\.profile\.d.*--config/],
  [{ '.pnp.cjs': '' }, /Plug'n'Play.*nodeLinker/],
  [{ ...fly, Procfile: 'release: migrate up', 'app.json': 'not JSON' }, /^$/],
])('the deploy names what it does not read: %j', async (files, warning) => {
  const { notes = [] } = await bundle(files, { start: 'serve' })
  expect(notes.filter(note => note.includes('does not read')).join()).toMatch(warning)
})

const ecosystem = { 'ecosystem.config.js': "module.exports = { apps: [{ script: 'index.js' }] }" }
const pm2NoteOf = ({ notes = [] }: { notes?: readonly string[] | undefined }) =>
  notes.filter(note => note.includes("pm2's")).join()

test.each<[Files, RegExp]>([
  [{ ...ecosystem, ...starts('node index.js') }, /^warning: .* ecosystem\.config\.js; .*Procfile/],
  [ecosystem, /ecosystem\.config\.js/],
  [{ 'ecosystem.prod.config.cjs': '', 'pm2.json': '' }, /config\.cjs and pm2\.json;/],
  [{ 'ecosystem.yml': '' }, /ecosystem\.yml/],
  [{ 'ecosystems.js': '', 'ecosystem.md': '' }, /^$/],
  [{ ...ecosystem, ...starts('pm2-runtime start ecosystem.config.js') }, /^$/],
  [{ ...ecosystem, ...starts('pm2-runtime index.js'), Procfile: 'web: npm start' }, /^$/],
  [{ ...ecosystem, ...starts('pm2 start'), Procfile: 'web: node index.js' }, /ecosystem/],
])("the deploy names pm2's configuration unless pm2 runs: %j", async (files, warning) => {
  expect(pm2NoteOf(await bundle({ ...server, ...files }))).toMatch(warning)
})

test("pm2's configuration is named for a file that it starts, and without an entry", async () => {
  const dir = tree({ ...ecosystem, ...server, 'other.js': handler['index.js'] })
  expect(pm2NoteOf(await buildBundleContent(join(dir, 'index.js'), {}))).toContain('ecosystem')
  expect(pm2NoteOf(await buildBundleContent(join(dir, 'other.js'), {}))).toBe('')
  await expect(
    bundle({ ...ecosystem, ...pkg({}), 'bin/a.js': '', 'b.js': '' }),
  ).rejects.toMatchObject({
    hint: expect.stringContaining("fnd does not read pm2's ecosystem.config.js"),
  })
})

const page = { 'index.html': '<script src="./main.js"></script><script src=/src/main.ts></script>' }
const vite = {
  ...page,
  ...pkg({ devDependencies: { vite: '7' } }),
  'src/main.ts': 'export default 1',
}
const built = { 'dist/index.html': '' }
const astro = { ...pkg({ dependencies: { astro: '5' } }), ...built }

test.each<[string, Files, CodeOptions, string]>([
  ['a page with its script', { ...page, 'main.js': 'alert(1)' }, {}, 'static site (index.html)'],
  ['a page beside a handler', { ...page, ...handler }, {}, 'function'],
  ['a handler that a page loads', { ...page, 'main.js': handler['index.js'] }, {}, 'function'],
  ['a page with a start script', { ...page, ...starts('serve') }, {}, 'web service'],
  ['a forced site', { ...page, ...handler }, { mode: 'static' }, 'static site (as requested)'],
  ['Vite', { ...vite, ...built }, {}, 'static site (Vite preset)'],
  ['Vite with a server', { ...vite, ...built, ...server }, {}, 'function'],
  ['Astro', astro, {}, 'static site (static Astro preset)'],
])('the mode of %s', async (_, files, options, mode) => {
  expect(await modeOf(files, options)).toStartWith(`mode: ${mode}`)
})

test.each<[Files, CodeOptions, string]>([
  [vite, {}, 'this Vite project has no dist/index.html'],
  [{ ...page, 'app.py': '' }, {}, 'has no index.ts'],
  [{ ...page, ...pkg({ scripts: { build: 'parcel' } }) }, {}, 'has no index.ts'],
  [nuxt, { mode: 'static' }, 'would publish the source'],
  [page, { mode: 'static', start: 'x' }, 'nothing runs'],
])('what is no static site is not published: %#', async (files, options, message) => {
  await expect(bundle(files, options)).rejects.toThrow(message)
})

test('a site has only its build, and neither project files nor keys', async () => {
  const kept = { 'func.yaml': '', 'a.pem': 'PRIVATE KEY-----', '.fndignore': '*.md', 'a.md': '' }
  for (const files of [
    { ...vite, ...built },
    { ...page, ...kept, 'node_modules/a.js': '' },
  ]) {
    expect((await bundle(files)).files.map(one => one.path)).toEqual(['site/index.html'])
  }
})
