/** Linux 5.10 under the unit. It is too old for the sandbox, overlays and the firewall. */
import { expect } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { checkVolume } from '../service/volume-checks.ts'
import { runSteps } from '../story.ts'
import { extendDeadlines } from './kernel.ts'
import { withOldKernel } from './systems.ts'
import { VirtualMachine } from './virtual-machine.ts'

const url = '127.0.0.1:8080/t/ledger/web'

export async function checkOldKernel(scratch: string): Promise<string> {
  await using machine = await VirtualMachine.boot(withOldKernel, scratch, { fnd: binary })
  const kernel = await machine.run('uname -sr')
  expect(kernel).toStartWith('Linux 5.10.')
  await extendDeadlines(machine)
  const expectRows = async (rows: string): Promise<void> => {
    const read = () => machine.attempt(`curl -fsS -m 120 ${url}/`)
    await until(async () => (await read()).code === 0, 'it serves', 300_000)
    expect((await read()).text).toBe(rows)
  }

  async function install(): Promise<void> {
    console.log(await machine.run('./fnd service install'))
  }

  async function useVolume(): Promise<void> {
    const restart = () => machine.run('systemctl restart fnd')
    await checkVolume(machine, { fnd: 'fnd', port: 8080, isEmulated: true, restart })
  }

  async function deployAgain(): Promise<void> {
    await machine.run(`curl -fsS -X POST ${url}/4`)
    await machine.write('/ledger/new.txt', 'changed')
    await machine.run('fnd deploy /ledger --name web --volume data')
    await expectRows('[1,4]')
  }

  /** The next start removes the copies of the project, which must not take the volume along. */
  async function killFnd(): Promise<void> {
    await machine.run('kill -9 $(systemctl show fnd -P MainPID)')
    await expectRows('[1,4]')
  }

  async function runDoctor(): Promise<void> {
    const { text } = await machine.attempt('fnd doctor')
    console.log(text)
    expect(text).toMatch(/warn +isolation: level process\n.* to 5\.12 or later/)
    expect(await machine.run('journalctl -u fnd -o cat')).toContain('the host allows no overlay')
  }

  try {
    await runSteps([install, useVolume, deployAgain, killFnd, runDoctor])
  } catch (error) {
    console.error((await machine.attempt('journalctl -u fnd -n 80 -o cat; fnd doctor')).text)
    throw error
  }
  return kernel
}
