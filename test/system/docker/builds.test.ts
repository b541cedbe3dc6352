/** What a deploy passes to a Docker build, and what it leaves in the builder's daemon. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { Workspace } from '../../deploy/workspace.ts'
import { makeImages } from './images.ts'
import { sharedDockerNode } from './shared.ts'

setDefaultTimeout(180_000)

const { daemon, fnd } = await sharedDockerNode(docker => makeImages(docker, ['busybox']), {})
const env = { DOCKER_HOST: daemon.host }

const stage = (name: string) => `FROM busybox:1 AS ${name}
ARG COLOUR=grey
RUN echo -n ${name} $COLOUR > /page
CMD ["/bin/cat", "/page"]
`
const stages = stage('production') + stage('development')

async function deploy(work: Workspace, flags: string, more = {}): Promise<string> {
  const line = `deploy ${flags} --format default`
  const { code, stdout, stderr } = await work.run(line, { env: { ...env, ...more } })
  expect(code, stderr).toBe(0)
  return stdout + stderr
}

test('flags reach the build, and the next deploy builds the same file', async () => {
  using work = new Workspace(fnd, { 'web/ci/Image': stages, 'web/index.js': 'export default 1' })
  const flags = '--dockerfile ci/Image --target production --build-arg COLOUR --config COLOUR=blue'
  expect(await deploy(work, `web ${flags}`, { COLOUR: 'dark red' })).not.toContain('warning')
  expect(await work.get('/t/web/web')).toBe('production dark red')

  const output = await deploy(work, 'web')
  expect(output).toMatch(/warning: .* ARG COLOUR/)
  expect(output).toContain('the last build had --target production')
  expect(await work.get('/t/web/web')).toBe('development grey')
  expect(await work.fails('deploy web --mode function --target a')).toContain('only applies to')
})

test('a project file names them too, and fnd diff sees them change', async () => {
  const web =
    '{ code: web, dockerfile: Dockerfile, target: production, build_args: { COLOUR: $TONE } }'
  using work = new Workspace(fnd, {
    'app.yaml': `name: listed\nfunctions: { web: ${web} }`,
    'web/Dockerfile': stages,
  })
  await deploy(work, '.', { TONE: 'green' })
  expect(await work.get('/t/listed/web')).toBe('production green')
  expect(await work.ok('diff', { env: { TONE: 'green' } })).toContain('no changes')
  expect(await work.ok('diff', { env: { TONE: 'red' } })).toContain('build changed')
})

test('a secret reaches the build, and neither the output nor the server', async () => {
  const mounts = '--mount=type=secret,id=file --mount=type=secret,id=TOKEN'
  using work = new Workspace(fnd, {
    'web/Dockerfile': `FROM busybox:1\nRUN ${mounts} cat /run/secrets/* | wc -c > /page
CMD ["/bin/cat", "/page"]`,
    'web/key.txt': 'sample-one',
  })
  const flags = 'web --app secret --build-secret id=file,src=web/key.txt --build-secret TOKEN'
  // Debian's client has BuildKit, which another one on the PATH may lack.
  const output = await deploy(work, flags, { TOKEN: 'sample-two', PATH: '/usr/bin' })
  expect((await work.get('/t/secret/web')).trim()).toBe('20')
  expect(output).toContain('can copy the secret key.txt')
  const history = await daemon.docker.getImage('fnd.invalid/secret/web').history()
  const stored = await work.ok('fns show secret/web --json')
  expect(output + stored + JSON.stringify(history)).not.toContain('sample-')

  const idNow = async () => (await daemon.docker.getImage('fnd.invalid/secret/web').inspect()).Id
  const id = await idNow()
  await deploy(work, flags, { TOKEN: 'sample-two', PATH: '/usr/bin' })
  expect(await idNow()).toBe(id)
  await deploy(work, flags, { TOKEN: 'sample-three', PATH: '/usr/bin' })
  expect((await work.get('/t/secret/web')).trim()).toBe('22')
})

test('a deploy gets its own build, although another has moved the name meanwhile', async () => {
  const docker = Bun.which('docker')
  using work = new Workspace(fnd, {
    'web/Dockerfile': stage('only'),
    // Stands for a second deploy, whose build ends a moment later.
    'bin/docker': `#!/bin/sh
${docker} "$@" || exit
[ "$1" != build ] || ${docker} tag busybox:1 fnd.invalid/raced/web`,
  })
  chmodSync(join(work.dir, 'bin/docker'), 0o755)
  await deploy(work, 'web --app raced --build-arg COLOUR=mine', { PATH: join(work.dir, 'bin') })
  expect(await work.get('/t/raced/web')).toBe('only mine')
  const names = (await daemon.docker.listImages()).flatMap(({ RepoTags }) => RepoTags ?? [])
  expect(names.filter(name => name.startsWith('fnd.invalid/build:'))).toEqual([])
})

test('--no-cache builds every step again', async () => {
  const random = 'RUN cat /proc/sys/kernel/random/uuid > /page'
  using work = new Workspace(fnd, { 'fresh/Dockerfile': `${stage('only')}${random}` })
  const pageAfter = async (flags: string) => {
    await deploy(work, flags)
    return work.get('/t/fresh/fresh')
  }
  const first = await pageAfter('fresh')
  expect(await pageAfter('fresh')).toBe(first)
  expect(await pageAfter('fresh --no-cache')).not.toBe(first)
})

test('old builds leave the daemon, and no other image does', async () => {
  using work = new Workspace(fnd, { 'old/Dockerfile': stage('only') })
  const build = async (colour: string): Promise<string> => {
    await deploy(work, `old --build-arg COLOUR=${colour}`)
    return (await daemon.docker.getImage('fnd.invalid/old/old').inspect()).Id
  }
  const container = await daemon.docker.createContainer({ Image: 'busybox:1', Cmd: ['none'] })
  const { Id: unnamed } = await container.commit()
  await container.remove()
  const named = await build('one')
  await daemon.docker.getImage(named).tag({ repo: 'mine' })
  const old = await build('two')
  await build('three')
  const ids = (await daemon.docker.listImages()).map(({ Id }) => Id)
  expect([unnamed, named, old].map(id => ids.includes(id))).toEqual([true, true, false])
  await work.ok('rollback old/old')
  expect(await work.get('/t/old/old')).toBe('only two')
})

test('the classic builder keeps the first stages of only the last two builds', async () => {
  const last = 'FROM busybox:1\nCOPY --from=first /page /page\nCMD ["/bin/cat", "/page"]'
  using work = new Workspace(fnd, {
    'staged/Dockerfile': `FROM busybox:1 AS bare\n${stage('first')}${last}`,
  })
  const build = (colour: string) =>
    deploy(work, `staged --build-arg COLOUR=${colour}`, { DOCKER_BUILDKIT: '0' })
  const imageCount = async () => (await daemon.docker.listImages({ all: true })).length
  await build('one')
  await build('two')
  const count = await imageCount()
  await build('three')
  expect(await work.get('/t/staged/staged')).toBe('first three')
  // The server's own copy of the new version is one more.
  expect(await imageCount()).toBe(count + 1)
  expect(await build('three')).not.toContain('Running in')
  expect((await daemon.docker.getImage('busybox:1').inspect()).RepoTags).not.toContainEqual(
    expect.stringContaining('stages-'),
  )
})

test('a build that the cluster could not store stays for a rollback', async () => {
  using work = new Workspace(fnd, {
    'f/func.yaml': 'schema_version: 20180708\nname: f',
    'f/Dockerfile': stage('only'),
    'bin/docker': `#!/bin/sh\n[ "$1" != save ] && exec ${Bun.which('docker')} "$@"`,
  })
  chmodSync(join(work.dir, 'bin/docker'), 0o755)
  const PATH = join(work.dir, 'bin')
  const first = await deploy(work, 'f --app unstored --build-arg COLOUR=one', { PATH })
  expect(first).toContain('runs only where a daemon has it')
  await deploy(work, 'f --app unstored --build-arg COLOUR=two')
  await work.ok('rollback unstored/f')
  expect(await work.get('/t/unstored/f')).toBe('only one')
})

test("an image for several platforms is saved for the server's", async () => {
  // Stands for Docker Desktop on another processor, which saves that platform unless it is asked.
  const docker = Bun.which('docker')
  const platform = `linux/${process.arch === 'x64' ? 'amd64' : process.arch}`
  using work = new Workspace(fnd, {
    'bin/docker': `#!/bin/sh
case "$*" in
  "save --platform ${platform} "*) exec ${docker} save "$4" ;;
  save*) exit 1 ;;
  *) ${docker} "$@" | /bin/sed 's/"Architecture": "[^"]*"/"Architecture": "riscv64"/' ;;
esac`,
  })
  chmodSync(join(work.dir, 'bin/docker'), 0o755)
  const flags = '--image busybox:1 --app several --no-check'
  expect(await deploy(work, flags, { PATH: join(work.dir, 'bin') })).toContain(
    "stored this machine's",
  )
})
