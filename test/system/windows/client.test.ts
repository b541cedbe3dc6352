/** The Windows client of a release, under Wine, against a server on this machine. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { $ } from 'bun'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { imageWidth, writeSharpProject } from '../node/sharp.ts'
import { inRunnerNetwork } from '../runner-network.ts'
import { setupMs, Wine } from './wine.ts'

const server = new Fnd()
let wine: Wine

beforeAll(async () => {
  wine = await Wine.start()
  const flags = ['--target', 'windows-x64', '--outfile', join(wine.drive, 'bin/fnd.exe')]
  const script = join(import.meta.dir, '../../../build.ts')
  await $`${inRunnerNetwork} ${process.execPath} ${script} ${flags}`.quiet()
  await server.start()
  await wine.ok(['fnd', 'login', server.url, '--token', server.token])
}, setupMs)

afterAll(async () => {
  await wine[Symbol.asyncDispose]()
  await server[Symbol.asyncDispose]()
})

/** A folder with spaces and accents in its path, whose files have CRLF. */
function project(name: string, files: Readonly<Record<string, string>> = {}) {
  const cwd = join(wine.drive, 'Mes projets/Été 日本', name)
  mkdirSync(cwd, { recursive: true })
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    writeFileSync(join(cwd, path), text.replaceAll('\n', '\r\n'))
  }
  const commandOf = (line: string, rest: string[]) => ['fnd', ...line.split(' '), ...rest]
  return {
    cwd,
    /** Under Wine, Bun itself cannot open `.` or a relative path of several parts. */
    at: (path: string) => wine.pathOf(join(cwd, path)),
    /** `rest` are further arguments, which may contain spaces. */
    ok: (line: string, ...rest: string[]) => wine.ok(commandOf(line, rest), { cwd }),
    run: (line: string, ...rest: string[]) => wine.run(commandOf(line, rest), { cwd }),
    /** Runs a line with the pipes and redirections of cmd.exe. */
    inCmd: (line: string) => wine.ok(['cmd', '/c', ...line.split(' ')], { cwd }),
  }
}

async function get(path: string): Promise<string> {
  return (await fetch(`${server.url}/t/${path}`)).text()
}

const webServer = (answer: string) => `const fs = require('node:fs')
require('node:http').createServer((request, response) => {
  console.log('café ' + request.url)
  response.end(${answer})
}).listen(process.env.PORT)\n`

test('the projects of init deploy, and their export has no differences', async () => {
  const { ok, at, cwd } = project('new')
  const next = await ok('init function', at('a'))
  expect(next).toContain('  fnd deploy\n  fnd call a/hello\n')
  await ok('init service', at('b'))
  await ok('init job', at('c'))
  // Enough to be hashed on several threads.
  for (const name of ['x', 'y']) writeFileSync(join(cwd, 'b', name), Buffer.alloc(9 << 20, name))
  for (const path of [at('a'), `${at('b')}\\`, at('c').replaceAll('\\', '/')])
    await ok('deploy', path)
  expect(await ok('call a/hello')).toContain('Hello, world!')
  expect(await ok('call b/web')).toContain('Hello, world!')
  for (const app of ['a', 'b']) {
    await ok(`export --app ${app}`, at(`copié ${app}`))
    expect(await ok('diff --exit-code', at(`copié ${app}`))).toContain('no changes')
  }
})

test('a function gets its imports, packages, files and variables', async () => {
  const { ok } = project('function', {
    'src/main.ts': `import { readFileSync } from 'node:fs'
      import { word } from './mots clés/é.ts'
      import own from 'own'
      const text = readFileSync(new URL('../données/texte.txt', import.meta.url), 'utf8')
      export default () => JSON.stringify([word, own, text, process.env.A, process.env.B])\n`,
    'src/mots clés/é.ts': `export const word = 'thé'\n`,
    'données/texte.txt': 'one\n',
    'node_modules/own/package.json': '{ "name": "own", "main": "lib/main.js" }\n',
    'node_modules/own/lib/main.js': `module.exports = require('node:path').basename(__dirname)\n`,
    'mes variables': 'A=1\n# a comment\nB="à b"\n',
  })
  await ok('deploy src\\main.ts --app fn --name main --env-file', 'mes variables')
  expect(JSON.parse(await get('fn/main'))).toEqual(['thé', 'lib', 'one\r\n', '1', 'à b'])
})

test('a site follows its _redirects and .fndignore', async () => {
  const { ok, at } = project('site', {
    'index.html': 'home',
    'à propos/été.html': 'summer',
    'drafts/next.html': 'draft',
    _redirects: '/old /index.html 200\n',
    '.fndignore': '/drafts/\n',
  })
  await ok('deploy --app site --name web', at('.'))
  expect(await get('site/web/à propos/été.html')).toBe('summer')
  expect(await get('site/web/old')).toBe('home')
  expect((await fetch(`${server.url}/t/site/web/drafts/next.html`)).status).toBe(404)
})

