/**
 * `install.sh` against a local server. Short scripts stand for the executables, and for the tools
 * that describe other systems. `production-page.test.ts` installs a real release.
 */
import { afterAll, expect, test } from 'bun:test'
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { glibcMin } from '../../../src/store/disk/lmdb-addon.ts'
import { Section } from '../manual/section.ts'

const packaging = join(import.meta.dir, '../../../packaging')
const script = readFileSync(join(packaging, 'install.sh'), 'utf8')
const top = mkdtempSync(join(tmpdir(), 'fnd-installer-'))
chmodSync(top, 0o755)

const targets = ['linux-x64', 'linux-x64-musl', 'linux-arm64', 'darwin-arm64', 'darwin-x64']
const program = (command: string) => `#!/bin/sh\n${command}\n`

function writeRelease(
  folder: string,
  commandOf: (target: string) => string,
  endings = ['', '.gz'],
): void {
  mkdirSync(join(top, folder))
  const sums = targets.flatMap(target =>
    endings.map(ending => {
      const [name, text] = [`fnd-1.2.3-${target}${ending}`, program(commandOf(target))]
      const content = ending === '' ? text : Bun.gzipSync(text)
      writeFileSync(join(top, folder, name), content)
      return `${Bun.CryptoHasher.hash('sha256', content, 'hex')}  ${name}\n`
    }),
  )
  writeFileSync(join(top, folder, 'SHA256SUMS'), sums.join(''))
}

writeRelease('good', target => `echo ${target}`)
writeRelease('plain', target => `echo ${target}`, [''])
writeRelease('illegal', () => 'ulimit -c 0; kill -ILL $$')
writeRelease('damaged', () => 'true')
writeFileSync(join(top, 'damaged/fnd-1.2.3-linux-x64.gz'), Bun.gzipSync(program('')))

const server = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  async fetch(request) {
    const file = Bun.file(top + new URL(request.url).pathname)
    return (await file.exists()) ? new Response(file) : new Response('', { status: 404 })
  },
})
const urlOf = (folder: string) => `${server.url}${folder}`

/** As on GitHub, `latest` leads to a tag, and that to a signed address on another server. */
const storage = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  fetch(request) {
    const { searchParams } = new URL(request.url)
    if (searchParams.get('sig') !== 'a+b=') return new Response('', { status: 403 })
    return new Response(Bun.file(join(top, 'good', `${searchParams.get('file')}`)))
  },
})
const releases = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  routes: {
    '/releases/latest/download/:file': ({ params, url }) =>
      Response.redirect(new URL(`/releases/download/v1.2.3/${params.file}`, url).href, 302),
    '/releases/download/v1.2.3/:file': ({ params }) =>
      Response.redirect(`${storage.url}assets/1?sig=a%2Bb%3D&file=${params.file}`, 302),
  },
})
const releaseUrl = (path: string) => `${releases.url}releases/${path}`

afterAll(async () => {
  await releases.stop(true)
  await storage.stop(true)
  await server.stop(true)
  rmSync(top, { recursive: true })
})

const usual = {
  os: 'Linux',
  cpu: 'x86_64',
  kernel: '6.1.0-18-amd64',
  libc: `ldd (GNU libc) ${glibcMin}`,
  flags: 'sse2 sse4_2',
  tools: ['curl', 'sha256sum', 'gzip'],
  args: [urlOf('good')],
  script,
}
type Given = Partial<typeof usual>

/** Pipes the script into the shell of an ordinary user, who has an older fnd. */
async function install(given: Given) {
  const { os, cpu, kernel, libc, flags, tools, args, script } = { ...usual, ...given }
  const home = mkdtempSync(join(top, 'a user-'))
  const [bin, dir] = [join(home, 'tools'), join(home, '.local/bin')]
  for (const path of [bin, dir]) mkdirSync(path, { recursive: true })
  for (const name of [...'cat chmod grep head id mkdir mktemp mv rm tail'.split(' '), ...tools]) {
    symlinkSync(Bun.which(name === 'wget' ? 'busybox' : name) ?? '', join(bin, name))
  }
  const uname = `case $1 in -s) echo ${os};; -m) echo ${cpu};; -r) echo ${kernel};; esac`
  writeFileSync(join(bin, 'uname'), program(uname), { mode: 0o755 })
  writeFileSync(join(bin, 'ldd'), program(`echo '${libc}'`), { mode: 0o755 })
  writeFileSync(join(home, 'cpuinfo'), `flags\t: ${flags}\n`)
  const path = join(dir, 'fnd')
  writeFileSync(path, 'old')
  const { ino } = statSync(path)
  const asUser = `mount --bind cpuinfo /proc/cpuinfo; chown -hR 65534 .
    exec setpriv --reuid 65534 env -i HOME="$PWD" PATH="$PWD/tools" /bin/sh -s -- "$@"`
  const child = Bun.spawn(['unshare', '--mount', 'sh', '-ec', asUser, 'sh', ...args], {
    cwd: home,
    stdio: [new Blob([script]), 'pipe', 'pipe'],
  })
  const text = (await Promise.all([child.stdout.text(), child.stderr.text()])).join('')
  const code = await child.exited
  expect(readdirSync(dir)).toEqual(['fnd'])
  return { code, text, content: readFileSync(path, 'utf8'), isNewFile: statSync(path).ino !== ino }
}

