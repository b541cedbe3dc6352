import { expect, test } from 'bun:test'
import { readConfig } from '../../src/config/config.ts'

const read = (paths: string) => readConfig({ data: '/srv/fnd/data' }, { FND_SHARED_PATHS: paths })

test('shared paths are a list, whose entries are normalized', () => {
  const result = read('/opt/My Tool/, /etc//odbc.ini,/srv/fnd/database')
  expect(result.ok && result.config.exec.sharedPaths).toEqual([
    '/opt/My Tool',
    '/etc/odbc.ini',
    '/srv/fnd/database',
  ])
})

test.each([
  ['odbc.ini', 'is not an absolute path'],
  ['/opt/a:/opt/b', 'separate paths with commas'],
  ['/opt/a /opt/b', 'separate paths with commas'],
  ['/etc/odbc*', 'has a wildcard'],
  ['/opt/..', 'has ".."'],
  ['//', 'is the whole file system'],
  ['/etc/.', 'contains /etc/fnd'],
  ['/etc/fnd/fnd.env', 'is inside /etc/fnd'],
  ['/var', 'contains /var/run'],
  ['/run/docker.sock', 'is inside /run'],
  ['/home', 'contains /home/app'],
  ['/tmp', 'is /tmp'],
  ['/srv', "contains /srv/fnd/data, fnd's data directory"],
  ['/srv/fnd/data/bundles', 'is inside /srv/fnd/data'],
])('%s cannot be shared: it %s', (path, reason) => {
  const result = read(`/opt/good,${path}`)
  expect(result.ok || result.errors).toEqual([expect.stringContaining(reason)])
  expect(result.ok || result.errors[0]).toStartWith(`FND_SHARED_PATHS: cannot share "${path}"`)
})
