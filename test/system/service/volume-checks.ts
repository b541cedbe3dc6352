/** The life of a volume on a server that was set up as the manual says. */
import { expect } from 'bun:test'
import { ledgerFiles } from '../../volumes/ledger.ts'
import type { RootShell } from './root-shell.ts'

export interface Installation {
  /** The command that runs fnd's command line there. */
  readonly fnd: string
  readonly port: number
  /** Makes the machine's directory `/ledger` visible to that command. */
  readonly share?: string
  /** On an emulated processor, the doctor's test function may miss its deadline. */
  readonly isEmulated?: boolean
  restart(): Promise<unknown>
}

export async function checkVolume(machine: RootShell, installation: Installation): Promise<void> {
  const { fnd, port, share, isEmulated, restart } = installation
  const url = `127.0.0.1:${port}/t/ledger/web`
  const write = (id: number) => machine.run(`curl -fsS -X POST ${url}/${id}`)
  const read = () => machine.run(`curl -fsS ${url}/`)
  for (const [name, text] of Object.entries(ledgerFiles)) {
    await machine.write(`/ledger/${name}`, text)
  }
  if (share !== undefined) await machine.run(share)
  const doctor = await machine.attempt(`${fnd} doctor`)
  if (!isEmulated) expect(doctor.code, doctor.text).toBe(0)
  expect(doctor.text).not.toContain('CAP_LEASE')

  await machine.run(`${fnd} deploy /ledger --name web --volume data`)
  await write(1)
  const { number } = JSON.parse(await machine.run(`${fnd} volumes snapshot ledger/web --json`))
  await write(2)
  await machine.run(`${fnd} restart ledger/web`)
  await write(3)
  await restart()
  expect(await read()).toBe('[1,2,3]')

  await machine.run(`${fnd} backup /tmp/ledger.backup`)
  expect(await machine.run(`${fnd} restore /tmp/ledger.backup --check`)).toContain('and complete')
  await machine.run(`${fnd} volumes restore ledger/web ${number} --yes`)
  expect(await read()).toBe('[1]')
}
