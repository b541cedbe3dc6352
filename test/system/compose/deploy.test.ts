/** Deploys the example of docs/topics/compose.md, and then changes it as its owner would. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import Docker from 'dockerode'
import { examplesOf } from '../../e2e/project.ts'
import { makeServiceImages } from '../docker/service-images.ts'
import { Reader, recipeMs, type Server, startServer } from '../recipes/reader.ts'

setDefaultTimeout(recipeMs)

let server: Server
beforeAll(async () => {
  server = await startServer({ images: ['postgres:17'], isPlainHttp: true })
  await makeServiceImages(new Docker({ socketPath: new URL(server.dockerHost).pathname }), [
    'httpd',
  ])
})
afterAll(() => server?.[Symbol.asyncDispose]())

const page = 'docs/topics/compose.md'
const Dockerfile =
  'FROM like-httpd:1\nWORKDIR /srv\nCMD ["httpd", "-f", "-p", "8080", "-h", "/srv"]'

test('the files decide what runs and what is public, and no change loses data', async () => {
  const reader = new Reader(server)
  const deploy = (more = '') => reader.run(`fnd deploy compose.yaml ${more}`)
  const note = (host = 'web.shop.localhost') => reader.statusOf(`http://${host}/uploads/note`)
  const containers = () => reader.run('docker ps -q --filter label=fnd.io/fn-id | sort')
  reader.write({
    ...Object.fromEntries(examplesOf(page)),
    Dockerfile,
    'shop.conf': '',
    '.env': 'DB_PASSWORD=made-up',
  })
  const first = (await deploy()).replaceAll(`:${server.fnd.port}`, ':8080')

  await reader.run('fnd exec shop/web -- touch /srv/uploads/note')
  reader.write({ 'uploads/local': '', '.dockerignore': '*' })
  expect(await note()).toBe(200)
  const before = await containers()
  expect(before.split('\n')).toHaveLength(2)
  expect(await deploy()).toContain('./uploads stays a volume')
  expect(await containers()).toBe(before)
  await reader.run('fnd diff compose.yaml --exit-code')

  reader.write({
    'renamed.yaml': `services: {db: {volumes: ['data:/var/lib/postgresql/data']}}\nvolumes: {data: {}}`,
  })
  expect(await reader.run('fnd diff compose.yaml renamed.yaml')).toContain('so far stays in rows')

  await deploy('fnd.yaml')
  expect(await note('shop.example.com')).toBe(200)
  reader.write({
    'closed.yaml': 'services: {web: {ports: !reset [], volumes: !reset []}}',
    'gone.yaml': 'services: {web: !reset null}',
  })
  expect(await deploy('gone.yaml')).toMatch(/shop\/web: would be removed.*\(not in the file\)$/s)
  expect(await deploy('closed.yaml --prune')).toEndWith('private: web, db\npublic: nothing')
  expect(await reader.run('fnd triggers list shop --json')).toBe('[]')
  expect(await reader.run('fnd rollback shop/web --yes')).toContain('web stays private')
  expect(await reader.run('! fnd call shop/web < /dev/null')).toContain('takes no HTTP requests')
  expect(await deploy('gone.yaml --prune')).toContain('- service shop/web')
  await deploy('--prune')
  expect(await note()).toBe(200)

  reader.write({ '.env': '', 'lax.yaml': 'services: {web: {environment: [WORD]}}' })
  await reader.run('export DB_PASSWORD=made-up; WORD=one fnd deploy compose.yaml lax.yaml')
  const lost = await reader.run('! DB_PASSWORD=made-up fnd deploy compose.yaml lax.yaml')
  expect(lost).toContain('would lose the secret WORD')

  const text = readFileSync(join(import.meta.dir, '../../..', page), 'utf8')
  const shown = /^\$ fnd deploy compose.yaml\n(.*?)\n```/ms.exec(text)?.[1] ?? 'no output is shown'
  for (const part of shown.split('\n…\n')) expect(first).toContain(part)
  expect(first).not.toMatch(/made-up|warning:/)
})

test('services share a build, and a port that does not speak HTTP stays private', async () => {
  const reader = new Reader(server)
  reader.write({
    Procfile: 'release: false',
    'compose.yaml': `services:
  echo: {image: own, ports: [7000], command: nc -ll -p 7000 -e echo hello}
  web: {image: own, ports: [8080], build: {dockerfile_inline: ${JSON.stringify(Dockerfile)}}}`,
  })
  const output = await reader.run('fnd deploy compose.yaml --app pair')
  expect(output).toMatch(/private: echo\npublic:\n {2}web .*$/)
  expect(output).toContain('echo: to open port 7000 on every node')
  expect(output).not.toContain('web: to open')
  expect(output.match(/stored this machine's/g)).toHaveLength(1)
})

test('a host publishes no port that is silent or speaks another protocol', async () => {
  const reader = new Reader(server)
  const service = (name: string, command: string) => ({
    image: 'like-httpd:1',
    ports: [7000],
    command: ['sh', '-c', command],
    environment: ['ROUND'],
    stop_grace_period: '1s',
    'x-fnd': { host: `${name}.example.com`, start_timeout: 10 },
  })
  const page = String.raw`read line; test -e /tmp/up && printf "HTTP/1.0 204 OK\r\n\r\n"; sleep 1`
  const services = {
    echo: service('echo', 'exec nc -ll -p 7000 -e echo hello'),
    mute: service('mute', 'exec nc -ll -p 7000 -e sleep 99'),
    late: { ...service('late', `exec nc -ll -p 7000 -e sh -c '${page}'`), volumes: ['/tmp'] },
  }
  reader.write({ 'compose.yaml': JSON.stringify({ name: 'hosts', services }) })
  for (const round of [1, 2]) {
    const output = await reader.run(`ROUND=${round} fnd deploy compose.yaml`)
    expect(output).toEndWith('private: echo, mute, late\npublic: nothing')
    expect(output.match(/because its port 7000 does not speak HTTP/g)).toHaveLength(3)
  }
  await reader.run('fnd exec hosts/late -- touch /tmp/up')
  await reader.waitFor('fnd logs hosts/late', /now speaks HTTP/)
  expect(await reader.statusOf('http://late.example.com/')).toBe(204)
})

test('a deploy that fails part-way lists what it has made public', async () => {
  const reader = new Reader(server)
  reader.write({
    'compose.yaml': `services:
  api: {image: 'like-httpd:1', ports: [80], command: httpd -f -p 80}
  job: {image: 'like-httpd:1', command: 'false', depends_on: [api]}
  web:
    image: like-httpd:1
    ports: [80]
    depends_on: {job: {condition: service_completed_successfully}}`,
  })
  expect(await reader.run('! fnd deploy compose.yaml --app partial')).toMatch(
    /\nprivate: job\npublic:\n {2}api {2}http.*\nerror: job failed/,
  )
})

test('a renamed service is told how to keep the volumes that are named after it', async () => {
  const reader = new Reader(server)
  const deploy = (name: string, mounts: string[]) => {
    const own = { build: '.', volumes: mounts, ports: [8080] }
    const volumes = Object.fromEntries(
      mounts.flatMap(one => one.match(/.*(?=:)/g) ?? []).map(one => [one, {}]),
    )
    reader.write({ 'compose.yaml': JSON.stringify({ services: { [name]: own }, volumes }) })
    return reader.run('fnd deploy compose.yaml --app own')
  }
  reader.write({ Dockerfile: `${Dockerfile}\nVOLUME /rows` })
  await deploy('old', ['/cache'])
  await reader.run('fnd exec own/old -- touch /rows/a /cache/b')
  const advised = (await deploy('new', ['/cache'])).match(/(?<=mount the named volume )\S+/g)
  expect(advised).toHaveLength(2)
  await deploy('new', advised ?? [])
  expect(await reader.run('fnd exec own/new -- ls /cache/b /rows/a')).toBe('/cache/b\n/rows/a')
})

test('a file takes over the volume of a service that was translated by hand', async () => {
  const reader = new Reader(server)
  reader.write({
    'compose.yaml': `name: former
services:
  web: {image: 'like-httpd:1', ports: [80], environment: [PORT=80], volumes: ['pages:/www']}
volumes: {pages: }`,
  })
  await reader.run(`fnd deploy --image like-httpd:1 --app former --name web --port 80 --volume /www
    fnd exec former/web -- touch /www/note
    fnd deploy compose.yaml`)
  expect(await reader.statusOf('http://web.former.localhost/note')).toBe(200)
})

test('a renamed service takes over its volume and alias, and the former one stops', async () => {
  const reader = new Reader(server)
  for (const name of ['old', 'new']) {
    reader.write({
      'compose.yaml': `services:
  ${name}:
    image: like-httpd:1
    command: httpd -f -p 80
    container_name: store
    volumes: ['rows:/renamed']
volumes: {rows: }`,
    })
    const output = await reader.run(`fnd deploy compose.yaml --app renamed
      fnd exec renamed/${name} -- touch /renamed/${name}`)
    expect(output).not.toContain('fnd start')
  }
  expect(await reader.run('docker ps -q --filter volume=/renamed | wc -l')).toBe('1')
  expect(await reader.run('fnd exec renamed/new -- ls /renamed')).toBe('new\nold')
})

test('neither a page that fails nor a rename without the data takes a domain over', async () => {
  const reader = new Reader(server)
  const script =
    'mkdir -p /tmp/w/cgi-bin; cd /tmp/w; ' +
    `printf '#!/bin/sh\\nprintf "HTTP/1.0 %s x\\\\r\\\\n\\\\r\\\\n"' $$S > cgi-bin/index.cgi; ` +
    'chmod +x cgi-bin/index.cgi; exec httpd -f -p 80'
  const deploy = (name: string, status: number, volumes: string[]) => {
    const own = { image: 'like-httpd:1', command: ['sh', '-c', script], ports: [80], volumes }
    const service = { ...own, environment: { S: status }, 'x-fnd': { host: 'live.localhost' } }
    const file = { name: 'live', services: { [name]: service }, volumes: { rows: {} } }
    reader.write({ 'compose.yaml': JSON.stringify(file) })
    return reader.run('fnd deploy compose.yaml --prune --yes 2>&1 || echo "exit code $?"')
  }
  expect(await deploy('old', 200, ['rows:/rows'])).not.toContain('exit code')
  expect(await deploy('old', 500, ['rows:/rows'])).toMatch(/responds with 500.*exit code 1/s)
  expect(await reader.statusOf('http://live.localhost/')).toBe(200)
  expect(await deploy('new', 200, [])).toMatch(/named volume rows:\/rows.*exit code 1/s)
  expect(await deploy('new', 200, ['rows:/rows'])).not.toContain('exit code')
  expect(await reader.statusOf('http://live.localhost/')).toBe(200)
})

test('fnd dev deploys the files again when .env changes', async () => {
  const reader = new Reader(server)
  reader.write({
    '.env': 'WORD=one',
    'compose.yaml': `services:
  web:
    image: like-httpd:1
    ports: [80]
    environment: [WORD]
    x-fnd: { host: shop.example.com }
    command: sh -c 'echo "has $$WORD$$REDIS_URL."; exec httpd -f -h /tmp'`,
  })
  const pid = await reader.run('fnd dev compose.yaml --port 0 > ~/dev.log 2>&1 & echo $!')
  try {
    await reader.waitFor('cat ~/dev.log', /waiting for changes/)
    expect(await reader.run('cat ~/dev.log')).toMatch(
      /public:\n {2}web +http:\/\/127\S+ +http:\/\/shop.example.com\S+ \(needs a line in/,
    )
    reader.write({ '.env': 'WORD=two' })
    await reader.waitFor('cat ~/dev.log', /has one\..*has two\./s)
  } finally {
    await reader.run(`kill ${pid}; timeout 60 tail --pid ${pid} -f /dev/null`)
  }
})