test.each<[string, Given]>([
  ['linux-x64', {}],
  ['linux-x64', { args: ['--dir=~/.local/bin', urlOf('good')] }],
  ['linux-x64', { libc: 'glibc 2.28', args: ['--client', urlOf('good/')] }],
  ['linux-x64', { args: [urlOf('plain')] }],
  ['linux-x64', { args: [releaseUrl('download/v1.2.3')] }],
  ['linux-x64', { args: [releaseUrl('latest/download')] }],
  ['linux-x64', { args: [releaseUrl('latest/download')], tools: ['wget', 'sha256sum'] }],
  ['linux-arm64', { cpu: 'aarch64' }],
  ['linux-x64-musl', { libc: 'musl libc (x86_64)', tools: ['wget', 'sha256sum'] }],
  ['darwin-arm64', { os: 'Darwin', cpu: 'arm64', tools: ['curl', 'openssl'] }],
])('it installs %s (case %#)', async (target, given) => {
  expect(await install(given)).toEqual({
    code: 0,
    text: expect.stringContaining('is not on your PATH'),
    content: program(`echo ${target}`),
    isNewFile: true,
  })
})

test.each<[string, Given]>([
  [`needs glibc ${glibcMin} or later, and this system has 2.33`, { libc: 'glibc 2.33' }],
  ['needs Linux 5.9', { kernel: '5.4.0-150-generic' }],
  ['SSE4.2', { flags: 'sse2' }],
  ['set the CPU type', { args: [urlOf('illegal')] }],
  ['this processor is armv7l', { cpu: 'armv7l' }],
  ['this system is FreeBSD', { os: 'FreeBSD' }],
  ['no executable for linux-arm64-musl', { cpu: 'aarch64', libc: 'musl libc' }],
  ['differs from SHA256SUMS', { args: [urlOf('damaged')] }],
  ['cannot get http', { args: [urlOf('missing')] }],
  ['cannot get http', { args: [releaseUrl('download/v9.9.9')] }],
  ['neither curl nor wget', { tools: ['sha256sum'] }],
  ['cannot verify', { tools: ['curl'] }],
  ['cannot write to', { args: ['--dir', join(top, 'closed'), urlOf('good')] }],
  ["needs the release folder's URL", { args: [] }],
])('it keeps the old file, and says "%s"', async (message, given) => {
  const { code, ...result } = await install(given)
  expect(result).toMatchObject({ text: expect.stringContaining(message), content: 'old' })
  expect(code).not.toBe(0)
})

test('it downloads the compressed file, unless the machine has no gzip', async () => {
  expect((await install({})).text).toContain('getting fnd-1.2.3-linux-x64.gz\n')
  const tools = ['curl', 'sha256sum']
  expect((await install({ tools })).text).toContain('getting fnd-1.2.3-linux-x64\n')
})

test("the manual's lines for CI install fnd, and fail the job if the download fails", async () => {
  writeFileSync(join(top, 'good/install.sh'), script)
  const section = new Section('topics/deploys.md', 'Deploying from CI')
  const lines = section.block('install.sh', { '/tmp/': './' })
  // Most CI systems run a job's lines with `sh -e`, which does not see a failure inside a pipe.
  const runJob = (folder: string) =>
    install({ script: `set -e; RELEASE=${urlOf(folder)}\n${lines}`, tools: [...usual.tools, 'sh'] })
  expect(await runJob('good')).toMatchObject({ code: 0, content: program('echo linux-x64') })
  const { code, content } = await runJob('missing')
  expect(code).not.toBe(0)
  expect(content).toBe('old')
})

test('a script that breaks off does nothing', async () => {
  for (const lost of [2, 4, 9, 15, 100]) {
    const { text, content } = await install({ script: script.slice(0, -lost) })
    expect(content).toBe('old')
    expect(text).not.toMatch(/^(getting|error:) /m)
  }
})

test.each(['debian/preinst', 'docker-entrypoint.sh'])('%s names SSE4.2 too', async name => {
  const script = readFileSync(join(packaging, name), 'utf8')
  expect(await install({ script, args: ['install'], flags: 'sse2' })).toMatchObject({
    code: 1,
    text: expect.stringContaining('lacks SSE4.2'),
  })
})

test.each([
  ['PATH=/usr/sbin:/usr/bin', '/usr/local/bin/fnd'],
  ['PATH=/usr/local/bin:/usr/bin', 'no link'],
  ['false', 'no link'],
])('if sudo runs commands with "env %s", /usr/bin/fnd is: %s', async (setting, link) => {
  const dir = mkdtempSync(join(top, 'root-'))
  writeFileSync(join(dir, 'sudo'), program(`shift; exec env ${setting} "$@"`), { mode: 0o755 })
  const asRoot = `mkdir changes; mount -t tmpfs changes changes; mkdir changes/upper changes/work
    mount -t overlay -o lowerdir=/usr/bin,upperdir=changes/upper,workdir=changes/work bin /usr/bin
    mount -t tmpfs bin /usr/local/bin; rm -f /usr/bin/fnd
    PATH="$PWD:$PATH" sh "$@" >&2
    readlink /usr/bin/fnd || echo no link`
  const args = [join(packaging, 'install.sh'), urlOf('good')]
  const child = Bun.spawn(['unshare', '--mount', 'sh', '-ec', asRoot, 'sh', ...args], {
    cwd: dir,
    stderr: 'pipe',
  })
  expect(await child.stdout.text(), await child.stderr.text()).toBe(`${link}\n`)
})
