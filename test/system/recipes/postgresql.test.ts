/** Follows postgresql.md and compose.md, which share a server and the database's image. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import Docker from 'dockerode'
import { makeServiceImages } from '../docker/service-images.ts'
import { install } from './images.ts'
import { Page } from './page.ts'
import { Reader, recipeMs, type Server, startServer } from './reader.ts'

setDefaultTimeout(recipeMs)

let server: Server
beforeAll(async () => {
  server = await startServer({ images: ['postgres:17', 'postgres:18', 'redis:8'] })
})
afterAll(() => server?.[Symbol.asyncDispose]())

/** Makes `ssh` reach a real server, which runs for one connection and listens on no port. */
async function prepareSsh(reader: Reader): Promise<void> {
  reader.write({
    '../bin/ssh': '#!/bin/sh\nexec /usr/bin/ssh -F ~/ssh_config "$@"',
    '../ssh_config': `IdentityFile ${reader.home}/sshd/key
      UserKnownHostsFile ${reader.home}/known_hosts
      StrictHostKeyChecking accept-new
      ProxyCommand unshare --root=${reader.home}/sshd /usr/sbin/sshd -i -f /config`,
    '../sshd/config': 'HostKey /key\nAuthorizedKeysFile /key.pub\n',
  })
  await reader.run(`chmod +x ~/bin/ssh
    cp -a ${await install('tools')}/root/. ~/sshd
    ssh-keygen -q -t ed25519 -N '' -f ~/sshd/key`)
}

const shop = {
  'web/Procfile': 'web: node server.js',
  'web/server.js': `Bun.serve({
    async fetch(request) {
      if (request.method !== 'POST') return new Response('up')
      await using sql = new Bun.SQL({ url: process.env.DATABASE_URL, max: 1 })
      return new Response((await sql.unsafe(await request.text()).values()).join())
    },
  })`,
}

test('PostgreSQL gets new passwords, is dumped, restored in three ways and upgraded', async () => {
  const page = new Page('postgresql')
  const reader = new Reader(server)
  const sql = (query: string) => reader.visit('https://shop.example.com', `-d "${query}"`)
  const orders = () => sql('SELECT item FROM orders ORDER BY item')
  const order = (item: string) => `INSERT INTO orders VALUES ('${item}');`
  reader.write(shop)
  await reader.run('fnd deploy web --app shop --name web --host shop.example.com')
  expect(await reader.run(page.take('Create the database'))).not.toContain('warning:')
  await sql('CREATE TABLE orders (item text)')

  await prepareSsh(reader)
  for (const item of ['jam', 'tea']) {
    await reader.type(page.take('Open a prompt'), ['postgres=#', `${order(item)} \\q`])
  }
  expect(await orders()).toBe('jam,tea')

  const password = () => reader.run('fnd exec shop/db -- printenv PGPASSWORD')
  const accepts = (one: string) =>
    reader.run(`fnd exec shop/db -- env PGPASSWORD=${one} psql -h db -U postgres -Atc 'SELECT 1' ||
      true`)
  const first = await password()
  const changePassword = page.take('Change the password')
  await reader.run(changePassword)
  expect(await orders()).toBe('jam,tea')
  expect(await accepts(first)).toContain('password authentication failed')

  await reader.run('fnd secrets set shop POSTGRES_PASSWORD=too-early PGPASSWORD=too-early')
  expect(await accepts(await password())).toContain('password authentication failed')
  await reader.run(changePassword)
  expect(await accepts(await password())).toBe('1')
  expect(await orders()).toBe('jam,tea')

  await reader.run(page.take('Dump and import'))
  await sql("UPDATE orders SET item = 'wrong'")
  await reader.run(page.take('Dump and import'))
  expect(await orders()).toBe('jam,tea')

  const yesterday = "Get yesterday's data back"
  const { number } = JSON.parse(await reader.run('fnd volumes snapshot shop/db --json'))
  await reader.run('fnd backup yesterday.backup')
  await sql('DELETE FROM orders')
  await reader.type(page.take(yesterday, { 12: String(number) }), ['to continue:', 'shop/db'])
  expect(await orders()).toBe('jam,tea')
  await sql(order('oil'))
  await reader.run(page.take(yesterday))
  expect(await reader.run('cat orders.csv')).toBe('item\njam\ntea')
  expect(await reader.run('fnd apps; fnd volumes')).not.toContain('shop-old')

  expect(await sql('SHOW server_version')).toStartWith('17.')
  await reader.run(page.take('Upgrade to a new major version'))
  expect(await reader.statusOf('https://shop.example.com')).toBe(503)
  await reader.run(page.take('Upgrade to a new major version'))
  await reader.run('fnd volumes rm shop/db --yes; fnd restart shop/db18')
  expect(await sql('SHOW server_version')).toStartWith('18.')
  expect(await orders()).toBe('jam,oil,tea')
  page.expectAllUsed()
})

