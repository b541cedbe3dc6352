/** The settings of the systemd units that ship with the executable. */
import { expect, test } from 'bun:test'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { defaultMs } from '../../src/config/reader.ts'

const packaging = join(import.meta.dir, '../../packaging')
const unit = readFileSync(join(packaging, 'fnd.service'), 'utf8')

function settingsOf(name: string): string[] {
  return [...unit.matchAll(new RegExp(`^${name}=(.*)$`, 'gm'))].map(([, value = '']) => value)
}

test('the unit grants the privileges that the sandbox needs', () => {
  expect(settingsOf('Delegate')).toEqual(['yes'])
  expect(settingsOf('CapabilityBoundingSet').join(' ')).toContain('CAP_SYS_ADMIN')
  for (const name of ['RestrictNamespaces', 'MemoryDenyWriteExecute', 'ProtectControlGroups']) {
    expect(settingsOf(name)).toEqual([])
  }
})

test("the unit's stop timeout is longer than fnd's drain timeout", () => {
  const drainS = defaultMs('FND_DRAIN_TIMEOUT') / 1000
  expect(Number(settingsOf('TimeoutStopSec')[0])).toBeGreaterThan(drainS)
})

test('the backup unit keeps the last seven complete backups, and three others', () => {
  const backup = readFileSync(join(packaging, 'fnd-backup.service'), 'utf8')
  const lines = backup.matchAll(/^Exec(?:Start|Stop)Post=\/bin\/sh -c '(.*)'$/gm)
  const line = Array.from(lines, match => match[1]).join(' && ')
  const folder = mkdtempSync(join(tmpdir(), 'fnd-backups-'))
  try {
    const kept = Array.from({ length: 9 }, (_, at) => `fnd-2026010${at + 1}T030000Z.backup`)
    const incomplete = kept.map(name => `${name.replace('2026', '2027')}.incomplete`)
    for (const name of [...kept, ...incomplete, 'other', 'fnd-x.backup.part'])
      writeFileSync(join(folder, name), '')
    const command = line.replaceAll('$$', '$').replaceAll('/var/backups/fnd', folder)
    expect(Bun.spawnSync(['/bin/sh', '-c', command]).exitCode).toBe(0)
    expect(readdirSync(folder).sort()).toEqual(
      [...kept.slice(2), ...incomplete.slice(-3), 'fnd-x.backup.part', 'other'].sort(),
    )
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
})
