/** Files and folders of a project that services can write, and private keys. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { chmodSync, chownSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../until.ts'
import { makeServiceImages } from '../docker/service-images.ts'
import { sharedDockerNode } from '../docker/shared.ts'
import { MountingStack, makeShellImage, shellService } from './mounting-stack.ts'

setDefaultTimeout(400_000)

const { daemon, fnd } = await sharedDockerNode(makeShellImage)

test('writes are shared, and outlast a crash, a deploy, a rollback and a backup', async () => {
  const files = { 'app/code': '1', 'app/old': '1', 'app/public/logo': '1', 'site.conf': '1' }
  using stack = new MountingStack(fnd, 'shop', files)
  const services = {
    front: shellService(['./app/public:/public:ro']),
    web: shellService(['./app:/app', './site.conf:/etc/site.conf', './app/public:/public'], {
      user: 'node',
      depends_on: ['front'],
    }),
  }
  expect(await stack.deploy(services)).toMatch(/^web: pauses in a deploy.*add :ro$/m)
  expect(await stack.sh('web', 'printf A >/app/public/photo; printf B >/etc/site.conf')).toBe('')
  expect(await stack.sh('front', 'touch /tmp/run; cat /public/*')).toBe('1A')
  await stack.sh('web', 'touch /tmp/run')
  await fnd.stop('SIGKILL')
  await fnd.start()
  expect(await stack.sh('web', 'ls /tmp')).toBe('run')

  stack.write({ 'app/code': '2', 'site.conf': '2' })
  rmSync(join(stack.dir, 'app/old'))
  const second = await stack.deploy(services)
  const read = 'cat /app/code /public/photo /etc/site.conf; ls /app | xargs'
  expect(await stack.sh('web', read)).toBe('2ABcode public')
  expect(await stack.sh('front', 'ls /tmp')).toBe('run')
  expect(second).toContain('removed old in project.app')
  const hint = /have changed site\.conf .*: fnd (volumes cp .*)/.exec(second)?.[1]
  chmodSync(join(stack.dir, 'site.conf'), 0o600)
  await stack.ok(String(hint).replace('<file>', 'site.conf'))
  expect(await stack.sh('web', read)).toBe('2A2code public')
  expect(await stack.sh('web', 'stat -c %u:%a /etc/site.conf')).toBe('1001:644')
  expect(await stack.deploy(services)).not.toMatch(/warning|removed/)

  await stack.ok('rollback shop/web --yes')
  expect(await stack.sh('web', read)).toBe('1A1code old public')
  stack.write({ 'app/code': 'broken' })
  const job = { ...shellService(['./app:/app']), command: 'false', 'x-fnd': { run_once: true } }
  const web = { ...services.web, depends_on: ['job'] }
  expect(await stack.deploy({ ...services, job, web }, { code: 1 })).not.toContain('fnd restart')
  expect(await stack.sh('web', read)).toBe('1A1code old public')
  await stack.ok('backup saved')
  await stack.ok('stop shop')
  await stack.ok('restore saved --app shop --as copy')
  await stack.ok('start copy')
  using copy = new MountingStack(fnd, 'copy', { ...files, 'app/code': '3' })
  await copy.deploy(services)
  expect(await copy.sh('web', read)).toBe('3A1code old public')
  await stack.ok('stop copy')
})

test('an upload is taken over even by a failed version, and a rollback unmounts', async () => {
  using stack = new MountingStack(fnd, 'blog', { 'media/a': '1', 'index.html': 'ours' })
  const web = shellService(['./media:/media'])
  await stack.deploy({ web }, { top: { 'x-fnd': { mounts: { './media': 'upload' } } } })
  await stack.sh('web', 'printf lost > /media/b')
  await stack.ok('config set blog/web A=1 --yes')
  const filters = { label: [`fnd.io/app-id=${await fnd.appId('blog')}`] }
  const isAlone = async () =>
    (await daemon.docker.listContainers({ all: true, filters })).length === 1
  await until(isAlone, 'the former container is gone')
  expect(await stack.sh('web', 'printf C > /media/c; cat /media/*')).toBe('1C')

  stack.write({ 'media/a': '2' })
  const failed = await stack.deploy({ web: { ...web, command: 'false' } }, { code: 1 })
  expect(failed).not.toContain('discards')
  expect(await stack.sh('web', 'printf D > /media/d; cat /media/*')).toBe('1CD')
  await fnd.stop()
  await fnd.start()
  expect(await stack.sh('web', 'cat /media/*')).toBe('1CD')
  await stack.deploy({ web })
  await stack.deploy({ web: shellService([...web.volumes, './index.html:/www/index.html']) })
  const read = () => stack.sh('web', 'cat /media/* /www/index.html')
  expect(await read()).toBe('2CDours')
  await stack.ok('rollback blog/web --yes')
  expect(await read()).toBe('2CDhello from httpd')

  expect(await stack.deploy({ web: shellService(['./media:/media:ro']) })).not.toContain('pauses')
  expect(await read()).toBe('2hello from httpd')
  expect((await stack.run('rollback blog/web --yes')).stderr).toContain('no longer mounts')
  const many = Array.from({ length: 12 }, (_, at) => `./index.html:/etc/pages/${at}.html`)
  await stack.deploy({ web: shellService([...web.volumes, ...many]) })
  expect(await read()).toBe('2CDhello from httpd')
  await stack.ok('stop blog')
})

test('services with different users write to the same folders', async () => {
  using stack = new MountingStack(fnd, 'users', { 'both/a': '', 'open/.keep': '', 'own/.keep': '' })
  chmodSync(join(stack.dir, 'open'), 0o777)
  chownSync(join(stack.dir, 'own'), 999, 999)
  const volumes = ['./both:/both', './open:/open']
  await stack.deploy({
    node: shellService(volumes, { user: 'node' }),
    nginx: shellService(volumes, { user: 'nginx' }),
    root: shellService(['./own:/own']),
  })
  for (const name of ['node', 'nginx'])
    expect(await stack.sh(name, `echo >> /both/a; touch /both/${name} /open/${name}`)).toBe('')
  expect(await stack.sh('node', 'stat -c %a /both/a')).toBe('664')
  expect(await stack.sh('root', 'stat -c %u /own')).toBe('999')
  rmSync(join(stack.dir, 'own'), { recursive: true })
  await stack.ok('diff compose.yaml --exit-code')
  await stack.ok('stop users')
})

test('PostgreSQL accepts a private key as an upload, in a volume and as a secret', async () => {
  await makeServiceImages(daemon.docker, ['postgres'])
  using stack = new MountingStack(fnd, 'keys', { 'tls/readme': '', 'uploads/a': '' })
  await Bun.$`openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=db -keyout key.pem -out ../cert
    cp key.pem ../own.pem && cp key.pem ../group.pem`
    .cwd(join(stack.dir, 'tls'))
    .quiet()
  chmodSync(join(stack.dir, 'own.pem'), 0o600)
  chmodSync(join(stack.dir, 'group.pem'), 0o640)
  chownSync(join(stack.dir, 'group.pem'), 0, 999)
  chownSync(join(stack.dir, 'uploads'), 1001, 1001)
  const db = (key: string, volumes: string[], more = {}) => ({
    image: 'like-postgres:1',
    pull_policy: 'never',
    environment: { POSTGRES_PASSWORD: 'made-up', PGPASSWORD: 'made-up', PGSSLMODE: 'require' },
    command: `-c ssl=on -c ssl_cert_file=/cert -c ssl_key_file=${key}`,
    healthcheck: { test: 'psql -h 127.0.0.1 -U postgres -c "select 1"' },
    volumes: ['./cert:/cert:ro', ...volumes],
    ...more,
  })
  const services = {
    upload: db('/key', ['./own.pem:/key:ro']),
    synced: db('/tls/key.pem', ['./tls:/tls']),
    secret: db('/run/secrets/key', [], { secrets: ['key'] }),
    web: shellService(['./uploads:/uploads', './tls:/tls:ro']),
  }
  await stack.deploy(services, { top: { secrets: { key: { file: 'group.pem' } } } })
  expect(await stack.sh('web', 'stat -c %u:%a /uploads /tls/key.pem')).toBe('1001:755\n999:600')
})
