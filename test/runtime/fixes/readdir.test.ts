import { expect, test } from 'bun:test'
import { openServer } from '../../api/access/server.ts'
import { InProcessWorkspace } from '../../deploy/in-process-workspace.ts'

const names = Array.from({ length: 12 }, (_, index) => `${index}.sql`)

const source = `import fs, { readdirSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { promisify } from 'node:util'

const dir = import.meta.dirname + '/migrations'
const codeOf = promise => promise.catch(error => error.code)

export default async () => ({
  listings: [
    readdirSync(dir),
    readdirSync(dir, 'buffer').map(String),
    await readdir(dir, { recursive: true }),
    (await promisify(fs.readdir)(dir, { withFileTypes: true })).map(entry => entry.name),
  ],
  modules: readdirSync(import.meta.dirname).filter(name => name.endsWith('js')),
  errors: [await codeOf(readdir(dir + '2')), await codeOf(promisify(fs.readdir)(dir + '2'))],
})`

test('a function lists a directory in the order of the names', async () => {
  const fnd = await openServer()
  await using _ = { [Symbol.asyncDispose]: () => fnd.close() }
  const migrations = Object.fromEntries(names.map(name => [`migrations/${name}`, '']))
  using user = new InProcessWorkspace(fnd, { 'list.mjs': source, ...migrations })
  await user.ok('deploy list.mjs --include migrations')
  expect(JSON.parse(await user.ok('call default/list'))).toEqual({
    listings: Array(4).fill(names.toSorted()),
    modules: ['list.mjs'],
    errors: ['ENOENT', 'ENOENT'],
  })
})
