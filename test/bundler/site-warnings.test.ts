import { expect, test } from 'bun:test'
import { utimesSync } from 'node:fs'
import { join } from 'node:path'
import { bundleSite } from '../../src/bundler/static/content.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()

const built = { 'package.json': '{}', 'dist/index.html': '' }
const netlify = { 'netlify.toml': '[[redirects]]\nfrom = "/*"' }

/** All files have the same time, except `edited`, which is a minute newer. */
async function warningsOf(files: Record<string, string>, from: '.' | 'dist', edited = '') {
  const dir = tree({ ...built, ...files })
  for (const path of Object.keys({ ...built, ...files }))
    utimesSync(join(dir, path), 1000, path === edited ? 1060 : 1000)
  const { notes = [] } = await bundleSite(join(dir, from), from === '.' ? 'dist' : '.', {})
  return notes.filter(note => note.startsWith('warning: '))
}

test.each(['.', 'dist'] as const)("a deploy of %s names another platform's rules", async from => {
  const vercel = { 'vercel.json': '{ "rewrites": [{}] }' }
  expect(await warningsOf({ ...netlify, ...vercel }, from)).toEqual([
    expect.stringContaining('netlify.toml'),
    expect.stringContaining('vercel.json'),
  ])
})

test('a file without rules, or one whose rules were moved, gets no warning', async () => {
  expect(await warningsOf({ 'netlify.toml': '[build]' }, '.')).toEqual([])
  expect(await warningsOf({ ...netlify, 'dist/_redirects': '/a /b' }, '.')).toEqual([])
})

test('a build that is older than its source gets a warning', async () => {
  const files = { 'src/pages/cart.js': '', 'README.md': '' }
  expect(await warningsOf(files, '.', 'README.md')).toEqual([])
  expect(await warningsOf(files, '.', 'src/pages/cart.js')).toEqual([
    expect.stringContaining('src/pages/cart.js is newer than dist'),
  ])
})

test('ignored rules are summed up by their reason', async () => {
  const lines = Array.from({ length: 5000 }, (_, at) => `/old/${at} /new`)
  expect(await warningsOf({ 'dist/_redirects': lines.join('\n') }, '.')).toEqual([
    expect.stringContaining('lines 2001, 2002, 2003, 2004, 2005 and 2995 more are ignored'),
  ])
  const distinct = lines.map((line, at) => `${line}/:p${at}`).join('\n')
  expect(await warningsOf({ 'dist/_redirects': distinct }, '.')).toHaveLength(11)
})
