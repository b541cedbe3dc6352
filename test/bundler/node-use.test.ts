/** The deploy of a service follows its commands to find out whether they start Node. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { findNodeUse } from '../../src/bundler/service/node-use.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()

type Files = Record<string, string>

const scripts = (all: object) => ({ 'package.json': JSON.stringify({ scripts: all }) })
const program = (name: string, text = '#!/usr/bin/env node\n') => ({
  [`node_modules/.bin/${name}`]: text,
})

function nodeUseOf(web: string, files: Files) {
  const dir = tree(files)
  return findNodeUse(dir, { web }, [join(dir, 'api')])
}

test.each<[string, Files]>([
  ['node a.js', {}],
  ['migrate&&A=1 exec /usr/bin/node a.js', {}],
  [`sh -c "node a.js"`, {}],
  ['npm start', scripts({ start: 'yarn go', go: 'node .' })],
  ['npm start', { 'server.js': '' }],
  ['npm start -w api', { 'api/package.json': '{"scripts":{"start":"node a.js"}}' }],
  ['next start', program('next')],
  ['next start', program('next', '#!/bin/sh\nexec node "$basedir/../next/bin" "$@"')],
  ['npx @scope/serve@14 dist', program('serve')],
  ['bun run start', { ...scripts({ start: 'next start' }), ...program('next') }],
  ['./bin/www', { 'bin/www': '#!/usr/bin/env node\n' }],
  ['sh start.sh', { 'start.sh': 'set -e\nexec node a.js\n' }],
  ['node a.js', { 'a.js': `if (process.versions.bun) Bun.gc()` }],
  ['node a.js', { 'a.js': `if (x) require('./b.js')`, 'b.js': 'Bun.serve()' }],
  ['node a.js', { 'a.js': `f('Bun.serve') // Bun.serve`, 'tool.js': 'Bun.build()' }],
  ['node a.js', { 'a.js': 'Bun.serve(' }],
  ['bun b.js & node a.js', { 'a.js': '', 'b.js': 'Bun.serve()' }],
])('%j with %j starts Node', (web, files) => {
  expect(nodeUseOf(web, files)).toEqual({ lacks: undefined })
})

test.each<[string, Files]>([
  ['bun server.js', { 'server.js': '', ...scripts({ build: 'node build.js' }) }],
  ['npm start', { 'server.js': '', ...scripts({ start: 'bun server.js' }) }],
  ['bun --bun run start', { ...scripts({ start: 'next start' }), ...program('next') }],
])('%j with %j starts only Bun', (web, files) => {
  expect(nodeUseOf(web, files)).toBe('bun')
})

test.each<[string, Files]>([
  ['tool', program('tool', '#!/usr/bin/env bun\n')],
  ['gunicorn app:app --chdir apps/node', { ...scripts({ build: 'vite' }), ...program('vite') }],
  ['sh start.sh', { 'start.sh': '# Runs on each node of the cluster\nexec ./node-exporter\n' }],
])('%j with %j names neither', (web, files) => {
  expect(nodeUseOf(web, files)).toBeUndefined()
})

test.each<[string, Files]>([
  ['Bun.serve in a.js', { 'a.js': 'Bun.serve({})' }],
  ['Bun.redis in lib/b.js', { 'a.js': `require('./lib/b')`, 'lib/b.js': 'f(() => Bun.redis)' }],
  ['the import of "bun:sqlite" in a.js', { 'a.js': `import 'bun:sqlite'` }],
  [
    'the import of "bun:sqlite" in a.js',
    { 'a.js': `const db = new (require('bun:sqlite').Database)('a.db')` },
  ],
])('Node lacks %s', (lacks, files) => {
  expect(nodeUseOf('node --no-warnings a.js', files)).toEqual({ lacks })
})
