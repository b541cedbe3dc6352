import { expect, test } from 'bun:test'
import { ownHosts } from '../../src/api/own-hosts.ts'
import type { Node } from '../../src/model/objects.ts'

test("the addresses of all nodes are fnd's own", () => {
  const node = {
    id: 2,
    name: 'n2',
    peerAddress: 'Peer.example:8081',
    apiUrl: 'http://api.example.',
  }
  const names = ownHosts({ publicUrl: '', host: 'listen.example' }, [node as Node])
  expect(Object.fromEntries(names)).toMatchObject({
    'peer.example': 'the advertised address of node 2 (n2)',
    'api.example': 'the API address of node 2 (n2)',
    'listen.example': 'the address of --listen',
  })
})
