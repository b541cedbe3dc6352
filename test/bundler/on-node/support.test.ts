/** Tests what a function's manifest says about running it on Node. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { bundleModule } from '../../../src/bundler/bundle.ts'
import { type Files, treeMaker } from '../../files.ts'

const tree = treeMaker()

/** The first file is the entry. */
function supportOf(files: Files) {
  const entry = join(tree(files), Object.keys(files)[0] ?? '')
  return bundleModule(entry, { supportsNode: true }).manifest.node
}

const old = { 'node_modules/old/index.js': '', 'node_modules/old/part.js': '' }
const forBundler = '{"compilerOptions":{"module":"ESNext"}}'
const asModule = { 'package.json': '{"type":"module"}' }

test.each<[string, Files]>([
  ['CommonJS', { 'a.js': `require('./b'); require('old/part')`, 'b.js': '', ...old }],
  ['an ES module', { 'a.js': `import './b.js'; import 'old'`, 'b.js': '', ...old, ...asModule }],
  ['a declared __dirname', { 'a.mjs': 'const __dirname = import.meta.dirname; f(__dirname)' }],
])('Node loads %s by itself', (_, files) => expect(supportOf(files)).toEqual({}))

test.each<[string, Files]>([
  ['TypeScript', { 'a.ts': 'export default 1', ...asModule }],
  ['TypeScript for a bundler', { 'a.ts': '', 'tsconfig.json': forBundler }],
  ['TypeScript that awaits', { 'a.ts': `import './b'`, 'b.ts': 'try { await f() } catch {}' }],
  ['an imported TypeScript file', { 'a.js': `require('./b')`, 'b.ts': '' }],
  ['import in a CommonJS package', { 'a.js': 'export default 1', 'package.json': '{}' }],
  ['an import without its extension', { 'a.mjs': `import './b'`, 'b.js': '' }],
  ["a package's file without its extension", { 'a.mjs': `import 'old/part'`, ...old }],
  ['an import of JSON', { 'a.mjs': `import './b.json'`, 'b.json': '{}' }],
  ['an undeclared __dirname', { 'a.mjs': 'f(__dirname)' }],
  [
    'an alias',
    {
      'a.mjs': `import '@/b.mjs'`,
      'b.mjs': '',
      'jsconfig.json': '{"compilerOptions":{"paths":{"@/*":["./*"]}}}',
    },
  ],
])('%s needs the loader', (_, files) => expect(supportOf(files)).toEqual({ needsLoader: true }))

test('other TypeScript becomes CommonJS, and brings the builds that it then loads', () => {
  const dir = tree({
    'a.ts': `import { b } from 'both'; export default async () => await b`,
    'node_modules/both/package.json': '{"exports":{"import":"./b.mjs","require":"./b.cjs"}}',
    'node_modules/both/b.mjs': '',
    'node_modules/both/b.cjs': '',
  })
  const { manifest, files } = bundleModule(join(dir, 'a.ts'), { supportsNode: true })
  expect(manifest.node).toEqual({ needsLoader: true, commonJs: true })
  expect(files.map(({ path }) => path)).toContain('node_modules/both/b.cjs')
})

test("the start script's flags that change Node's behaviour are reported", () => {
  const start = 'node --conditions=prod --enable-source-maps --expose-gc a.js'
  const dir = tree({
    'a.js': '',
    'package.json': JSON.stringify({ scripts: { start } }),
  })
  expect(bundleModule(join(dir, 'a.js')).notes?.join()).toContain(
    'ignored in the start script: --conditions, --expose-gc;',
  )
})

test('the range comes from engines.node', () => {
  const files = { 'a.cjs': '', 'package.json': '{"engines":{"node":">=22"}}' }
  expect(supportOf(files)).toEqual({ range: '>=22' })
})

test.each<[string, Files]>([
  ['Bun.file in a.mjs', { 'a.mjs': `export default () => Bun.file('x')` }],
  ['Bun.sleep in b.cjs', { 'a.cjs': `const b = require('./b.cjs')`, 'b.cjs': 'Bun.sleep(1)' }],
  ['the import of "bun:sqlite" in a.mjs', { 'a.mjs': `export * from 'bun:sqlite'` }],
  ['the import of "bun" in a.cjs', { 'a.cjs': `const { $ } = require('bun')` }],
  ['the import of "./b.toml" in a.mjs', { 'a.mjs': `import './b.toml'`, 'b.toml': '' }],
  ['import.meta.dir in a.mjs', { 'a.mjs': 'f(import.meta.dir)' }],
  ['Deno.serve in a.mjs', { 'a.mjs': 'Deno.serve(f)' }],
  ['WebSocketPair in a.mjs', { 'a.mjs': 'f(new WebSocketPair())' }],
  ['HTMLRewriter in a.mjs', { 'a.mjs': 'f(new HTMLRewriter())' }],
  [
    'the import of "./b.wasm" in a.mjs',
    { 'a.mjs': `import b from './b.wasm'; f(b)`, 'b.wasm': '' },
  ],
  ['addEventListener("fetch") in a.mjs', { 'a.mjs': `addEventListener('fetch', f)` }],
])('Node lacks %s', (lacks, files) => expect(supportOf(files)?.lacks).toBe(lacks))

test.each<[string, Files]>([
  ['a string', { 'a.mjs': "f('Bun.file', `Bun`, `Bun.serve()`, /Bun./)" }],
  ['a comment or a type', { 'a.ts': '// Bun.file\nexport let a: Bun.Server<1>' }],
  ['a class of that name', { 'a.mjs': 'class HTMLRewriter {}; f(new HTMLRewriter())' }],
  ['a property', { 'a.mjs': 'f(menu.Bun.price)' }],
  ['a check for the runtime', { 'a.mjs': `f(typeof Bun === 'undefined' ? 1 : Bun.version)` }],
  ['a fallback', { 'a.mjs': 'f(import.meta.dir ?? import.meta.dirname, import.meta.env?.A)' }],
  ['a dynamic import', { 'a.mjs': `if (x) import('./b.mjs')`, 'b.mjs': `import 'bun:sqlite'` }],
  ['a file that is only named', { 'a.mjs': `f('./build.mjs')`, 'build.mjs': 'Bun.build()' }],
  [
    'the helpers of decorators',
    {
      'a.ts': '@f export class A {}',
      'tsconfig.json': '{"compilerOptions":{"experimentalDecorators":true}}',
    },
  ],
])('%s is no obstacle', (_, files) => expect(supportOf(files)).not.toHaveProperty('lacks'))
