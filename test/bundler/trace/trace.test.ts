/** Tests which files of a project go into its bundle, and at which paths. */
import { describe, expect, test } from 'bun:test'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  type BundleContent,
  bundleModule,
  bundleProgram,
  type FunctionContent,
} from '../../../src/bundler/bundle.ts'
import { findEntryFile } from '../../../src/bundler/entry.ts'
import { type Files, treeMaker } from '../../files.ts'

const tree = treeMaker()

const pathsOf = (content: BundleContent) => content.files.map(file => file.path).sort()

/** Returns the paths that are bundled for an entry file. */
function bundledPaths(files: Files, entry = Object.keys(files)[0] ?? ''): readonly string[] {
  return pathsOf(bundleModule(join(tree(files), entry)))
}

describe('project files', () => {
  test('are bundled if imported or named in a string', () => {
    const code = `
      import { readFileSync } from 'node:fs'
      import { a } from './a'
      import type { T } from './types'
      const page = readFileSync(join(import.meta.dirname, 'pages', 'index.html'))
      const query = readFileSync(new URL('../sql/total.sql', import.meta.url))
      const { default: settings } = await import(\`./config/\${process.env.NODE_ENV}.ts\`)
      new Worker(new URL('./worker.ts', import.meta.url))
      export default () => [a, page, query, settings]`
    const files = bundledPaths({
      'src/main.ts': code,
      'src/a.ts': 'export const a = 1',
      'src/types.ts': 'export type T = 1',
      'src/pages/index.html': 'x',
      'src/pages/other.html': 'x',
      'sql/total.sql': 'x',
      'src/config/staging.ts': "export * from '../shared.ts'",
      'src/shared.ts': 'export default 1',
      'src/worker.ts': "import './sieve'",
      'src/sieve.ts': '',
      'README.md': 'x',
      'package.json': '{}',
    })
    expect(files).toEqual([
      'package.json',
      'sql/total.sql',
      'src/a.ts',
      'src/config/staging.ts',
      'src/main.ts',
      'src/pages/index.html',
      'src/shared.ts',
      'src/sieve.ts',
      'src/worker.ts',
    ])
  })

  test('include those read by convention or through a placeholder', () => {
    const files = bundledPaths({
      'app.js': "require('web'); module.exports = join(__dirname, '/locales/{{lng}}/all.json')",
      'package.json': '{}',
      'node_modules/web/package.json': '{"main":"i.js"}',
      'node_modules/web/i.js': "exports.views = resolve('views')",
      'views/hi.ejs': 'x',
      'locales/en/all.json': 'x',
    })
    expect(files).toContain('views/hi.ejs')
    expect(files).toContain('locales/en/all.json')
  })

  test('exclude tool settings, with a note', () => {
    const code = "require('fs').readFileSync(__dirname + '/.env'); module.exports = () => 1"
    const root = tree({ 'a.js': code, '.env': 'KEY=secret' })
    const content = bundleModule(join(root, 'a.js'))
    expect(pathsOf(content)).toEqual(['a.js'])
    expect(content.notes?.join()).toContain('.env')
    const withInclude = bundleModule(join(root, 'a.js'), { include: [join(root, '.env')] })
    expect(pathsOf(withInclude)).toEqual(['.env', 'a.js'])
  })

  test('include all of a deployed directory except tool files', () => {
    const root = tree({
      'index.ts': 'export default () => 1',
      'data/x.csv': 'x',
      '.git/config': 'x',
      'package-lock.json': 'x',
      'node_modules/unused/index.js': 'x',
    })
    expect(pathsOf(bundleModule(findEntryFile(root), { dir: root }))).toEqual([
      'data/x.csv',
      'index.ts',
    ])
  })

  test('are decoded from their original encoding', () => {
    const text = 'export default () => "Köln"'
    const root = tree({
      'HELLO.TS': Buffer.from(`\ufeff${text}`, 'utf16le'),
      'old.ts': Buffer.from(text, 'latin1'),
    })
    const { manifest, files } = bundleModule(join(root, 'HELLO.TS'))
    expect(manifest.entry).toBe('HELLO.ts')
    expect(new TextDecoder().decode(files[0]?.content as Uint8Array)).toBe(text)
    expect(() => bundleModule(join(root, 'old.ts'))).toThrow('old.ts is not UTF-8')
  })
})

