import { expect, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { urlOf } from '../../ports/postgres.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImages } from './service-images.ts'
import { startDockerNode } from './shared.ts'

const project = `name: shop
redis: true
functions:
  db:
    image: like-postgres:1
    pull: never
    tcp: [5432]
    volumes: [/var/lib/postgresql/data]
  web:
    image: like-postgres:1
    pull: never
    config:
      DB: ${urlOf(`\${tcp:db:5432}`)}
    commands:
      web: httpd -f -p $PORT
      release: psql $DB -c 'CREATE TABLE orders AS SELECT 7 AS id'
`

test("an image's private port is reached from the host and from containers", async () => {
  await using daemon = await Daemon.start({ bridge: true })
  await makeServiceImages(daemon.docker, ['postgres'])
  await using fnd = await startDockerNode(daemon)
  using user = new Workspace(fnd, { 'app.yaml': project })
  const db = await user.json(
    'deploy --image like-postgres:1 --pull never --app shop --name db --tcp 5432 ' +
      '--volume /var/lib/postgresql/data --config POSTGRES_PASSWORD=secret',
  )
  expect(db.url).toBeNull()
  // Enabling Redis restarts the database, which must not interrupt the release command.
  const { code, stderr } = await user.run('deploy .')
  expect(`${code} ${stderr}`).toMatch(/^0 .*deployed shop\/db first.*release of web/s)
  expect(await Bun.$`psql ${urlOf(db.tcp[0].address)} -Atc 'TABLE orders'`.text()).toBe('7\n')
  expect(await user.ok('logs shop/db')).not.toContain('recovery')
}, 240_000)
