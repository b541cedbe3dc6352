/**
 * The node of `fnd run` and `fnd dev`: on loopback and in no cluster, but with the same contract,
 * limits and isolation as a real server.
 */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { InvalidArgumentError } from 'commander'
import { CliError } from '../../base/cli-error.ts'
import { largeTmpDir } from '../../base/files/scratch.ts'
import { type Config, readConfig } from '../../config/config.ts'
import type { QueryOf } from '../../wire/client.ts'
import type { WireLogLine } from '../../wire/logs.ts'
import { openNode, stopOnSignals } from '../server/serve.ts'
import type { Host, Session } from '../session.ts'

export interface PrivateNodeOptions {
  readonly port: number
  /** A directory to keep. Without it, the data is temporary. */
  readonly data?: string | undefined
  /** Lets this user's other commands find the node's token by its URL. */
  readonly isAnnounced?: boolean
  /** How long running calls may delay the stop. */
  readonly drainMs?: number
}

export interface PrivateNode {
  /** Talks to this node, whatever the flags, variables and contexts select. */
  readonly session: Session
  readonly dataDir: string
  readonly closed: Promise<void>
}

export function portNumber(text: string): number {
  const port = Number(text)
  if (/^\d+$/.test(text) && port <= 65_535) return port
  throw new InvalidArgumentError('Expected a port from 0 to 65535.')
}

export async function withPrivateNode(
  session: Session,
  options: PrivateNodeOptions,
  use: (node: PrivateNode) => Promise<void>,
): Promise<void> {
  await using cleanup = new AsyncDisposableStack()
  const dataDir = options.data === undefined ? temporaryDir(cleanup) : keptDir(options.data)
  const config = privateConfig(session.host, dataDir, options)
  const opening = openNode(config, { portHint: 'choose another with --port' })
  const stop = async () => (await opening).node.stop()
  stopOnSignals({ stop }, () => undefined)
  process.on('SIGHUP', () => void stop().catch(() => undefined))
  const node = cleanup.use((await opening).node)
  // Other users of this machine can reach loopback, so this node requires a token too.
  const token = readFileSync(join(dataDir, 'admin.token'), 'utf8')
  await use({ session: session.at(node.url, token.trim()), dataDir, closed: node.closed })
}

function temporaryDir(cleanup: AsyncDisposableStack): string {
  const dir = mkdtempSync(join(largeTmpDir(), 'fnd-run-'))
  cleanup.defer(() => rm(dir, { recursive: true, force: true }))
  // A second signal exits at once.
  process.on('exit', () => {
    try {
      rmSync(dir, { recursive: true, force: true })
    } catch (cause) {
      console.error(`warning: cannot remove ${dir}: ${(cause as Error).message}`)
    }
  })
  return dir
}

const ignoreRule = '# Data of fnd dev\n*\n'

/** Never a real server's directory, whose apps a deploy here would prune. */
function keptDir(given: string): string {
  const dir = resolve(given)
  const ignoreFile = join(dir, '.gitignore')
  mkdirSync(dir, { recursive: true, mode: 0o700 })
  if (readdirSync(dir).length === 0) writeFileSync(ignoreFile, ignoreRule)
  if (!existsSync(ignoreFile) || readFileSync(ignoreFile, 'utf8') !== ignoreRule) {
    throw new CliError('usage', `${given} is not empty, and was not made by fnd dev`, {
      hint: 'name a new directory, such as --data .fnd',
    })
  }
  return dir
}

/** Variables that would give the node a real server's addresses, or join it to a cluster. */
const publicSettings =
  'JOIN|VIRTUAL_IP|ADVERTISE|PUBLIC_|DOMAIN|ACME|TLS_|PROXY_PROTOCOL|NO_AUTH|CONSOLE_|\\w+_LISTEN'
const publicSetting = new RegExp(`^FND?_(?:${publicSettings})`)

/** Takes the limits from the environment, but not the data directory or the addresses. */
function privateConfig(host: Host, dataDir: string, options: PrivateNodeOptions): Config {
  const addresses = { listen: `127.0.0.1:${options.port}`, peerListen: '127.0.0.1:0' }
  const env = Object.entries(host.env).filter(([name]) => !publicSetting.test(name))
  const read = readConfig(
    { ...addresses, data: dataDir, logLevel: 'warn' },
    Object.fromEntries(env),
  )
  if (!read.ok) throw new CliError('usage', read.errors.join('\n'))
  const { stateDir, exec, limits } = read.config
  return {
    ...read.config,
    isDevelopment: true,
    stateDir: options.isAnnounced ? stateDir : dataDir,
    exec: { ...exec, spareRuntimes: 0 },
    limits: { ...limits, drainMs: options.drainMs ?? limits.drainMs },
  }
}

/** Yields a function's output. With `follow` in the query, it ends when the node stops. */
export async function* outputOf(
  { client }: Session,
  fnId: string,
  query: QueryOf<'GET /fnd/v1/fns/:fn_id/logs'>,
): AsyncGenerator<WireLogLine> {
  const response = await client.open('GET /fnd/v1/fns/:fn_id/logs', { fn_id: fnId, query })
  if (!response.ok) throw await client.failure(response)
  yield* response.lines()
}