describe('packages', () => {
  const project = { 'index.ts': "import 'tool'", 'package.json': '{"dependencies":{"ejs":"1"}}' }

  test('are bundled with the imported code and the files it may read', () => {
    const files = bundledPaths({
      ...project,
      'node_modules/tool/package.json': '{"main":"a.js","dependencies":{"lib-linux":"1"}}',
      'node_modules/tool/a.js':
        "require('plain'); require('fs').readFileSync(__dirname + '/x.dat')",
      'node_modules/tool/x.dat': 'x',
      'node_modules/tool/README.md': 'x',
      'node_modules/tool/test/a.js': 'x',
      'node_modules/lib-linux/package.json': '{}',
      'node_modules/lib-linux/lib/x.so': 'x',
      'node_modules/plain/package.json': '{"main":"i.js"}',
      'node_modules/plain/i.js': '',
      'node_modules/plain/unused.js': '',
      'node_modules/ejs/index.js': '',
    })
    expect(files.filter(path => path.startsWith('node_modules/'))).toEqual([
      'node_modules/lib-linux/lib/x.so',
      'node_modules/lib-linux/package.json',
      'node_modules/plain/i.js',
      'node_modules/plain/package.json',
      'node_modules/tool/a.js',
      'node_modules/tool/package.json',
      'node_modules/tool/x.dat',
    ])
  })

  test('are bundled if only a string names them', () => {
    const engine = { 'node_modules/tool/i.js': 'exports.load = name => require(name)' }
    const tool = { ...engine, 'node_modules/tool/package.json': '{"main":"i.js"}' }
    const ejs = { 'node_modules/ejs/package.json': '{}', 'node_modules/ejs/index.js': '' }
    const index = "import { load } from 'tool'\nload('ejs')"
    expect(bundledPaths({ ...project, ...tool, ...ejs, 'index.ts': index })).toContain(
      'node_modules/ejs/index.js',
    )
  })

  test('in a workspace keep their paths and are linked', () => {
    const root = tree({
      'package.json': '{"workspaces":["*"]}',
      'services/shop/package.json': '{}',
      'services/shop/src/index.ts': "import 'dates'\nimport '../../../shared/x'",
      'shared/x.ts': '',
      'packages/dates/package.json': '{"main":"index.ts"}',
      'packages/dates/index.ts': '',
    })
    mkdirSync(join(root, 'node_modules'))
    symlinkSync('../packages/dates', join(root, 'node_modules/dates'))
    const { manifest, links, files } = bundleModule(join(root, 'services/shop/src/index.ts'))
    expect(manifest).toMatchObject({ entry: 'services/shop/src/index.ts', cwd: 'services/shop' })
    expect(links).toEqual([{ path: 'node_modules/dates', target: '../packages/dates' }])
    expect(files.map(file => file.path)).toContain('packages/dates/index.ts')
  })
})

describe('tsconfig.json', () => {
  test('is merged into one file, with its packages and paths resolved', () => {
    const shared = {
      compilerOptions: { experimentalDecorators: true, emitDecoratorMetadata: true },
    }
    const root = tree({
      'tsconfig.json':
        '{"extends":"shared/tsconfig.json","compilerOptions":{"paths":{"@/*":["./src/*"]}}}',
      'node_modules/shared/package.json': '{}',
      'node_modules/shared/tsconfig.json': JSON.stringify(shared),
      'src/main.ts': "import { A } from '@/a'\n@f()\nexport default class { constructor(a: A) {} }",
      'src/a.ts': 'export class A {}',
    })
    const { manifest, files } = bundleModule(join(root, 'src/main.ts'))
    expect(manifest.tsconfig).toBe('tsconfig.json')
    expect(files.map(file => file.path)).toContain('src/a.ts')
    const own = files.find(file => file.path === 'tsconfig.json')?.content as Uint8Array
    expect(JSON.parse(new TextDecoder().decode(own)).compilerOptions).toMatchObject({
      ...shared.compilerOptions,
      paths: { '@/*': ['./src/*'] },
    })
  })
})