/** A photo has a row and a file. Its name goes through Redis to the worker, which converts it. */
const photos = {
  '.env': 'POSTGRES_PASSWORD=made-up\n',
  Dockerfile: 'FROM like-bun:1\nWORKDIR /app\nCOPY *.js ./\nCMD ["bun", "server.js"]',
  'server.js': `process.on('SIGTERM', () => process.exit())
    Bun.serve({
      port: 3000,
      async fetch(request) {
        await using sql = new Bun.SQL({ url: process.env.DATABASE_URL, max: 1 })
        await sql\`CREATE TABLE IF NOT EXISTS photos (name text)\`
        const name = await request.text()
        if (name) {
          await Bun.write('uploads/' + name, name)
          await sql\`INSERT INTO photos VALUES (\${name})\`
          await Bun.redis.rpush('jobs', name)
        }
        const rows = await sql\`SELECT name FROM photos ORDER BY name\`
        const files = rows.map(row => Bun.file('uploads/' + row.name).text())
        return Response.json(await Promise.all(files))
      },
    })`,
  'worker.js': `process.on('SIGTERM', () => process.exit())
    for (;;) {
      const job = await Bun.redis.send('BLPOP', ['jobs', '0']).catch(() => Bun.sleep(500))
      if (job) await Bun.write('uploads/' + job[1], job[1].toUpperCase())
    }`,
}

test('an app moves from Compose with its rows, its files and a job that waits', async () => {
  const page = new Page('compose')
  const reader = new Reader(server)
  await makeServiceImages(new Docker({ socketPath: new URL(server.dockerHost).pathname }), ['bun'])
  reader.write({ ...photos, ...page.files('compose.yaml', 'fnd.yaml') })
  await reader.run(`mkdir ~/.docker
    ln -s ${await install('tools')}/cli-plugins ~/.docker
    DOCKER_BUILDKIT=0 docker compose up --detach --pull never`)
  const visitOld = 'curl -q -fsS http://127.0.0.1:3000'
  await reader.waitFor(`${visitOld} || true`, /^\[\]$/)
  expect(await reader.run(page.take('Deploy it'))).not.toContain('warning:')
  const site = 'https://photos.example.com'
  expect(await reader.visit(site)).toBe('[]')
  await reader.run(`${visitOld} -d cat`)
  await reader.waitFor(visitOld, /CAT/)
  await reader.run(`docker compose stop worker; ${visitOld} -d cow`)

  await reader.run(page.take('Move the data'))
  await reader.run('docker compose down')
  await reader.run(page.take('Move the data'))
  await reader.waitFor(`curl -fsS ${site}`, /^\["CAT","COW"\]$/)
  await reader.visit(site, '-d dog')
  await reader.waitFor(`curl -fsS ${site}`, /"CAT","COW","DOG"/)
  page.expectAllUsed()
})
