/** Runs fnd on other systems than that of the other tests. */
import { expect } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import type { Debian } from '../service/debian.ts'
import { Machine } from '../service/machine.ts'
import type { RootShell } from '../service/root-shell.ts'
import { runSteps } from '../story.ts'
import { checkArm64 } from './arm64.ts'
import { checkKernel, prepareKernel } from './kernel.ts'
import { checkOldKernel } from './old-kernel.ts'
import { prepareFiles, Shop, type Tool } from './shop.ts'
import { withDocker, withKernel, withPodmanAndRunc } from './systems.ts'
import { TinyStack } from './tiny-stack.ts'
import { VirtualMachine } from './virtual-machine.ts'

/** It gets an empty directory, and resolves with the versions of what has run. */
type HostCheck = (scratch: string) => Promise<string>

/**
 * Root in a container may not raise limits, and a build's defaults are the kernel's maxima. With
 * crun in systemd-nspawn on cgroup v1, all containers end when one is killed.
 */
const nestedPodman = {
  '/etc/containers/containers.conf': `[containers]
default_ulimits = ["nproc=1000:1000", "nofile=1024:1024"]
[engine]
runtime = "runc"
`,
}
const containerdStore = {
  '/etc/docker/daemon.json': '{ "features": { "containerd-snapshotter": true } }',
}

export const hostChecks: Readonly<Record<string, HostCheck>> = {
  docker: scratch => checkDaemon(withDocker, 'docker', scratch),
  podman: scratch => checkDaemon(withPodmanAndRunc, 'podman', scratch, nestedPodman),
  containerd: scratch => checkDaemon(withDocker, 'docker', scratch, containerdStore),
  kernel: checkKernel,
  'kernel-docker': checkKernelWithDocker,
  'kernel-old': checkOldKernel,
  arm64: checkArm64,
}

/** The restore replaces the database's container, so the kill meets only those of this build. */
function stepsOf(shop: Shop) {
  const { installLastRelease, deploy, upgrade, runDoctor, deployAgain, restoreSnapshot } = shop
  return [
    installLastRelease,
    deploy,
    upgrade,
    runDoctor,
    deployAgain,
    restoreSnapshot,
    shop.killFnd,
  ]
}

/** The machine is deleted after a failure, so this prints its logs first. */
async function runWithLogs(machine: RootShell, steps: readonly (() => unknown)[]): Promise<void> {
  try {
    await runSteps(steps)
  } catch (error) {
    const logs = `journalctl -t fnd -t systemd -n 150 -o short; systemctl list-jobs
      fnd logs shop/db; fnd logs shop/web`
    console.error((await machine.attempt(logs)).text)
    throw error
  }
}

async function checkDaemon(
  system: Debian,
  tool: Tool,
  scratch: string,
  settings: Readonly<Record<string, string>> = {},
): Promise<string> {
  const files = await prepareFiles(scratch)
  await using machine = await Machine.boot('node1', { system, hasDockerDisk: true })
  for (const [name, source] of Object.entries(files)) await machine.put(source, name)
  for (const [path, text] of Object.entries(settings)) await machine.write(path, text)
  const shop = new Shop(machine, tool)
  async function reboot(): Promise<void> {
    await machine.reboot()
    await shop.order()
    const log = await machine.run('fnd logs shop/db')
    const starts = log.match(/database system was .*/g)
    expect(starts?.at(-1)).toContain('was shut down at')
    // That is what SIGTERM from systemd would cause. fnd sends the image's SIGINT.
    expect(log).not.toContain('smart shutdown')
  }
  await runWithLogs(machine, [...stepsOf(shop), shop.upgrade, reboot, shop.stopFnd])
  return await describeSystem(machine, tool)
}

async function checkKernelWithDocker(scratch: string): Promise<string> {
  await using machine = await VirtualMachine.boot(withKernel, scratch, { fnd: binary })
  await prepareKernel(machine)
  const stack = new TinyStack(machine)
  await runWithLogs(machine, [
    stack.install,
    stack.deploy,
    stack.compareMemory,
    stack.compareCpu,
    stack.reachProcessLimit,
    stack.connectDirectly,
    stack.enter,
    stack.killFnd,
    stack.runDoctor,
    stack.restoreSnapshot,
    stack.thawWithoutDaemon,
    stack.exceedMemory,
    new Shop(machine, 'docker').stopFnd,
  ])
  return await describeSystem(machine, 'docker')
}

async function describeSystem(machine: RootShell, tool: Tool): Promise<string> {
  const field = tool === 'docker' ? 'Server' : 'Client'
  const lines = await machine.run(`${tool} version -f '${tool} {{.${field}.Version}}' 2> /dev/null
    systemctl --version | sed -n 1p
    uname -sr
    [ -e /sys/fs/cgroup/cgroup.controllers ] && echo cgroup v2 || echo cgroup v1`)
  return lines.replaceAll('\n', ', ')
}
