import type { WireRoute } from '../../wire/functions.ts'
import { fnArgumentHelp } from '../flags/options.ts'
import { requireFn } from '../objects.ts'
import { formatTable } from '../output/table.ts'
import type { CliCommand } from '../session.ts'

export function addRoute(program: CliCommand): void {
  program
    .command('route')
    .description('show on which node the next call would run, and why')
    .argument('<app/fn>', fnArgumentHelp)
    .example('fnd route shop/pay', 'for a call that arrives at this node')
    .example('fnd route shop/pay --url https://n2.example.com', 'or at another node')
    .run(async (session, path: string) => {
      const { client } = session
      const { fn } = await requireFn(client, path)
      const route = await client.request('GET /fnd/v1/fns/:fn_id/route', { fn_id: fn.id })
      await session.print(route, () => textOf(path, route))
    })
}

function textOf(path: string, { node, reason, seen_by: by, items }: WireRoute): string {
  const where = node === null ? 'nowhere' : `on ${node.name}`
  const rows = items.map(one => [
    one.name,
    one.standing,
    String(one.free),
    String(one.running),
    `${one.wait_ms} ms`,
    `${Math.round(one.cores_busy * 100)} %`,
  ])
  const table = formatTable(['NODE', 'STANDING', 'FREE', 'RUNNING', 'WAIT', 'CORES'], rows)
  return `A call to ${path} that arrives at ${by.name} runs ${where}: ${reason}.\n\n${table}`
}
