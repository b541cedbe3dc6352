/** The arm64 build under QEMU's user mode, in a cluster with this machine's own build. */
import { expect } from 'bun:test'
import { release } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { CannotRunError } from '../cannot-run.ts'
import { Machine } from '../service/machine.ts'
import { runSteps } from '../story.ts'
import { withArm64 } from './systems.ts'

const waitMs = 300_000

/**
 * fnd starts its instances by executing itself, so the kernel must know the emulator. Since Linux
 * 6.7, a user namespace has its own table for that, which leaves the host's alone.
 */
const emulate = `#!/bin/sh
exec unshare --map-root-user --mount sh -ec '
  mount -t binfmt_misc none /mnt
  cat /usr/share/qemu/binfmt.d/qemu-aarch64.conf > /mnt/register
  exec /opt/fnd-arm64 "$@"' sh "$@"
`
const settings = `FND_HOT_START_TIMEOUT_MSECS=${waitMs}
FND_WAIT_TIMEOUT=300s
FND_ELECTION_TIMEOUT=10s
FND_SPARE_WORKERS=0
`

export async function checkArm64(scratch: string): Promise<string> {
  const [major = 0, minor = 0] = release()
    .split('.')
    .map(part => Number.parseInt(part, 10))
  if (major < 6 || (major === 6 && minor < 7))
    throw new CannotRunError(`it needs Linux 6.7, and this is ${release()}`)
  const build = join(scratch, 'fnd-arm64')
  const root = join(import.meta.dir, '../../..')
  await $`${process.execPath} build.ts --target linux-arm64 --outfile ${build}`.cwd(root)
  await using machine = await Machine.boot('node1', { system: withArm64 })
  await machine.put(build, '../opt/fnd-arm64')
  await machine.put(binary, '../usr/local/bin/fnd')
  await machine.write('emulated', emulate)
  await machine.write('settings', settings)
  await machine.run(`chmod +x emulated
    ln -s /usr/aarch64-linux-gnu/lib /lib/aarch64-linux-gnu
    ln -s aarch64-linux-gnu/ld-linux-aarch64.so.1 /lib`)

  async function serve(unit: string, program: string, port: number, flags = ''): Promise<void> {
    await machine.run(`systemd-run -u ${unit} -E HOME -p EnvironmentFile=/root/settings --nice 10 \\
      ${program} serve --data /var/lib/${unit} --listen 127.0.0.1:${port} \\
      --peer-listen 127.0.0.1:${port + 1} ${flags}`)
    const isReady = async () => {
      await machine.run(`systemctl is-active ${unit} || ! journalctl -u ${unit} -o cat`)
      return (await machine.attempt(`curl -fs 127.0.0.1:${port}/readyz`)).code === 0
    }
    await until(isReady, `${unit} is ready`, waitMs)
  }
  const run = (script: string) =>
    machine.run(`export FND_TOKEN=$(cat /var/lib/fnd/admin.token) FND_URL=http://127.0.0.1:8080
    ${script}`)

  async function callFunction(): Promise<void> {
    await serve('fnd', '/root/emulated', 8080)
    await machine.write('cpu.ts', "export default (name: string) => name + ' on ' + process.arch")
    await run('./emulated deploy cpu.ts --timeout 120 --memory 1024')
    expect(await run('curl -sS -d Ada 127.0.0.1:8080/t/default/cpu')).toBe('Ada on arm64')
  }

  async function queueCall(): Promise<void> {
    const url = '127.0.0.1:8080/t/default/cpu'
    const queued = await run(`curl -fsS -H 'Fn-Invoke-Type: detached' -d Grace ${url}`)
    const read = `curl -sS -H "Authorization: Bearer $FND_TOKEN" \\
      127.0.0.1:8080/fnd/v1/calls/${JSON.parse(queued).call_id}/response`
    await until(async () => (await run(read)) === 'Grace on arm64', 'the call has run', waitMs)
  }

  async function useRedis(): Promise<void> {
    await run('fnd apps create cache; fnd redis enable cache')
    const redis = 'redis-cli --no-auth-warning -u "$(fnd redis url cache 2> /dev/null)"'
    expect(await run(`${redis} SET cart apples`)).toBe('OK')
    expect(await run(`${redis} EVAL "return redis.call('GET', KEYS[1])" 1 cart`)).toBe('apples')
  }

  /** One node of each processor gets the state that the emulated leader has written. */
  async function joinNodes(): Promise<void> {
    const flags = `--join 127.0.0.1:8081 --join-token ${await run('fnd join-tokens create 2> /dev/null')}`
    await serve('second', '/root/emulated', 8090, flags)
    await serve('third', 'fnd', 8100, flags)
    await run('fnd apps create later --url http://127.0.0.1:8090')
    expect(await run('fnd apps list --url http://127.0.0.1:8100')).toMatch(/cache.*later/s)
    for (const port of [8090, 8100])
      expect(await run(`curl -sS -d Ada 127.0.0.1:${port}/t/default/cpu`)).toStartWith('Ada on ')
  }

  await runSteps([callFunction, queueCall, useRedis, joinNodes])
  return await machine.run('qemu-aarch64 --version | sed -n 1p')
}
