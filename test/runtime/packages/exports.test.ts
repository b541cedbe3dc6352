import { expect, test } from 'bun:test'
import {
  givesBunWebBuild,
  mappingOf,
  nodeConditions,
  targetOf,
} from '../../../src/runtime/packages/exports.ts'

const conditions = nodeConditions('require')

test.each<[unknown, string, string | undefined]>([
  ['./a.js', '.', './a.js'],
  ['./a.js', './other', undefined],
  [{ node: { import: './a.js' }, default: './b.js' }, '.', './b.js'],
  [{ node: null, default: './b.js' }, '.', undefined],
  [{ '.': [{ browser: './a.js' }, './b.js'] }, '.', './b.js'],
  [{ './*': './a/*', './b/*': './b/*/*.js', './b/*.css': './*.css' }, './b/c', './b/c/c.js'],
  [{ './*': './a/*', './b/*': './b/*.js', './b/*.css': './*.css' }, './b/c.css', './c.css'],
  [{ './*': './*.js', './private/*': null }, './private/a', undefined],
  [{ './a*': './*.js' }, './a', undefined],
  [{ '#db': { 'node-addons': 'native', default: './a.js' } }, '#db', 'native'],
])('%j maps %s to %s', (field, subpath, target) => {
  expect(targetOf(mappingOf(field, subpath), conditions)).toBe(target)
})

test.each<[object, boolean]>([
  [{ browser: './web.js', bun: './web.js', default: './node.js' }, true],
  [{ bun: './web.js', node: './node.js', default: './web.js' }, true],
  [{ bun: './web.mjs', workerd: { import: './web.mjs' }, default: './node.js' }, true],
  [{ browser: './web.js', bun: './bun.js', default: './node.js' }, false],
  [{ deno: './source.ts', bun: './source.ts', default: './node.js' }, false],
  [{ bun: './all.mjs', import: './all.mjs', require: './all.cjs' }, false],
  [{ browser: './web.js', default: './node.js' }, false],
])('whether %j gives Bun the build for browsers: %p', (field, isWebBuild) => {
  expect(givesBunWebBuild(mappingOf(field, '.'), conditions)).toBe(isWebBuild)
})
