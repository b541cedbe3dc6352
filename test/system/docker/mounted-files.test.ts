/** The files, secret files, arguments and user that a project gives to an image. */
import { expect, test } from 'bun:test'
import { existsSync, readdirSync } from 'node:fs'
import { fileRootsOf } from '../../../src/exec/docker/files/container-files.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImage } from './service-images.ts'

const password = 'correct horse'
const project = {
  'app.yaml': `name: shop
services:
  web:
    image: base:1
    port: 8080
    port_variable: false
    limit_memory: false
    user: node
    working_dir: /www
    stop_timeout: 1
    entrypoint_args: [sh, /start.sh]
    args: ['', two words, '*']
    tmpfs: [/scratch]
    files:
      - site:/www
      - start.sh:/start.sh:ro
      - { content: from the file, target: /www/inline }
    secret_files: { /run/secrets/db: PASSWORD }
`,
  'site/colour': 'red',
  'start.sh': `{
printf '<%s>' "$@" "$(id -un)" "$PWD" "$PORT" "$PASSWORD" "$(cat /run/secrets/db)"
stat -f -c %T /run/secrets/db /scratch
touch /start.sh
} > report 2>&1
exec httpd -f -p 8080`,
}
const report = `<><two words><*><node></www><><><${password}>tmpfs
tmpfs
touch: /start.sh: Read-only file system
`

const namesIn = (dir: string) => (existsSync(dir) ? readdirSync(dir) : [])

test.each([false, true])(
  'files follow their version through a crash, a rollback and restores (userns-remap: %p)',
  async isRemapped => {
    await using daemon = await Daemon.start({ bridge: true, isRemapped })
    await makeServiceImage(daemon.docker, 'httpd', 'base:1')
    const env = { DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' }
    await using fnd = await Fnd.start(env)
    using work = new Workspace(fnd, project)
    const serves = (url: string, text: string) =>
      until(async () => (await work.get(url)) === text, `${url}: ${text}`, 60_000)
    const onlyContainer = () =>
      until(
        async () => {
          const ids = await daemon.appContainerIds()
          return ids.length === 1 && ids[0]
        },
        'one container runs',
        60_000,
      )

    const refused = await work.run('deploy', { env })
    expect(refused.stderr).toContain('fnd secrets set shop/web PASSWORD')
    await work.ok('secrets set shop/web PASSWORD', { stdin: password })
    await work.ok('deploy', { env })
    expect((await work.run('restart shop/web')).stderr).toContain('to send edited ones, deploy')
    expect(await work.ok('top')).toMatch(/\nshop\/web +1 +\d+ MiB +\d+%/)
    const [{ Names = [] } = {}] = await daemon.docker.listContainers()
    expect(Names.join()).toMatch(/^\/fnd-shop-web-\w{8}$/)
    expect(await work.get('/t/shop/web/report')).toBe(report)
    expect(await work.get('/t/shop/web/inline')).toBe('from the file')
    expect(await work.get('/t/shop/web/index.html')).toBe('404')
    expect(await work.ok('exec shop/web -- cat colour /run/secrets/db')).toBe(`red${password}`)
    const first = await onlyContainer()
    const inspected = await daemon.docker.getContainer(first).inspect()
    expect(JSON.stringify(inspected)).not.toContain(password)
    expect(inspected.HostConfig.Memory).toBe(0)

    await work.ok('deploy', { env })
    await fnd.stop('SIGKILL')
    await fnd.start()
    await serves('/t/shop/web/report', report)
    expect(await onlyContainer()).toBe(first)

    work.write({ 'site/colour': 'green' })
    expect(await work.ok('diff', { env })).toContain('files changed')
    await work.ok('deploy', { env })
    await serves('/t/shop/web/colour', 'green')
    await work.ok('backup shop.backup')
    await work.ok('export saved --app shop')
    expect((await work.json('diff saved', { env })).changes).toEqual([])
    await fnd.stop()
    expect(Object.values(fileRootsOf(fnd.dataDir)).flatMap(namesIn)).toEqual([])

    await using restored = new Fnd(env)
    await work.ok(`restore shop.backup --data ${restored.dataDir}`)
    await restored.start()
    await work.ok('rollback shop/web', { server: restored })
    await serves(`${restored.url}/t/shop/web/colour`, 'red')
    await restored.stop()

    await using other = await Fnd.start(env)
    await work.ok('restore shop.backup --app shop', { server: other })
    await serves(`${other.url}/t/shop/web/colour`, 'green')
    expect(await work.get(`${other.url}/t/shop/web/report`)).toBe(report)
    await other.stop()
  },
  300_000,
)
