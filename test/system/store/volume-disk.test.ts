/** Apps take all free space through their volumes, while the log is being written. */

import { expect, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

const source = `import { spawn } from 'node:child_process'
  export default command => {
    spawn('sh', ['-c', command], { stdio: 'ignore' })
    return 'ok'
  }`
const allocateForever = 'while :; do i=$((i+1)); fallocate -l 1G data/$i; done'

test('no change is refused when volumes fill the disk', async () => {
  await using fnd = new Fnd()
  const [image, disk] = [join(fnd.dir, 'image'), join(fnd.dir, 'disk')]
  mkdirSync(disk)
  symlinkSync(disk, fnd.dataDir)
  execFileSync('mkfs.ext4', ['-q', '-m', '0', image, '900M'])
  execFileSync('mount', ['-o', 'loop', image, disk])
  using _ = { [Symbol.dispose]: () => void execFileSync('umount', ['--lazy', disk]) }
  await fnd.start()
  await using _running = { [Symbol.asyncDispose]: async () => void (await fnd.stop()) }
  using user = new Workspace(fnd, { 'run.js': source })
  const run = (name: string, body = 'exit') =>
    user.get(`/t/default/${name}`, { method: 'POST', body })
  const change = () => fnd.api('POST', '/v2/apps', { name: crypto.randomUUID().slice(0, 18) })
  for (const name of ['first', 'second'])
    await user.ok(`deploy run.js --name ${name} --volume data`)

  for (const name of ['first', 'second']) {
    await until(async () => (await run(name)) === 'ok', `${name} runs`)
    await run(name, allocateForever)
    await until(async () => {
      await change()
      const { items } = await fnd.api('GET', '/fnd/v1/volumes')
      return items[name === 'first' ? 0 : 1].state === 'full'
    }, `${name} is full`)
    expect(await run(name)).toBe('507')
    await change()
  }
  expect(await user.fails('exec first -- fallocate -l 1G data/more')).toMatch(
    /fnd volumes rm default\/first .* the largest are data\/1 /,
  )
  await change()
  expect(fnd.logText()).not.toContain('changes are refused')

  await user.ok('volumes rm first data/* --yes')
  await until(async () => (await run('first')) === 'ok', 'first runs again')
}, 120_000)
