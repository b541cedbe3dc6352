import { CliError } from '../../base/cli-error.ts'
import { nearNames } from '../../base/near.ts'
import type { WireNode, WireNodes } from '../../wire/operations/cluster.ts'
import { prepareDrainCheck, waitForVolumesToLeave } from '../apps/volumes/drain.ts'
import type { FndClient } from '../client.ts'
import { yesOption } from '../consent/confirm.ts'
import { formatTable, printTable } from '../output/table.ts'
import { printable } from '../output/terminal-text.ts'
import type { CliCommand, Session } from '../session.ts'
import { waitForWorkersToStop } from './drain-workers.ts'
import { addUsage } from './usage.ts'

export function addNodes(program: CliCommand): void {
  const nodes = program
    .command('nodes')
    .alias('node')
    .description('list and manage the nodes of the cluster')
    .example('fnd nodes', 'list the nodes and their health')
    .example('fnd nodes drain n2', 'before maintenance; undrain afterwards')
    .example('fnd nodes rm n3', 'remove a node permanently')
    .example('fnd nodes approve ab12-cd34', 'admit a node that has no join token')
  addList(nodes)
  addUsage(nodes)
  addRemove(nodes)
  addDrain(nodes)
  const actions = [
    ['undrain', 'let a drained node accept calls again', 'accepts calls again'],
    ['promote', 'make a learner a voter, replacing another voter', 'is a voter'],
    ['demote', 'make a voter a learner; another node becomes a voter', 'is a learner'],
  ] as const
  for (const action of actions) addNodeAction(nodes, action)
  addTransfer(nodes)
  addPending(nodes)
  addApprove(nodes)
}

export async function listNodes(client: FndClient): Promise<WireNodes> {
  return await client.request('GET /fnd/v1/nodes')
}

function addList(nodes: CliCommand): void {
  nodes
    .command('list', { isDefault: true })
    .alias('ls')
    .description('list the nodes')
    .example('fnd nodes', 'as a table')
    .example('fnd nodes list --json', 'for scripts')
    .run(async session => {
      const found = await listNodes(session.client)
      await session.print(found, () => nodesText(found))
    })
}

function nodesText({ items, seen_by: seenBy, leader_id: leaderId }: WireNodes): string {
  const table = formatTable(
    [
      'ID',
      'NAME',
      'ROLE',
      'STATE',
      'HEALTH',
      'LAG',
      'RTT',
      'VERSION',
      'COMMIT',
      'ADDRESS',
      'FILES',
    ],
    items.map(node => [
      String(node.id),
      node.name,
      node.role,
      node.state,
      node.health,
      node.lag === null ? '-' : String(node.lag),
      node.rtt_ms === null ? '-' : `${node.rtt_ms.toFixed(1)} ms`,
      node.version,
      node.commit ?? '-',
      node.address,
      filesText(node),
    ]),
  )
  // Only the leader has complete data, so explain the gaps in another node's table.
  if (leaderId === seenBy) return table
  return `${table}\n\nas node ${seenBy} sees it; ${
    leaderId === null ? 'it knows no leader' : `the leader, node ${leaderId}, did not respond`
  }`
}

function filesText({ files_missing: missing }: WireNode): string {
  if (missing === null) return '-'
  return missing === 0 ? 'all' : `${missing} missing`
}

/** Finds a node by name or id. An ambiguous name needs the id. */
export async function requireNode(client: FndClient, word: string): Promise<WireNode> {
  const { items } = await listNodes(client)
  const byId = items.find(node => String(node.id) === word)
  if (byId !== undefined) return byId
  const named = items.filter(node => node.name === word)
  if (named.length > 1) {
    throw new CliError('usage', `${named.length} nodes are named ${word}`, {
      hint: `use the id: ${named.map(node => node.id).join(' or ')}`,
    })
  }
  const [found] = named
  if (found !== undefined) return found
  const near = nearNames(
    word,
    items.map(node => node.name),
  )
  throw new CliError('not-found', `there is no node ${word}`, {
    hint: near.length > 0 ? `did you mean ${near.join(' or ')}?` : 'see: fnd nodes',
  })
}

function addDrain(nodes: CliCommand): void {
  nodes
    .command('drain')
    .description('send a node no new calls; it gives up leadership and, if possible, its vote')
    .argument('<node>', 'node name or id')
    .option('--force', 'do not wait for running commands, or for members of replica groups')
    .option(...yesOption)
    .example('fnd nodes drain n2', 'drain the node named n2')
    .run(async (session, word: string, { force }: { force?: boolean }) => {
      const { id } = await requireNode(session.client, word)
      const input = { node_id: id, query: force ? { force: 'true' } : {} }
      const checkApps = await prepareDrainCheck(session, id)
      const node = await session.client.request('POST /fnd/v1/nodes/:node_id/drain', input)
      await waitForVolumesToLeave(session, id)
      await waitForWorkersToStop(session, id)
      await session.print(node, () => `node ${node.name} (${id}) drained`)
      await checkApps()
    })
}

