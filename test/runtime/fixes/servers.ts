/** Starts the servers of `fixtures/servers.mjs`, and runs scripts against them. */
import { join } from 'node:path'
import { localhostFiles, localhostPem } from '../../tls/localhost.ts'

export const fixtures = join(import.meta.dir, 'fixtures')

export interface Servers extends Disposable {
  /** The addresses and the CA, as JSON. */
  readonly settings: string
}

export async function startServers(): Promise<Servers> {
  const { key, cert } = localhostFiles
  const child = Bun.spawn(['node', join(fixtures, 'servers.mjs'), key, cert])
  const { value } = await child.stdout.getReader().read()
  const addresses = JSON.parse(new TextDecoder().decode(value))
  return {
    settings: JSON.stringify({ ...addresses, ca: localhostPem.ca }),
    [Symbol.dispose]: () => child.kill(),
  }
}

/** Runs a command that prints JSON. */
export async function printedBy(...command: string[]): Promise<Record<string, unknown>> {
  const child = Bun.spawn(command, { stderr: 'pipe', env: { PATH: process.env.PATH } })
  const [out, errors] = await Promise.all([child.stdout.text(), child.stderr.text()])
  if ((await child.exited) !== 0) throw new Error(errors)
  return JSON.parse(out)
}
