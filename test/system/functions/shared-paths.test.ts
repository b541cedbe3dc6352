/** `FND_SHARED_PATHS`. fnd runs with scratch directories mounted at /opt and /var/cache. */
import { expect, test } from 'bun:test'
import { chmodSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { deployService } from '../../exec/service/setup.ts'

/** The data directory must be outside /tmp, which is refused for a reason of its own. */
const setup = `mount --bind opt /opt; mount --bind cache /var/cache
  mkdir -p data; mount --bind data /opt/data; FND_DATA=/opt/data exec "$0"`

function prepare(fnd: Fnd, files: Readonly<Record<string, string>>): string[] {
  for (const dir of ['opt/data', 'cache']) mkdirSync(join(fnd.dir, dir), { recursive: true })
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(fnd.dir, path)), { recursive: true })
    writeFileSync(join(fnd.dir, path), text)
    chmodSync(join(fnd.dir, path), 0o666)
  }
  return ['-m', 'sh', '-ec', `cd ${fnd.dir}; ${setup}`, binary]
}

let count = 0

/** The output of a shell command in a new function, and in a new service. */
async function outputsOf(fnd: Fnd, line: string): Promise<unknown[]> {
  const command = JSON.stringify(`(${line}) 2>&1; true`)
  const code = `require('child_process').execSync(${command}).toString()`
  const { url } = await fnd.deploy(`reader${++count}`, { source: `export default () => ${code}` })
  return [await (await fetch(url)).text(), await (await deployService(fnd)).run(code)]
}

const twice = (text: unknown) => [text, text]

test('functions and services can read the shared paths, and nothing beside them', async () => {
  const overlapping = '/opt/tool/lib,/usr/share,/lib,/etc/ssl/certs,/etc/passwd'
  const paths = `/opt/tool,/var/cache/tool,/var/cache/one.ini,/etc/hostname,${overlapping}`
  await using fnd = new Fnd({ FND_SHARED_PATHS: paths })
  const files = { 'opt/tool/lib/a': 'a', 'cache/tool/b': 'b', 'cache/one.ini': 'c' }
  await fnd.start('unshare', prepare(fnd, { ...files, 'opt/other': '', 'cache/other': '' }))
  const read = 'cat /opt/tool/lib/a /var/cache/tool/b /var/cache/one.ini; ls /opt /var/cache'
  expect(await outputsOf(fnd, `${read} /etc/hostname; id -un`)).toEqual(
    twice('abc/etc/hostname\n\n/opt:\ntool\n\n/var/cache:\none.ini\ntool\napp\n'),
  )
  for (const path of ['/opt/tool/lib/a', '/var/cache/tool/b', '/var/cache/one.ini']) {
    const refused = expect.stringContaining('Read-only file system')
    expect(await outputsOf(fnd, `touch ${path}`)).toEqual(twice(refused))
  }
  const volumes = '/opt/tool,/var/cache/tool/own'
  const keeper = await deployService(fnd, {}, { settings: { volumes } })
  const write = `['/opt/tool/new', '/var/cache/tool/own/new', '/var/cache/new']
    .map(path => fs.writeFileSync(path, '')).length`
  expect(await keeper.run(write)).toBe(3)
})

test('a missing path is reported, and shared once it is safe to share', async () => {
  await using fnd = new Fnd({ FND_SHARED_PATHS: '/opt/late' })
  await fnd.start('unshare', prepare(fnd, {}))
  expect(fnd.logText()).toContain('/opt/late does not exist')
  const late = join(fnd.dir, 'opt/late')
  symlinkSync('/opt/data', late)
  const missing = expect.stringContaining('No such file')
  expect(await outputsOf(fnd, 'ls /opt/late')).toEqual(twice(missing))
  expect(fnd.logText()).toContain("leads to /opt/data, which is /opt/data, fnd's data directory")
  rmSync(late)
  writeFileSync(late, 'here')
  expect(await outputsOf(fnd, 'cat /opt/late')).toEqual(twice('here'))
})

test.each([
  ['ln -s / opt/bad', 'because it leads to /, which is the whole file system'],
  ['ln -s /etc opt/bad', 'because it leads to /etc, which contains /etc/fnd'],
  ['mkfifo opt/bad', 'because it is neither a file nor a directory'],
])('after %s, fnd refuses to start', async (command, reason) => {
  await using fnd = new Fnd({ FND_SHARED_PATHS: '/opt/bad' })
  const args = prepare(fnd, {})
  Bun.spawnSync(['sh', '-c', command], { cwd: fnd.dir })
  const { code, stderr } = await fnd.runBeside(['unshare', ...args])
  expect(stderr).toContain(`FND_SHARED_PATHS: cannot share /opt/bad, ${reason}`)
  expect(code).not.toBe(0)
})
