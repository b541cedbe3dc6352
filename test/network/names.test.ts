import { expect, test } from 'bun:test'
import { readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { UidRange } from '../../src/exec/process/uids.ts'
import { namesHost, serviceNameOf } from '../../src/model/services/names.ts'
import { stopGroupsOf } from '../../src/model/services/order.ts'
import { hasName, updateContainerHosts, withNames } from '../../src/network/hosts-file.ts'
import { hasLoopbackSiblings, nameAddressOf } from '../../src/network/name-address.ts'
import { temporaryDir } from '../store/sample.ts'

test('only a single label that is no number becomes a name', () => {
  expect(['DB', 'my_db-2'].map(serviceNameOf)).toEqual(['db', 'my_db-2'])
  for (const name of ['example.com', '1234', '0x7f', 'Localhost', 'a b', 'a\n', 'x'.repeat(64)])
    expect(serviceNameOf(name), name).toBeUndefined()
})

test('a name gets another address only if its own is taken', () => {
  const address = nameAddressOf('seed', new Set())
  expect(nameAddressOf('seed', new Set(['127.1.1.1']))).toBe(address)
  expect(nameAddressOf('seed', new Set([address]))).not.toBe(address)
})

test('a server starts after one that its config names as a host', () => {
  for (const URL of [
    'db:5432',
    'postgres://u:p@db/x',
    'redis://db',
    'a:1,db:2',
    'u@tcp(db:3306)/x',
  ])
    expect(namesHost({ URL }, 'db'), URL).toBe(true)
  for (const URL of ['db', 'mydb:5432', 'postgres://db:123@other/db', 'http://db.example:80'])
    expect(namesHost({ URL }, 'db'), URL).toBe(false)
  const annotations = { 'fnd.io/tcp': [1] }
  const fns = [
    { name: 'pool', annotations, config: { PGHOST: 'db' } },
    { name: 'db', annotations },
  ]
  expect(
    stopGroupsOf(fns)
      .flat()
      .reverse()
      .map(({ name }) => name),
  ).toEqual(['db', 'pool'])
})

test("a service's name replaces the same name in other lines", () => {
  const text = '# web\n127.0.0.1\tlocalhost\n10.0.0.5 db.example DB # old\r\n::5 db'
  expect(withNames(text, new Map([['db', '127.1.2.3']]))).toBe(
    '# web\n127.0.0.1\tlocalhost\n10.0.0.5 db.example\n127.1.2.3 db # fnd\n',
  )
  expect(['db', 'web', 'old'].filter(name => hasName(text, name))).toEqual(['db'])
})

test("a container's hosts file is changed in place, unless it is huge", () => {
  using own = temporaryDir()
  const path = join(own.path, 'hosts')
  writeFileSync(path, '127.0.0.1 localhost\n127.9.9.9 removed-service # fnd\n10.0.0.1 added\n')
  const { ino } = statSync(path)
  updateContainerHosts(path, new Map([['db', '127.1.2.3']]))
  expect(readFileSync(path, 'utf8')).toBe(
    '127.0.0.1 localhost\n10.0.0.1 added\n127.1.2.3 db # fnd\n',
  )
  expect(statSync(path).ino).toBe(ino)
  truncateSync(path, 2 ** 30)
  expect(() => updateContainerHosts(path, new Map())).toThrow('A private port cannot be opened')
})

test('no two volumes have the same uid, by which the firewall knows their apps', () => {
  const uids = new UidRange(0, ['0 100000 65536'])
  const all = () => Array.from({ length: 500 }, (_, at) => uids.ofVolume(`app${at}/db`))
  const first = all()
  expect(new Set(first).size).toBe(500)
  expect(all()).toEqual(first)
})

test.each<[string, Record<string, string>, boolean]>([
  ['a new container', {}, false],
  ['one of an earlier release', { db: '127.1.1.1', web: '172.17.0.2' }, true],
  ['one that knows only its own name', { web: '127.2.2.2' }, false],
])('whether the other services keep loopback addresses in %s', (_, given, keeps) => {
  expect(hasLoopbackSiblings(new Map(Object.entries(given)), ['web'])).toBe(keeps)
})
