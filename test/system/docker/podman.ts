/** Starts podman's Docker-compatible socket, as root, with private storage. */

import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import Docker from 'dockerode'
import { until } from '../../until.ts'
import { removePodmanDir } from './leftovers.ts'

export async function startPodman() {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-pod-'))
  const socketPath = join(dir, 'p.sock')
  // Root in a container may not raise limits, and podman's defaults are the kernel's maxima.
  const config = join(dir, 'containers.conf')
  writeFileSync(config, '[containers]\ndefault_ulimits = ["nproc=1000:1000","nofile=350:350"]\n')
  const env = { ...process.env, CONTAINERS_CONF: config }
  const flags = [
    ...['root', 'runroot', 'tmpdir', 'network-config-dir'].map(name => `--${name}=${dir}/${name}`),
    ...['--cgroup-manager=cgroupfs', '--events-backend=file'],
  ]
  const host = `unix://${socketPath}`
  const command = ['podman', ...flags, 'system', 'service', '-t', '0', host]
  const service = Bun.spawn(command, { env, stdout: 'ignore', stderr: 'ignore' })
  await until(() => existsSync(socketPath), 'podman serves')
  return {
    host,
    command: ['podman', ...flags],
    docker: new Docker({ socketPath }),
    cli: (...words: readonly string[]) =>
      execFileSync('podman', [...flags, ...words], { env, encoding: 'utf8', stdio: 'pipe' }).trim(),
    stop: async () => {
      service.kill()
      await service.exited
      removePodmanDir(dir)
    },
  }
}
