/** Tests what a function's manifest says about WebAssembly and the code's platform. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { bundleModule } from '../../src/bundler/bundle.ts'
import { parseManifest } from '../../src/model/manifests/manifest.ts'
import { type Files, treeMaker } from '../files.ts'
import { twiceWasm } from '../runtime/on-node/programs.ts'

const tree = treeMaker()

/** The first file is the entry. */
function bundleOf(files: Files) {
  const entry = join(tree(files), Object.keys(files)[0] ?? '')
  const { manifest, files: all } = bundleModule(entry, { supportsNode: true })
  return { manifest: parseManifest(JSON.stringify(manifest)), paths: all.map(one => one.path) }
}

const wasm = { 'm.wasm': twiceWasm, 'maths_bg.js': 'export const add = (a, b) => a + b' }

test.each([
  `import * as m from './m.wasm'; f(m)`,
  `import { twice } from './m.wasm'; f(twice)`,
  `export * from './m.wasm'`,
  `f(await import('./m.wasm'))`,
])('%s instantiates the module, and deploys its imports', code => {
  const { manifest, paths } = bundleOf({ 'a.mjs': code, ...wasm })
  expect(manifest).toMatchObject({ wasmInstances: ['m.wasm'], node: { needsLoader: true } })
  expect(manifest).not.toHaveProperty('node.lacks')
  expect(paths).toContain('maths_bg.js')
})

test.each([
  `import m from './m.wasm'; f(m)`,
  `import { default as m } from './m.wasm'; f(m)`,
  `import * as m from './m.wasm'; f(m.default)`,
  `f((await import('./m.wasm')).default)`,
])('%s does not', code => {
  expect(bundleOf({ 'a.mjs': code, ...wasm }).manifest).not.toHaveProperty('wasmInstances')
})

test.each([
  [twiceWasm, 'm.wasm: Could not resolve: "./maths_bg.js"'],
  ['text', 'm.wasm: not valid WebAssembly'],
])('a module that cannot be instantiated fails the deploy', (content, message) => {
  const files = { 'a.mjs': `export { twice } from './m.wasm'`, 'm.wasm': content }
  expect(() => bundleOf(files)).toThrow(message)
})

const handler = 'export const handler = async event => 1'

test.each<Files>([
  { 'netlify/functions/a.mjs': handler },
  { 'functions/a.mjs': handler, 'netlify.toml': '' },
  { 'a.ts': `import type { Handler } from '@netlify/functions'\n${handler}` },
  { 'a.mjs': `export default request => new Response(Netlify.env.get('A'))` },
])('%j is for Netlify', files => expect(bundleOf(files).manifest).toHaveProperty('netlify', true))

test("a handler for AWS does not get Netlify's event", () => {
  expect(bundleOf({ 'a.mjs': handler }).manifest).not.toHaveProperty('netlify')
})

test.each([
  `crypto.subtle.digest('MD5', a)`,
  `crypto.subtle.digest({ name: 'MD5' }, a)`,
  `new crypto.DigestStream('SHA-256')`,
  'new FixedLengthStream(1)',
])('%s needs the globals of Workers', code => {
  expect(bundleOf({ 'a.mjs': `f(${code})` }).manifest).toHaveProperty('platform', 'cloudflare')
})
