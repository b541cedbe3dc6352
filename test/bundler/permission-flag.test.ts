/** The deploy of a service follows its commands to `node --permission`. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { findPermissionFlag } from '../../src/bundler/service/permission.ts'
import { passesPermissionFlag } from '../../src/model/services/permission-flag.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()

test.each([
  'node --permission --allow-fs-read=* a.js',
  'migrate && exec /usr/bin/node -r ./trace.js --experimental-permission a.js',
  'NODE_OPTIONS="--no-warnings --permission" next start',
  `sh -c 'node "--permission" a.js'`,
  'node \\\r\n  --permission a.js',
  'FLAGS="--permission"\nnode $FLAGS a.js',
  'pm2-runtime a.js --node-args="--permission"',
])('%j passes the flag', command => {
  expect(passesPermissionFlag(command)).toBe(true)
})

test.each([
  'node a.js --permission admin',
  'node --permission-audit a.js',
  'node build.js && python app.py --permission all',
  '# node --permission a.js\nnode a.js',
])('%j does not', command => {
  expect(passesPermissionFlag(command)).toBe(false)
})

const strict = 'node --permission a.js'
const scripts = (all: object) => JSON.stringify({ scripts: all })

test.each<[string, Record<string, string>, string | undefined]>([
  [
    'npm start',
    { 'package.json': scripts({ start: 'yarn go', go: strict }) },
    'the script go of package.json',
  ],
  ['npm start', { 'package.json': scripts({ start: 'npm start', test: strict }) }, undefined],
  ['npm start', { '.npmrc': 'node-options=--permission\n' }, '.npmrc'],
  [
    'npm start -w api',
    { 'api/package.json': scripts({ start: strict }) },
    'the script start of api/package.json',
  ],
  ['npm start', { 'api/package.json': scripts({ start: strict }) }, undefined],
  ['cd api && npm start', { 'api/package.json': '{{ template }}' }, undefined],
  ['sh bin/start.sh', { 'bin/start.sh': `set -e\nexec ${strict}\n` }, 'bin/start.sh'],
  ['./a.js', { 'a.js': '#!/usr/bin/env -S node --permission\n' }, './a.js'],
  ['node a.js', { 'a.js': `console.log('${strict}')` }, undefined],
  [
    'node --experimental-default-config-file a.js',
    { 'node.config.json': '{"permission": {}}' },
    'node.config.json',
  ],
])('%s with %j has it in %s', (web, files, place) => {
  const dir = tree(files)
  expect(findPermissionFlag(dir, { web }, [join(dir, 'api')])).toBe(place)
})
