import type { WireUsage } from '../../wire/operations/status.ts'
import { formatTable } from '../output/table.ts'
import type { CliCommand } from '../session.ts'

export function addUsage(nodes: CliCommand): void {
  nodes
    .command('usage')
    .description('show the load of each node, and what runs on it')
    .option('--search <words>', 'only rows whose app/name contains these words')
    .example('fnd nodes usage --search shop/', 'where the instances of an app are')
    .run(async (session, { search = '' }: { search?: string }) => {
      const query = { search, limit: 1000 }
      const usage = await session.client.request('GET /fnd/v1/usage', { query })
      await session.print(usage, () => `${loadText(usage)}\n\n${warmText(usage)}`)
      if (usage.count > usage.items.length) session.terminal.note('there are more; use --search')
    })
}

function loadText({ nodes }: WireUsage): string {
  const gibibytes = (bytes: number) => (bytes / 2 ** 30).toFixed(1)
  return formatTable(
    ['NODE', 'CPU', 'MEMORY', 'DISK FREE', 'RUNNING', 'WAITING'],
    nodes.map(node => [
      String(node.id),
      node.cores_busy === null ? '-' : `${Math.round(node.cores_busy * 100)}% of ${node.cores}`,
      `${node.memory_mb_used} of ${node.memory_mb} MiB`,
      `${gibibytes(node.disk_bytes_free)} of ${gibibytes(node.disk_bytes)} GiB`,
      String(node.calls_running),
      String(node.calls_waiting),
    ]),
  )
}

function warmText({ nodes, items }: WireUsage): string {
  if (items.length === 0) return 'no instances are running'
  return formatTable(
    ['INSTANCES OF', ...nodes.map(({ id }) => `NODE ${id}`)],
    items.map(fn => [
      fn.function,
      ...nodes.map(({ id }) => String(fn.on.find(({ node }) => node === id)?.instances ?? '-')),
    ]),
  )
}