test("a Procfile's app runs, and logs -f follows it", async () => {
  const { ok, at } = project('procfile', {
    Procfile: 'web: node bin/web.js first\nrelease: echo released\n',
    'bin/web.js': webServer('process.argv[2]'),
  })
  await ok('deploy --app shop --name web', at('.'))
  expect(await get('shop/web/before')).toBe('first')
  const logs = wine.start(['fnd', 'logs', '-f', 'shop/web'])
  await until(() => logs.stdout().includes('café /before\n'), 'the old line is shown', 60_000)
  await get('shop/web/after')
  await until(() => logs.stdout().includes('café /after\n'), 'the new line is shown', 60_000)
})

test('exec passes arguments, exit codes and a binary dump through a pipe', async () => {
  const { ok, at, run, inCmd, cwd } = project('exec', {
    Procfile: 'web: node web.js\n',
    'web.js': webServer(`''`),
  })
  // It has every byte, including those that Windows changes in text: CR, LF and Ctrl-Z.
  const dump = Buffer.from(crypto.getRandomValues(new Uint8Array(3 << 20)))
  writeFileSync(join(cwd, 'rows'), dump)
  await ok('deploy --app db --name web', at('.'))
  expect(await ok('exec db/web -- printf %s,', 'à b', '"c"')).toBe('à b,"c",')
  expect(await run('exec db/web --', 'echo no >&2; exit 7')).toMatchObject({
    code: 7,
    stderr: expect.stringContaining('no\n'),
  })
  await inCmd('fnd exec db/web -- cat rows | fnd exec db/web -- cat > piped')
  await inCmd('fnd exec db/web -- cat < piped > redirected')
  for (const name of ['piped', 'redirected']) {
    expect(readFileSync(join(cwd, name)).equals(dump)).toBe(true)
  }
})

test('volumes cp copies folders and files in both directions', async () => {
  const { ok, run, at, cwd } = project('volume', {
    'app/Procfile': 'web: node web.js\n',
    'app/web.js': webServer(`fs.readFileSync('data/sous dossier/é.txt')`),
    'mes données/sous dossier/é.txt': 'kept\n',
    'mes données/run.sh': '#!/bin/sh\n',
  })
  await ok('deploy app --app files --name web --volume data --no-check')
  await ok('volumes cp', at('mes données'), 'files/web:data')
  expect(await get('files/web')).toBe('kept\r\n')
  const modes = await ok('exec files/web --', 'stat -c %a data/run.sh data/sous* data/sous*/*')
  expect(modes).toBe('755\n755\n644\n')
  await ok('volumes cp files/web:data', at('copié'))
  await ok('volumes cp', 'files/web:data/sous dossier/é.txt', '.\\seul é.txt')
  for (const path of ['copié/sous dossier/é.txt', 'seul é.txt']) {
    expect(readFileSync(join(cwd, path), 'utf8')).toBe('kept\r\n')
  }
  await ok('exec files/web -- touch data/12:00.log')
  expect(await run('volumes cp files/web:data', at('refusé'))).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Windows cannot store data/12:00.log'),
  })
})

test('export does not hide a file whose name has a colon', async () => {
  const { run, at } = project('colon')
  await server.deploy('main', { program: '#!/bin/sh\n', files: { 'a:b': '' } }, { app: 'colon' })
  expect(await run('export --app colon', at('.'))).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Windows cannot store a:b'),
  })
})

test('a Compose file is read with its variables and mounted files', async () => {
  const { run, at } = project('compose', {
    'compose.yaml': `name: stack
services:
  web:
    image: nginx:\${TAG}
    ports: ['8000:80']
    env_file: réglages/web.env
    volumes: ['./pages é:/usr/share/nginx/html:ro', '.\\réglages\\web.env:/web.env:ro']\n`,
    '.env': 'TAG=1.29\n',
    'réglages/web.env': 'A=1\n',
    'pages é/index.html': 'home',
  })
  const { code, stdout, stderr } = await run('diff', at('compose.yaml'))
  expect(code, stderr).toBe(0)
  expect(stdout).toContain('+ service stack/web')
  expect(stderr).toContain('/usr/share/nginx/html is uploaded from ./pages é\n')
  expect(stderr).toContain('/web.env is uploaded from ./réglages/web.env\n')
})

test('--build gets sharp for the server, and the build uses that for Windows', async () => {
  const { at, cwd } = project('sharp')
  await wine.installNode()
  await writeSharpProject(cwd, join(wine.drive, 'cache'), [
    ['win32', 'x64'],
    ['linux', process.arch],
  ])
  const env = {
    npm_config_cache: 'C:\\cache',
    npm_config_offline: 'true',
    npm_config_registry: (await $`npm config get registry`.text()).trim(),
  }
  const flags = ['--build', '--app', 'images', '--name', 'width']
  await wine.ok(['fnd', 'deploy', at('.'), ...flags], { cwd, env })
  expect(await get('images/width')).toBe(imageWidth)
}, 600_000)

test('a backup is complete in a file and on standard output', async () => {
  const { ok, inCmd, cwd } = project('backup')
  await ok('backup')
  await inCmd('fnd backup - > redirected')
  const files = readdirSync(cwd)
  expect(files).toHaveLength(2)
  for (const file of files) await $`${binary} restore --check ${file}`.cwd(cwd).quiet()
})

test('the commands of a server say where they run', async () => {
  const { run } = project('server')
  for (const line of ['dev', '--listen :1', 'service install']) {
    expect(await run(line)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('only on Linux'),
    })
  }
})
