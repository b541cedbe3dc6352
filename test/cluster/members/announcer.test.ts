import { expect, test } from 'bun:test'
import { systemClock } from '../../../src/base/time/clock.ts'
import { Announcer } from '../../../src/cluster/members/announcer.ts'
import type { Node } from '../../../src/model/objects.ts'
import type { Command } from '../../../src/store/state/commands.ts'

const own = {
  uuid: 'u',
  name: 'n',
  apiUrl: 'http://127.0.0.1:8080',
  version: '0.1.0',
  commandVersion: 3,
  peerAddress: '127.0.0.1:8081',
}

/** Returns what a node with this id proposes when it has no row. */
function announcedBy(nodeId: number, nextNodeId: number, isVoter: boolean): Command[] {
  const proposed: Command[] = []
  const rows = {
    node: (): Node | undefined => undefined,
    nextNodeId: () => nextNodeId,
    propose: async (command: Command) => {
      proposed.push(command)
      return { ok: true, object: null } as const
    },
  }
  new Announcer(systemClock, nodeId, rows, () => isVoter).announce(own)
  return proposed
}

test('a node without a row announces itself, unless it was removed', () => {
  const [first] = announcedBy(1, 1, true)
  expect(first).toMatchObject({ type: 'node.join', id: 1, uuid: 'u' })
  expect(announcedBy(2, 5, false)).toEqual([])
})

test('the only node of a restored or recovered cluster announces itself', () => {
  expect(announcedBy(4, 5, true)).toMatchObject([{ type: 'node.join', id: 4 }])
})
