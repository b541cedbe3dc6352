/** Debian 13's kernel with cgroup v2. This check has no containers, so that it can be emulated. */
import { expect } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import type { RootShell } from '../service/root-shell.ts'
import { runSteps } from '../story.ts'
import { withKernel } from './systems.ts'
import { VirtualMachine } from './virtual-machine.ts'

const tracing = '/sys/kernel/tracing'
const page = 'curl -sS -m 120 127.0.0.1:8080/t/files/web/note'

/** An emulated processor misses the usual deadlines. */
export async function extendDeadlines(machine: RootShell): Promise<void> {
  await machine.write(
    '/etc/fnd/fnd.env',
    'FND_HOT_START_TIMEOUT_MSECS=120000\nFND_SPARE_WORKERS=0\nFND_DOCKER_TIMEOUT=5m\n',
  )
  await machine.write('/etc/systemd/system/fnd.service.d/slow.conf', '[Service]\nWatchdogSec=300\n')
}

export async function prepareKernel(machine: RootShell): Promise<void> {
  expect(await machine.run('stat -f -c %T /sys/fs/cgroup')).toBe('cgroup2fs')
  await extendDeadlines(machine)
  await machine.run(`echo 1 > ${tracing}/events/syscalls/sys_exit_fanotify_mark/enable`)
}

export async function expectFanotify(machine: RootShell): Promise<void> {
  expect(await machine.run(`cat ${tracing}/trace`)).toContain('fanotify_mark -> 0x0')
  expect(await machine.run('journalctl -u fnd -o cat')).not.toContain('had to check all files')
}

export async function checkKernel(scratch: string): Promise<string> {
  await using machine = await VirtualMachine.boot(withKernel, scratch, { fnd: binary })
  await prepareKernel(machine)

  async function deploy(): Promise<void> {
    await machine.write('files/Procfile', 'web: exec busybox httpd -f -p $PORT -h data\n')
    await machine.run('./fnd service install')
    await machine.run(`fnd deploy files --app files --name web --volume data \\
      --memory 256 --min-instances 1 --start-timeout 300`)
    const unit = '/sys/fs/cgroup/system.slice/fnd.service'
    const limits = await machine.run(`find ${unit} -name memory.max -exec cat {} +`)
    expect(limits.split('\n')).toContain(String(256 << 20))
  }

  /** Only a volume of 2,000 files is watched. */
  async function takeSnapshot(): Promise<void> {
    await machine.run('cd /var/lib/fnd/volumes/*/*/files/*/; touch {1..2100}; echo kept > note')
    await machine.run('fnd volumes snapshot files/web')
    await expectFanotify(machine)
  }

  async function killFnd(): Promise<void> {
    await machine.run('kill -9 $(systemctl show fnd -P MainPID)')
    await until(async () => (await machine.attempt(page)).text === 'kept', 'it serves', 300_000)
  }

  async function runDoctor(): Promise<void> {
    // Its test function may miss its deadline, which fails the command.
    const { text } = await machine.attempt('fnd doctor')
    console.log(text)
    for (const check of [
      'isolation',
      'isolation: memory',
      'isolation: cpu',
      'firewall between apps',
    ])
      expect(text).toContain(`ok    ${check}: `)
  }

  await runSteps([deploy, takeSnapshot, killFnd, runDoctor])
  return `${await machine.run('uname -sr')}, cgroup v2`
}
