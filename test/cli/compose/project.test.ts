// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are the variables of Compose
import { describe, expect, test } from 'bun:test'
import { inComposeWords } from '../../../src/cli/compose/words.ts'
import { fnRequest } from '../../../src/cli/project/request.ts'
import { read, withWeb } from './read.ts'

describe('refusals', () => {
  test('come together, each with its file, line and service', () => {
    const files = {
      'compose.yaml': `x-base: &base
  privileged: true
services:
  web:
    <<: *base
    image: site:\${TAG:?choose one}
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
  tool: {image: box, profiles: [debug], pid: host}`,
      'more.yaml': 'services:\n  web:\n    network_mode: host',
    }
    const { refusals } = read(files, { paths: Object.keys(files) })
    expect(refusals.map(one => one.split(' ', 3).join(' ')).sort()).toEqual([
      'compose.yaml:2: services.web.privileged is',
      'compose.yaml:6: services.web.image is',
      'compose.yaml:6: services.web.image needs',
      'compose.yaml:8: services.web.volumes mounts',
      'more.yaml:3: services.web.network_mode is',
    ])
  })

  test.each([
    ['enviroment: {}', 'did you mean environment?'],
    ['private: true', 'put it under x-fnd'],
    ['deploy: {x-fnd: {private: true}}', 'put it directly in a service'],
    ['deploy: {resources: {reservations: {devices: [{driver: nvidia}]}}}', 'devices is refused'],
    ['volumes: [{type: volume, target: /a, volume: {subpath: b}}]', 'subpath is refused'],
    ['networks: {default: {ipv4_address: 10.0.0.2}}', 'ipv4_address is refused'],
    ['cap_add: [NET_ADMIN]', 'no service gets NET_ADMIN'],
    ['extra_hosts: ["api:10.0.0.2"]', 'extra_hosts.api is refused'],
    ['volumes: ["rows:/data"]', 'which the top-level volumes does not list'],
    ['ports: {a: b}', 'must be a list'],
    ['ports: ["80:http"]', 'must be like 8080:80'],
    ['mem_limit: much', 'must be a size'],
    ['healthcheck: {test: [curl]}', 'must begin with CMD'],
    ['command: "a \'b"', 'unclosed quote'],
    ['depends_on: [web]', 'web -> web'],
    ['depends_on: [db]', 'which is not a service'],
    ['extends: web', 'forms a cycle'],
    ['env_file: no.env', 'cannot read no.env'],
    ['user: "${A/b}"', 'write $$ for a dollar sign'],
    ['x-fnd: {hots: a.example}', 'compose.yaml:2: services.web.x-fnd.hots is not a setting'],
    ['x-fnd: {timeout: long}', 'compose.yaml:2: services.web.x-fnd.timeout must be'],
    ['x-fnd: {config: {A: b}}', 'own key environment'],
  ])('%s', (keys, reason) => {
    expect(withWeb(keys).refusals).toEqual([expect.stringContaining(reason)])
  })

  test('spare values that ask for nothing, and ignored keys warn only if they matter', () => {
    const quiet = 'privileged: false, devices: [], network_mode: bridge, labels: [a=b], x-other: 1'
    expect(withWeb(quiet)).toMatchObject({ refusals: [], notes: '' })
    expect(withWeb('cpu_shares: 512').notes).toContain('services.web.cpu_shares is ignored')
  })

  test('end files that would grow without bounds', () => {
    const levels = Array.from({ length: 40 }, (_, at) => `x-${at}: &a${at + 1} [*a${at}, *a${at}]`)
    expect(() => read({ 'compose.yaml': `x-a: &a0 a\n${levels.join('\n')}` })).toThrow(
      'repeat too much',
    )
    const loop = read({ 'compose.yaml': 'include: [compose.yaml, compose.yaml]' })
    expect(loop.refusals.join()).toContain('leads back to its own file')
    const doubling = withWeb('', { '.env': `A=a\n${'A=$A$A\n'.repeat(60)}` })
    expect(doubling.refusals.join()).toContain('the value of A is longer than')
  })
})

