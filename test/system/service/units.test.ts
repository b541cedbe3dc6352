/** systemd-analyze verifies the shipped units. */
import { expect, test } from 'bun:test'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const packaging = join(import.meta.dir, '../../../packaging')

const names = ['fnd.service', 'fnd-backup.service', 'fnd-backup.timer']

test.each(names)('systemd finds no error in %s', async name => {
  const folder = mkdtempSync(join(tmpdir(), 'fnd-unit-'))
  try {
    const path = join(folder, name)
    for (const each of names) {
      // The verifier requires an executable that exists on this machine.
      const text = readFileSync(join(packaging, each), 'utf8')
      writeFileSync(
        join(folder, each),
        text.replace(/^ExecStart=\/usr\S+/m, `ExecStart=${process.execPath}`),
      )
    }
    const child = Bun.spawn(['systemd-analyze', 'verify', '--man=no', path], {
      stdout: 'pipe',
      stderr: 'pipe',
    })
    const [code, text] = await Promise.all([child.exited, new Response(child.stderr).text()])
    expect({ code, faults: text.split('\n').filter(line => line.includes('fnd')) }).toEqual({
      code: 0,
      faults: [],
    })
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
})
