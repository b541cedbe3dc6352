/** Tests what a function's bundle has for each runtime on which it may run. */
import { describe, expect, test } from 'bun:test'
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { type BundleContent, bundleModule } from '../../../src/bundler/bundle.ts'
import { type Files, treeMaker } from '../../files.ts'

const tree = treeMaker()

describe('files for Node', () => {
  const bundleOf = (files: Files) => bundleModule(join(tree(files), 'main.mjs'))
  const codeOf = (content: BundleContent) =>
    content.files.flatMap(({ path }) => (path.endsWith('.json') ? [] : path)).sort()

  test('are bundled beside those for Bun, with what they import', () => {
    const node = { 'module-sync': './sync.js', import: './import.js', require: './require.js' }
    const content = bundleOf({
      'main.mjs': `import 'dual'; import '#db'; import './old.cjs'`,
      'old.cjs': `require('legacy')`,
      'package.json': JSON.stringify({ imports: { '#db': { bun: './a.js', default: './b.js' } } }),
      'a.js': '',
      'b.js': `import './c.js'`,
      'c.js': '',
      'node_modules/dual/package.json': JSON.stringify({ exports: { bun: './bun.js', node } }),
      'node_modules/dual/bun.js': '',
      'node_modules/dual/sync.js': '',
      'node_modules/dual/import.js': `import 'deep'`,
      'node_modules/dual/require.js': '',
      'node_modules/deep/index.js': '',
      'node_modules/legacy/package.json': '{ "module": "esm.js" }',
      'node_modules/legacy/esm.js': '',
      'node_modules/legacy/index.js': '',
    })
    expect(codeOf(content).filter(path => !path.endsWith('esm.js'))).toEqual([
      'a.js',
      'b.js',
      'c.js',
      'main.mjs',
      'node_modules/deep/index.js',
      'node_modules/dual/bun.js',
      'node_modules/dual/import.js',
      'node_modules/dual/sync.js',
      'node_modules/legacy/index.js',
      'old.cjs',
    ])
  })

  test('change no fact of the manifest, and fail no deploy', () => {
    const files = {
      'main.mjs': `import 'dual'\nimport '#db'\nexport default () => 1`,
      'package.json': JSON.stringify({ imports: { '#db': { bun: './a.js', default: './b.js' } } }),
      'a.js': '',
      'node_modules/dual/package.json': '{ "exports": { "bun": "./bun.js", "node": "./node.js" } }',
      'node_modules/dual/bun.js': '',
    }
    const content = bundleOf({
      ...files,
      'b.js': `import 'absent'; import './c.js'; import './d.js'; new Worker(Deno.cwd())`,
      'c.js': 'not ( code',
      'd.js': new Uint8Array([0xff, 0xfe, 0]),
      'node_modules/dual/node.js': `require('http'); require('undici'); require('./v8.node')`,
      'node_modules/dual/v8.node': '_ZN2v8',
      'node_modules/undici/index.js': '',
    })
    expect(codeOf(content)).toContainValues(['c.js', 'd.js', 'node_modules/dual/v8.node'])
    expect(codeOf(content)).toContain('node_modules/undici/index.js')
    expect(content.manifest).toEqual(bundleOf(files).manifest)
    expect(content.notes).toEqual([])
  })

  test('keep the link of a package that only `imports` names', () => {
    const root = tree({
      'main.mjs': `import '#driver'`,
      'package.json': '{ "imports": { "#driver": { "bun": "./main.mjs", "node": "driver" } } }',
      'node_modules/.pnpm/driver@1/node_modules/driver/index.js': '',
    })
    symlinkSync('.pnpm/driver@1/node_modules/driver', join(root, 'node_modules/driver'))
    expect(bundleModule(join(root, 'main.mjs')).links).toEqual([
      { path: 'node_modules/driver', target: '.pnpm/driver@1/node_modules/driver' },
    ])
  })
})

test.each([
  ['an installed package that Bun replaces', `import 'ws'`, ['fnd-preload.cjs']],
  ['a compiled copy of undici', `Symbol.for('undici.globalDispatcher.1')`, ['fnd-preload.cjs']],
  ['a substitute that is not installed', `import 'abort-controller'`, undefined],
  ['a substitute that would read files', `import 'node-fetch'`, ['fnd-preload.cjs']],
  ['other packages', `import 'other'`, undefined],
])('with %s, the preloads of a function are as needed', (_, code, preloads) => {
  const files = {
    'main.mjs': code,
    'node_modules/ws/index.js': '',
    'node_modules/other/index.js': '',
  }
  expect(bundleModule(join(tree(files), 'main.mjs')).manifest.preloads).toEqual(preloads)
})
