/** The loan depends on the size of the disk, so this test mounts a small one. */
import { expect, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ClusterParts } from '../../../src/cluster/parts.ts'
import { ballastBytesMax, ballastBytesMin } from '../../../src/volumes/room/ballast.ts'
import { BallastLoan } from '../../../src/volumes/room/ballast-loan.ts'

test('the loan of the ballast ends when a second node joins', () => {
  using cleanup = new DisposableStack()
  const dir = cleanup.adopt(mkdtempSync(join(tmpdir(), 'fnd-ballast-')), rmdirSync)
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2g', 'tmpfs', dir])
  cleanup.defer(() => void execFileSync('umount', [dir]))
  const nodes = [{ id: 1 }]
  const watchers: [table: string, run: () => void][] = []
  const cluster = {
    store: { onTable: (table: string, run: () => void) => watchers.push([table, run]) },
    state: {
      nodes: () => nodes,
      volumes: () => [{ id: 'V' }],
      volumeSnapshots: () => [{ packs: { only: 2 ** 30 } }],
    },
  }
  const loan = new BallastLoan(cluster as unknown as ClusterParts, dir)
  expect(loan.targetBytes()).toBe(ballastBytesMin)

  nodes.push({ id: 2 })
  for (const [table, run] of watchers) if (table === 'nodes') run()
  expect(loan.targetBytes()).toBe(ballastBytesMax)
})