describe('variables', () => {
  test('only what the file spells out is config, and it is not expanded again', () => {
    const { fn } = withWeb(
      'env_file: web.env, environment: [HOST=db, "URL=x:${KEY}", KEY, UNSET, "A=${NO:-a}", "B=$${KEY}", C=$$KEY]',
      { '.env': 'KEY=hidden\nOTHER=1', 'web.env': 'HOST=localhost\nEMPTY=\na.b-c=$KEY' },
    )
    expect(fnRequest(fn(), {}, { KEY: 'wrong' }).config).toEqual({
      HOST: 'db',
      A: 'a',
      B: '${KEY}',
      C: '$KEY',
    })
    expect(fn().secrets).toEqual({ URL: 'x:hidden', KEY: 'hidden', EMPTY: '', 'a.b-c': 'hidden' })
  })

  test('no message has a secret, and one in a command is named', () => {
    const { notes, refusals } = withWeb(
      'command: run $KEY, mem_limit: $KEY, ports: [$KEY], environment: ["A: $KEY"], env_file: bad.env, x-fnd: {timeout: $KEY}',
      { '.env': 'KEY=hidden\nB=pass$hidden', 'bad.env': 'A="hidden' },
    )
    expect(refusals).toHaveLength(5)
    expect(notes).toContain('services.web.command has the value of KEY')
    expect(notes + refusals).not.toContain('hidden')
  })

  test('secrets and configs become files, which are secret if they have a variable', () => {
    const { fn, refusals } = withWeb(
      'environment: [key], secrets: [key, {source: own, target: /etc/own}], configs: [plain, filled]',
      { 'key.txt': 'a $b\r\n', '.env': 'key=other' },
      `secrets: {key: {file: key.txt}, own: {external: true, name: OWN}}
configs: {plain: {content: a $$b}, filled: {content: a $key}}`,
    )
    expect(refusals).toEqual([])
    expect(fn().secrets).toEqual({
      key: 'other',
      'file.secrets.key': 'a $b\r\n',
      'file.configs.filled': 'a other',
    })
    expect(fn().fields).toMatchObject({
      files: [{ content: 'a $b', target: '/plain', read_only: true }],
      secret_files: {
        '/run/secrets/key': 'file.secrets.key',
        '/etc/own': 'OWN',
        '/filled': 'file.configs.filled',
      },
    })
  })

  test.each([
    (text: string) => `\ufeff${text.replaceAll('\n', '\r\n')}`,
    (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le'),
  ])('files from Windows give the same project (%#)', save => {
    const yaml = 'services:\n  web:\n    image: $A\n    command:\n    - |\n      a\n      $B\n'
    const env = 'A=site\nB="b\nc"\n'
    const { fields } = read({ 'compose.yaml': save(yaml), '.env': save(env) }).fn()
    expect(fields).toMatchObject({ image: 'site', args: ['a\nb\nc\n'] })
  })
})

test.each([
  ['expose: [80]', undefined],
  ['ports: ["81:8080"]', 8080],
  ['ports: ["127.0.0.1:81:80"]', undefined],
  ['ports: ["[::1]:81:80", "10.0.0.2:81:80"], x-fnd: {port: 80}', undefined],
  ['ports: ["127.0.0.1:81:80"], x-fnd: {host: a.example}', 80],
  ['ports: ["127.0.0.1:81:81", 82], x-fnd: {host: a.example}', 82],
  ['ports: [5432, 22, 80/udp, 9229]', undefined],
  ['ports: [443, 9100, 3000]', 3000],
  ['ports: [9000, 9001], x-fnd: {port: 9001}', 9001],
  ['ports: [80], x-fnd: {run_once: true}', undefined],
  ['x-fnd: {host: a.example}', undefined],
  ['x-fnd: {host: a.example, port: 81}', 81],
])('with %s, the public port is %p', (keys, port) => {
  const { fields } = withWeb(keys).fn()
  expect([fields.port, fields.triggers]).toEqual([port, port ? undefined : []])
})

test('a database that speaks HTTP stays private, and a proxy for TLS is named', () => {
  const { fn, notes } = read({
    'compose.yaml': `services:
  search: {image: 'getmeili/meilisearch:v1', ports: [7700]}
  edge: {image: caddy, ports: ['80:80', '443:443']}`,
  })
  expect(fn('search').fields.port).toBeUndefined()
  expect(notes).toContain('search: port 7700 stays private, because it belongs to a database')
  expect(notes).toMatch(/edge seems to provide HTTPS.*x-fnd: \{host/)
})

test('services get their names, their order, and one build for the same inputs', () => {
  const { project, refusals } = read({
    Dockerfile: '',
    'compose.yaml': `services:
  migrate: {image: 'shop:latest', links: ['my.db:store']}
  web: {build: ., image: shop, depends_on: {migrate: {condition: service_completed_successfully}}}
  worker: {build: {context: ./}, command: work, restart: on-failure, depends_on: [off]}
  seed: {build: {target: seed}, command: seed, restart: 'no'}
  my.db: {image: store, container_name: Shop_DB, hostname: web, restart: 'no'}
  off: {image: box, scale: 0}`,
  })
  expect(refusals).toEqual([])
  expect(
    project.fns.map(({ name, build, fields }) =>
      [name, build?.name, fields.run_once, fields.depends_on, fields.aliases].join(' ').trim(),
    ),
  ).toEqual([
    'migrate web true my.db',
    'web web  migrate',
    'worker web',
    'seed seed true',
    'my.db    my.db,shop_db,store',
  ])
})

test.each(['disable: true', 'test: [NONE]'])("%s turns off the image's health check", keys => {
  expect(withWeb(`healthcheck: {${keys}}`).fn().fields.health_command).toEqual([])
})

test('memory is limited only if a file says so', () => {
  expect(withWeb('').fn().fields.limit_memory).toBe(false)
  for (const keys of ['mem_limit: 1g', 'x-fnd: {memory: 1GiB}'])
    expect(withWeb(keys).fn().fields).toMatchObject({ memory: 1024, limit_memory: true })
})

test.each([
  ['pass --memory 1024', 'set mem_limit: 1024m'],
  ['raise --start-timeout', 'raise the field x-fnd.start_timeout'],
  ['set run_once: true', 'set x-fnd.run_once: true'],
  ['add --volume /data', 'add volumes: [/data]'],
])('the advice "%s" names a key', (advice, reworded) => {
  expect(inComposeWords(advice)).toBe(reworded)
})