describe('the entry point of a directory', () => {
  const begin = (files: Files) => findEntryFile(tree(files)).replace(/^.*\/tree-[^/]+\//, '')

  test('comes from package.json, the start script or convention', () => {
    expect(begin({ 'package.json': '{"main":"lib/a"}', 'lib/a.js': '' })).toBe('lib/a.js')
    const start = '{"main":"index.js","scripts":{"start":"NODE_ENV=x node --watch src/s.js"}}'
    expect(begin({ 'package.json': start, 'src/s.js': '' })).toBe('src/s.js')
    expect(begin({ 'src/server.ts': '' })).toBe('src/server.ts')
    expect(begin({ Procfile: 'web: node web.js\r\n', 'web.js': '' })).toBe('web.js')
    const exports = '{"exports":{".":{"import":"./lib/a.js"}}}'
    expect(begin({ 'package.json': exports, 'lib/a.js': '' })).toBe('lib/a.js')
  })
})

test.each([
  ["require.resolve('./job')", 'lib/job.js'],
  ["fork(__dirname + '/job')", 'lib/job.js'],
  ["require('./' + name)", 'lib/job.js'],
  ['readdirSync(__dirname)', 'lib/job.js'],
  ["configure('views')", 'views/a.html'],
  ["require('settings')", 'config/default.json'],
  ["import.meta.resolve('days/locale/de.js')", 'node_modules/days/locale/de.js'],
  [`require(\`days/locale/\${name}\`)`, 'node_modules/days/locale/de.js'],
  ["join(top, 'node_modules', 'days', 'a.css')", 'node_modules/days/a.css'],
])('%s bundles %s', (code, path) => {
  const files = bundledPaths({
    'lib/main.js': `use(${code})`,
    'package.json': '{}',
    'node_modules/settings/index.js': "Path.join( process.cwd(), 'config')",
    'node_modules/days/unused.js': '',
    'unused.txt': '',
    [path]: '',
  })
  expect(files).toContain(path)
  expect(files.join()).not.toContain('unused')
})

function startedBy(start: string, entry?: string): FunctionContent {
  const scripts = { start, serve: 'B=2 node s.js', loop: 'npm run start' }
  const files = { 'a.js': '', 's.js': 'export default () => 1', 'other.js': 'export default 1' }
  const root = tree({ 'package.json': JSON.stringify({ scripts }), ...files })
  return bundleModule(entry === undefined ? findEntryFile(root) : join(root, entry))
}

test.each([
  [
    `A='b c' node -r ./a s.js --to "x y"`,
    { env: { A: 'b c' }, preloads: ['a.js'], args: ['--to', 'x y'] },
  ],
  ['tsc && cross-env NODE_OPTIONS=--import=./a.js node s', { preloads: ['a.js'] }],
  ['node -r ts-node/register s.js 2>&1 | pino-pretty', {}],
  [`export A=\${A:-1} && npm run serve -- -v`, { env: { A: '1', B: '2' }, args: ['-v'] }],
])('the start script %s is applied', (start, wanted) => {
  const { entry, env, preloads, args } = startedBy(start).manifest
  expect<object>({ entry, env, preloads, args }).toEqual({ entry: 's.js', ...wanted })
})

test('unsupported parts of a start script are reported or refused', () => {
  const { notes, manifest } = startedBy('KEY=secret$MORE node --env-file=.env s.js')
  expect(notes?.join()).toContain(': KEY, --env-file .env;')
  expect(manifest.env).toBeUndefined()
  expect(() => startedBy('node -r ./gone s.js')).toThrow('Could not resolve: "./gone"')
  for (const start of ['A=1 node s.js', 'A=1 npm run loop', 'A=${']) {
    expect(startedBy(start, 'other.js').manifest.env).toBeUndefined()
  }
})

test('a Latin-1 script is deployed as an asset, and refused as a module', () => {
  const asset = { 'public/old.js': Buffer.from('alert("Köln")', 'latin1') }
  expect(bundledPaths({ 'main.js': `serveStatic('public')`, ...asset })).toContain('public/old.js')
  const lazy = { 'main.js': `fork('job.js')`, 'job.js': `require('./public/old')`, ...asset }
  expect(() => bundledPaths(lazy)).toThrow('old.js is not UTF-8')
})

test('a package that is located by its package.json is bundled whole', () => {
  const paths = bundledPaths({
    'main.js': `require('a'); console.log(require.resolve('b/package.json'))`,
    'node_modules/a/index.js': `exports.at = require.resolve('c/package.json')`,
    'node_modules/b/package.json': '{}',
    'node_modules/b/font.ttf': '',
    'node_modules/c/package.json': '{}',
    'node_modules/c/style.js': '',
  })
  expect(paths).toContain('node_modules/b/font.ttf')
  expect(paths).toContain('node_modules/c/style.js')
})

test('a hidden directory is reported as omitted only if it is not included', () => {
  const root = tree({ 'main.js': `readdirSync('./.out')`, '.out/a.txt': '' })
  const notesWith = (...include: string[]) => bundleModule(join(root, 'main.js'), { include }).notes
  expect(notesWith()?.join()).toContain('.out')
  expect(notesWith(join(root, '.out'))).toEqual([])
})

test.each<[string, string, Files]>([
  [
    'letters beyond ASCII',
    "read(join(__dirname, 'für alle', 'größe.txt'))",
    { 'für alle/größe.txt': '' },
  ],
  [
    'a template inside a template',
    `x = \`\${[1].map(() => \`\${read("a.txt")}\`)}\``,
    { 'a.txt': '' },
  ],
  ['a quote in a pattern before it', 'x.test(/"/, read("a.txt"))', { 'a.txt': '' }],
  ['a name with a gap', `read(\`\${__dirname}/mail-\${language}.txt\`)`, { 'mail-de.txt': '' }],
  ['a sum', "read(__dirname + '/' + language + '.po')", { 'de.po': '', 'en.po': '' }],
  ['a joined ending', "read(join(here, name + '.sql'))", { 'a.sql': '' }],
  ['a glob', "glob('**/*.route.js')", { 'a/b/c.route.js': '' }],
  ['a listing by ending', "readdirSync(__dirname).filter(f => f.endsWith('.md'))", { 'a.md': '' }],
  [
    'partials',
    "render('page.ejs')",
    {
      'page.ejs': "<%- include('parts/head') %>",
      'parts/head.ejs': '<link href="/a.css">',
      'a.css': '',
    },
  ],
  ['settings', "require('./c.json')", { 'c.json': '{"key":"keys/a.pem"}', 'keys/a.pem': '' }],
  [
    'a command line',
    "require('child_process').exec('python3 tool.py -v')",
    { 'tool.py': 'import helper', 'helper.py': '' },
  ],
  [
    'a require of another name',
    "const load = createRequire(x); load('./lib/a')",
    { 'lib/a.js': '' },
  ],
  ['a require of a package', "root.require('/lib/a')", { 'lib/a.js': '' }],
  [
    'module-alias',
    "require('@lib/a')",
    { 'package.json': '{"_moduleAliases":{"@lib":"src"}}', 'src/a.js': '' },
  ],
  ['an option for a directory', "app.set('views', 'ui')", { 'ui/a.pug': '' }],
  ['a gap right behind a directory', `Bun.file(\`./site\${path}\`)`, { 'site/a.txt': '' }],
  [
    "a package's default directory, and its optional peers",
    "require('orm')",
    {
      'package.json': '{"dependencies":{"driver":"1"}}',
      'node_modules/orm/package.json': '{"peerDependenciesMeta":{"driver":{"optional":true}}}',
      'node_modules/orm/index.js': "exports.defaults = { directory: './changes' }; require(name)",
      'node_modules/driver/index.js': '',
      'changes/1.js': '',
    },
  ],
  [
    'an empty directory',
    "readdirSync('plugins')",
    { 'plugins/.gitkeep': '', 'plugins/a/.keep': '' },
  ],
])('a file referenced through %s is found', (_, code, wanted) => {
  const files = bundledPaths({ 'main.js': code, ...wanted, 'other.txt': '', 'other.json': '' })
  const preload = code.includes('readdir') ? ['fnd-preload.cjs'] : []
  expect(files).toEqual(['main.js', ...preload, ...Object.keys(wanted)].sort())
})

test('keys, temporary files and other folders in settings are not bundled', () => {
  const main = `read(join(tmpDir, \`\${id}.json\`)); put(\`\${id}.json\`); require('./c.json')`
  const settings = JSON.stringify(['../above.txt', '.keys/a.pem', 'data/admin.token', 'data'])
  const files = {
    'p/main.js': main,
    'p/c.json': settings,
    'p/other.json': '',
    'above.txt': '',
    'p/.keys/a.pem': '',
    'p/data/admin.token': '',
  }
  expect(bundledPaths(files)).toEqual(['c.json', 'main.js'])
})

test("a server's data is omitted with a note, even if the code names it", () => {
  const root = tree({ 'main.js': "read('data/admin.token')", 'data/admin.token': '' })
  const content = bundleModule(join(root, 'main.js'))
  expect(pathsOf(content)).toEqual(['main.js'])
  expect(content.notes?.join()).toContain('not deployed: data/admin.token')
})

test('a read by a variable path bundles its folder, or gets a note at the root', () => {
  const code = 'read(join(__dirname, name))'
  const files = {
    'main.js': "require('./lib/a')",
    'lib/a.js': code,
    'lib/b.txt': '',
    'lib/c.js': '',
  }
  expect(bundledPaths(files)).toEqual(['lib/a.js', 'lib/b.txt', 'main.js'])
  const { notes } = bundleModule(join(tree({ 'main.js': code, 'b.txt': '' }), 'main.js'))
  expect(notes?.join()).toContain('reads files by computed names')
})

test('a package that serves its directory is bundled whole; a loose file gets a note', () => {
  const files = { 'main.js': 'app.use(express.static(__dirname))', 'index.html': '' }
  expect(bundledPaths({ ...files, 'package.json': '{}' })).toContain('index.html')
  const hono = { ...files, 'main.js': "app.use(serveStatic({root:'./'}))", 'package.json': '{}' }
  expect(bundledPaths(hono)).toContain('index.html')
  const loose = bundleModule(join(tree(files), 'main.js'))
  expect(pathsOf(loose)).toEqual(['main.js'])
  expect(loose.notes?.join()).toContain('deploy its directory')
})

test('a missing module that is loaded lazily is reported', () => {
  const root = tree({ 'main.js': "module.exports = () => require('absent')" })
  expect(bundleModule(join(root, 'main.js')).notes).toEqual([
    'not found, so loading it will fail: absent',
  ])
})

test('the addon of a platform package with an empty entry module is included', () => {
  const root = tree({
    'main.js': "module.exports = () => require('codec')",
    'node_modules/codec/package.json': '{ "optionalDependencies": { "codec-linux": "1" } }',
    'node_modules/codec/index.js': 'module.exports = load(__dirname)',
    'node_modules/codec-linux/package.json': '{}',
    'node_modules/codec-linux/index.js': '',
    'node_modules/codec-linux/codec.node': 'napi_',
  })
  const paths = bundleModule(join(root, 'main.js')).files.map(({ path }) => path)
  expect(paths).toContain('node_modules/codec-linux/codec.node')
})

test('a V8 addon is refused if the code depends on it, and reported otherwise', () => {
  const bundled = (main: string, symbols: string) => {
    const addon = {
      'node_modules/old/index.js': "require('./a.node')",
      'node_modules/old/a.node': symbols,
    }
    return bundleModule(join(tree({ 'main.js': main, ...addon }), 'main.js'))
  }
  for (const main of ["const old = require('old')", "import old from 'old'; old()"]) {
    expect(() => bundled(main, '_ZN2v8')).toThrow('main.js: old has a native addon for V8')
    expect(bundled(main, '_ZN2v8 napi_').notes).toEqual([])
  }
  for (const main of ["try { x = require('old') } catch {}", "const x = y ? 1 : require('old')"]) {
    expect(bundled(main, '_ZN2v8').notes?.join()).toContain('code that uses it will fail')
  }
})

test('a shell script is bundled with the program it starts and its imports', () => {
  const root = tree({
    'run.sh': '#!/bin/sh\n# not other.txt\ngunicorn app:server --chdir www',
    'app.py': "import conf\nopen('größe.txt')",
    'conf.py': '',
    'größe.txt': '',
    'www/a.html': '',
    'other.txt': '',
  })
  expect(pathsOf(bundleProgram(join(root, 'run.sh'), undefined))).toEqual([
    'app.py',
    'conf.py',
    'größe.txt',
    'run.sh',
    'www/a.html',
  ])
})

test('a view engine keeps the link by which other packages find it under pnpm', () => {
  const root = tree({
    'main.js': "app.set('view engine', 'engine')",
    'package.json': '{"dependencies":{"engine":"1"}}',
    'node_modules/.pnpm/engine@1/node_modules/engine/index.js': '',
  })
  const real = join(root, 'node_modules/.pnpm/engine@1/node_modules/engine')
  const links = ['node_modules/.pnpm/node_modules/engine', 'node_modules/engine']
  mkdirSync(join(root, 'node_modules/.pnpm/node_modules'))
  for (const link of links) symlinkSync(real, join(root, link))
  const actualLinks = bundleModule(join(root, 'main.js')).links ?? []
  expect(actualLinks.map(link => link.path).sort()).toEqual(links)
})

test('a sibling folder that a build names by absolute path is bundled', () => {
  const root = tree({
    'package.json': '{}',
    'dist/server/a.js': '',
    'dist/client/b': '',
    'src/c': '',
  })
  const baseUrls = ['dist/client/', 'src/', ''].map(path => `file://${root}/${path}`)
  writeFileSync(
    join(root, 'dist/server/a.js'),
    `read(import.meta.url, ${JSON.stringify(baseUrls)})`,
  )
  expect(pathsOf(bundleModule(join(root, 'dist/server/a.js')))).toEqual([
    'dist/client/b',
    'dist/server/a.js',
    'package.json',
  ])
})
