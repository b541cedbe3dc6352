/** Services that behave differently on Bun and on Node, and how their deploys must end. */
import type { Fnd } from '../e2e/fnd.ts'
import { Workspace } from './workspace.ts'

/** From the worst to the best. `errs` responds with 500. */
export const behaviours = ['exits', 'errs', 'works'] as const

type Behaviour = (typeof behaviours)[number]

export interface Sample {
  readonly onBun: Behaviour
  readonly onNode: Behaviour
  readonly hasVolume?: boolean
  /** It replaces a version that works. */
  readonly isUpdate?: boolean
  readonly runtime?: 'embedded' | undefined
}

interface End {
  readonly code: number | null
  /** The status and the body of a call, which names the version and its runtime. */
  readonly call: string
}

export function expectedEnd({ onBun, onNode, hasVolume, isUpdate, runtime }: Sample): End {
  // A service with a volume that is in use is not restarted only because it responds with 500.
  const isTried = runtime === undefined && !(hasVolume && isUpdate && onBun === 'errs')
  const usesNode = isTried && behaviours.indexOf(onNode) > behaviours.indexOf(onBun)
  const behaviour = usesNode ? onNode : onBun
  if (behaviour === 'exits') return { code: 1, call: isUpdate ? '200 old bun' : 'down' }
  return { code: 0, call: `${behaviour === 'errs' ? 500 : 200} new ${usesNode ? 'node' : 'bun'}` }
}

function sourceOf(version: string, onBun: Behaviour, onNode: Behaviour): string {
  return `const runtime = process.versions.bun ? 'bun' : 'node'
    const behaviour = runtime === 'bun' ? '${onBun}' : '${onNode}'
    const status = behaviour === 'errs' ? 500 : 200
    if (behaviour === 'exits') process.exit(3)
    require('http')
      .createServer((_, response) => response.writeHead(status).end('${version} ' + runtime))
      .listen(process.env.PORT)`
}

let apps = 0

export async function deployAs(
  fnd: Fnd,
  way: 'directory' | 'project',
  sample: Sample,
): Promise<End> {
  const { onBun, onNode, hasVolume, isUpdate, runtime } = sample
  const app = `${way}${++apps}`
  const web = { code: 'site', memory: 128, runtime, ...(hasVolume && { volumes: ['data'] }) }
  using user = new Workspace(fnd, {
    'app.yaml': JSON.stringify({ name: app, functions: { web } }),
    'site/Procfile': 'web: node server.js\n',
    'site/server.js': sourceOf('old', 'works', 'works'),
  })
  const flags = `${hasVolume ? ' --volume data' : ''}${runtime ? ` --runtime ${runtime}` : ''}`
  const deploy =
    way === 'project' ? 'deploy' : `deploy site --app ${app} --name web --memory 128${flags}`
  if (isUpdate) await user.ok(deploy)
  user.write({ 'site/server.js': sourceOf('new', onBun, onNode) })
  const { code } = await user.run(deploy)
  const response = await fetch(`${fnd.url}/t/${app}/web/`)
  const text = await response.text()
  // Otherwise its instance would use memory for the rest of the test.
  await user.run(`apps rm ${app} --recursive`)
  return {
    code,
    call: [200, 500].includes(response.status) ? `${response.status} ${text}` : 'down',
  }
}

export async function deployBothWays(fnd: Fnd, sample: Sample) {
  const [directory, project] = await Promise.all([
    deployAs(fnd, 'directory', sample),
    deployAs(fnd, 'project', sample),
  ])
  return { directory, project }
}