function addNodeAction(
  nodes: CliCommand,
  [name, description, done]: readonly ['undrain' | 'promote' | 'demote', string, string],
): void {
  nodes
    .command(name)
    .description(description)
    .argument('<node>', 'node name or id')
    .example(`fnd nodes ${name} n2`, `${name} the node named n2`)
    .run(async (session, word: string) => {
      const { id } = await requireNode(session.client, word)
      const node = await session.client.request(`POST /fnd/v1/nodes/:node_id/${name}`, {
        node_id: id,
      })
      await session.print(node, () => `node ${node.name} (${id}) ${done}`)
    })
}

interface RemoveOptions {
  readonly force?: boolean
  readonly wait?: boolean
}

function addRemove(nodes: CliCommand): void {
  nodes
    .command('rm')
    .alias('remove')
    .description('remove a node from the cluster permanently')
    .argument('<node>', 'node name or id')
    .option('--force', 'remove an unreachable node, and list the data that is lost with it')
    .option('--no-wait', 'return without waiting for the removal to finish')
    .option(...yesOption)
    .example('fnd nodes rm n3', 'the node finishes its calls first')
    .example(
      'fnd nodes rm --force n3',
      'for a dead node; to rejoin, it needs an empty data directory',
    )
    .run(async (session, word: string, options: RemoveOptions) => {
      const { client } = session
      const { id, name } = await requireNode(client, word)
      const { cluster } = await client.request('GET /fnd/v1/status')
      const query = options.force === true ? { force: 'true' } : {}
      const node = await client.request('DELETE /fnd/v1/nodes/:node_id', { node_id: id, query })
      const { lost = [] } = node
      const loss = lost
        .map(what => `\nlost, since no other node has it: ${printable(what)}`)
        .join('')
      if (options.wait === false) {
        return session.print(node, () => `node ${name} (${id}) is leaving the cluster${loss}`)
      }
      await waitForRemoval(session, { id, name }, cluster.node_id === id)
      await session.print({ removed: id, lost }, () => `removed node ${name} (${id})${loss}`)
    })
}

const removalTimeoutMs = 60_000

/** `isSelf` means that the command talks to the removed node, which exits when it has left. */
async function waitForRemoval(
  { client, terminal }: Session,
  { id, name }: Pick<WireNode, 'id' | 'name'>,
  isSelf: boolean,
): Promise<void> {
  let deadlineMs = performance.now() + removalTimeoutMs
  let copiesBefore = 0
  for (;;) {
    const items = await listNodes(client).then(
      list => list.items,
      error => (isSelf && error.reason === 'unreachable' ? [] : Promise.reject(error)),
    )
    const node = items.find(one => one.id === id)
    if (node === undefined) return
    const copies = items.reduce((sum, one) => sum + (one.files_missing ?? 0), 0)
    // Copying may take any time, as long as it makes progress.
    if (copies < copiesBefore) deadlineMs = performance.now() + removalTimeoutMs
    copiesBefore = copies
    if (performance.now() > deadlineMs) {
      throw new CliError('failed', `node ${name} is still ${node.role} and ${node.state}`, {
        hint: 'the removal continues; to see what it waits for, run: fnd status',
      })
    }
    const copying = copies === 0 ? '' : `; ${copies} files to copy`
    terminal.progress(`node ${name}: ${node.role}, ${node.state}${copying}`)
    await Bun.sleep(250)
  }
}

function addTransfer(nodes: CliCommand): void {
  nodes
    .command('transfer')
    .description('transfer leadership to another node')
    .argument('[node]', 'node name or id (default: the most up-to-date voter)')
    .example('fnd nodes transfer', 'let the leader choose')
    .example('fnd nodes transfer n2', 'make n2 the leader')
    .run(async (session, word: string | undefined) => {
      const { client } = session
      const body = word === undefined ? {} : { to: (await requireNode(client, word)).id }
      const response = await client.request('POST /fnd/v1/nodes/transfer', { body })
      await session.print(response, () => `node ${response.leader_id} is the leader`)
    })
}

function addPending(nodes: CliCommand): void {
  nodes
    .command('pending')
    .description('list the nodes that are waiting for approval to join')
    .example('fnd nodes pending', 'compare the fingerprint with what the node prints')
    .run(async session => {
      const { items } = await session.client.request('GET /fnd/v1/nodes/pending')
      const rows = items.map(one => [
        one.fingerprint,
        one.name,
        one.address,
        one.remote_address,
        one.version,
        one.asked_at,
      ])
      const empty =
        'no node is waiting to join; a node with a token from `fnd join-tokens create` needs no approval'
      const heading = ['FINGERPRINT', 'NAME', 'ADDRESS', 'FROM', 'VERSION', 'SINCE']
      await printTable(session, items, heading, rows, empty)
    })
}

function addApprove(nodes: CliCommand): void {
  nodes
    .command('approve')
    .description('admit a node that is waiting to join')
    .argument('<fingerprint>', 'the fingerprint that the joining node prints')
    .example('fnd nodes approve ab12-cd34', 'admit the node with this fingerprint')
    .run(async (session, fingerprint: string) => {
      const response = await session.client.request('POST /fnd/v1/nodes/approve', {
        body: { fingerprint },
      })
      await session.print(response, () => `node ${response.node_id} is joining`)
    })
}
