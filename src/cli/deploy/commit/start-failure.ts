/** Explains why a trial start failed. Pure. */

import { CliError } from '../../../base/cli-error.ts'
import type { StartFailure } from '../../../base/errors.ts'
import { shellWord } from '../../../base/shell-word.ts'
import type { Misfit } from '../../../bundler/bundle.ts'
import { missingVolumeIn } from '../../../logs/exceptions/refused-write.ts'
import { containerRuntime, pidOneHintFor } from '../../../model/images/service.ts'
import { hostRefusalHintFor } from '../../../model/network/host-access.ts'
import { reachedLimitHintFor } from '../../../model/services/reached-limits.ts'
import { brokenRootHintFor } from '../../../model/services/start-failure.ts'
import { volumeFlagsWith } from '../../../model/volumes/volume-settings.ts'
import { reportOf, runOnceHint } from '../../output/start-text.ts'

/** What hints need to know about the function. */
export interface HintContext {
  /** The command that gives the function a secret. */
  readonly secretAdvice: string
  /** The paths of the function's volume. */
  readonly volumes: readonly string[]
  /** Whether the function's settings show that it is not one of Fn's images. */
  readonly isSurelyService?: boolean
}

export function functionFailure(
  subject: string,
  { message, code }: CliError,
  context: HintContext,
): CliError {
  const reason = /(?:check the logs|exit code \d+): ([\s\S]*)$/.exec(message)?.[1] ?? message
  // Stack traces are shown without the bundle's directory on the server.
  const trace = reason.replaceAll(/(?:file:\/\/)?(?:\/fn\/|\/\S*\/sha256-[0-9a-f]{64}\/)/g, '')
  const dir = missingVolumeIn(message)
  const known = functionHints.find(([by]) =>
    by instanceof RegExp ? by.test(message) : by === code,
  )
  const volumeHint =
    dir && `to write files there and keep them, add ${volumeFlagsWith(context.volumes, dir)}`
  return new CliError(
    'failed',
    `${subject} does not start, and nothing was changed\n${trace.trim()}`,
    {
      code,
      hint:
        hostRefusalHintFor(message) ??
        known?.[1] ??
        volumeHint ??
        `${variablesHint(context)}; to deploy it anyway, pass --no-check`,
    },
  )
}

/** Puts native code for another platform first, if the output points to it. */
export function withMisfits(error: CliError, misfits: readonly Misfit[]): CliError {
  const { message, code } = error
  const isNative = /\.node\b|\bELF\b|dlopen|\bnative\b|\bbindings?\b|\blinux(?:musl)?-/i.test(
    message,
  )
  const named = misfits.filter(one => message.includes(one.name))
  const blamed = named.length > 0 ? named : misfits.filter(one => !one.isOptional)
  const [first] = blamed
  if (!isNative || first === undefined) return error
  const lines = [...blamed.map(one => one.problem), message]
  return new CliError('failed', lines.join('\n'), { code, hint: first.hint })
}

/** Config can be read back, so a password must not end up there. */
function variablesHint({ secretAdvice }: HintContext): string {
  return `if it lacks a secret: ${secretAdvice}; set other variables with --config`
}

/** What Docker's init, podman's init and the container runtimes print for a missing program. */
const missingProgram = /\bexec(?: \S+ failed| pid1)?: .*no such file|executable file .*not found/i
const missingProgramHint =
  'the image lacks that program or its interpreter; check the path in --entrypoint, --start or the Dockerfile'
const bunApiHint = [
  /\b(?:Bun|Worker) is not defined\b|(?:protocol|package|module) 'bun[:']/,
  "Node lacks Bun's APIs: use Node's, or pass --runtime embedded",
] as const
/** By the error's code, or by what the function has printed. */
const functionHints = [
  [missingProgram, missingProgramHint],
  [
    /read-only file system/i,
    "a function's files are read-only: write below /tmp, keep a directory with --volume, or deploy a web service with --start",
  ],
  ['safe-mode', 'to deploy a correction without a trial start, pass --no-check'],
  ['docker-unavailable', 'start the Docker daemon on the server; fnd doctor checks it'],
  ['volume-full', 'make room on that disk first; see fnd status'],
  [/out of memory/, 'raise its limit with --memory'],
  bunApiHint,
  [
    'init-timeout',
    'if it loads slowly, raise --start-timeout, which is 10 s by default; ' +
      'a server must also listen on $PORT or a fixed port',
  ],
] as const

const slowHint =
  'if it loads slowly, raise --start-timeout; if / is slow, choose another path with --health-path'

const causeHints: Readonly<Record<Exclude<StartFailure['cause'], 'exit'>, string>> = {
  'command-not-found':
    "install the project's packages with --build; other programs must be installed on every node",
  'not-listening':
    'it must listen on $PORT; if it starts slowly, raise --start-timeout; ' +
    'if it takes no requests, make it a worker with a Procfile line "worker: <command>"',
  'other-port': 'make it listen on $PORT',
  'out-of-memory': 'raise its limit with --memory',
  'node-memory': 'add memory or a node, or run less on this one; see fnd nodes usage',
  'no-response': `${slowHint}; if it speaks no HTTP, name its port with --tcp`,
  unhealthy: 'check --health-path, and what the service needs to be healthy',
  'disk-full': 'raise its limit with --disk',
  'no-runtime': 'install a Node that fits engines in package.json, or pass --runtime embedded',
  refused: 'see docs/topics/containers.md',
}

const containerHints: typeof causeHints = {
  ...causeHints,
  'command-not-found': 'check that the image has the program, and /bin/sh for a shell command',
  'not-listening': 'it must listen on 0.0.0.0; if it starts slowly, raise --start-timeout',
  'other-port': 'make it listen on 0.0.0.0, and name its port with --port',
  'no-response': `name its HTTP port with --port; ${causeHints['no-response']}`,
}

const healthCommandHint =
  'if it starts slowly, raise --start-timeout; to turn the check off, set health_command: []'

const missingCheckHint =
  'use a program that the image has; to turn the check off, set health_command: []'

const firewallHint =
  "let the node's firewall pass connections from the host to Docker's bridge; the server must listen on 0.0.0.0"

/** Docker's init hands a program that the kernel refuses to the shell, which quotes its header. */
const foreignProgram = /[Ee]xec format error|\bELF\b.*: not found/

const tcpHint =
  'name the port that it listens on with --tcp; if it starts slowly, raise --start-timeout'

const outputHints = [
  bunApiHint,
  [
    /This version of Bun requires NODE_MODULE_VERSION|undefined symbol: _ZN(?:K?2v8|4node)/,
    "a native addon needs the server's Node, in the version for which it was built",
  ],
  [
    /\bERR_(?:UNKNOWN_FILE_EXTENSION|UNSUPPORTED_TYPESCRIPT_SYNTAX)\b/,
    "the server's Node cannot run this file: compile it first, or pass --runtime embedded",
  ],
  [
    /\bEADDRINUSE\b/,
    "make it listen on $PORT, and only once; Node's cluster module does not work with a fixed port",
  ],
  [/\bheap (?:out of memory|limit)/i, causeHints['out-of-memory']],
  [
    /NODE_MODULE_VERSION|invalid ELF header|\bundefined symbol|\bbindings file/,
    "a native addon does not fit: install the packages for the server's platform and version of Node",
  ],
  [
    /Cannot find (?:module|package)|Module not found|\bproduction build\b/i,
    'install and build the project first, or pass --build',
  ],
  [
    /\bModuleNotFoundError\b/,
    'install the packages into a virtual environment in the project, such as .venv',
  ],
  [
    /ECONNREFUSED|Connection refused/,
    'it cannot reach a server; check that this runs, and its address in the config or secrets',
  ],
] as const

export interface FailedStart extends HintContext {
  readonly failure: StartFailure
  /** Whether the service's commands start Node. */
  readonly needsNode?: boolean | undefined
  /** The paths that were left out of the bundle. */
  readonly omitted: readonly string[]
  /** Whether the deploy is stored, because the failed start was that of a service with state. */
  readonly isStored?: boolean
  /** The server's error code. */
  readonly code?: string | undefined
}

const runtimeTexts: Readonly<Record<string, string>> = {
  node: "it ran on the server's Node",
  embedded: "it ran on the embedded runtime; to use the server's Node, pass --runtime node",
}

const unchanged = ', and nothing was changed'
export const storedText =
  'the deploy is stored, and the next start finds what this one has written; see also fnd logs'

export function serviceFailure(subject: string, failed: FailedStart): CliError {
  const { failure, needsNode, isStored, code } = failed
  const lines = [`${subject} does not start${isStored ? '' : unchanged}: ${reportOf(failure)}`]
  const runtime = failure.cause === 'no-runtime' ? undefined : runtimeTexts[failure.runtime ?? '']
  if (needsNode && runtime !== undefined) lines.push(runtime)
  if (isStored) lines.push(storedText)
  return new CliError('failed', lines.join('\n'), { code, hint: hintFor(failure, failed) })
}

function hintFor(
  { cause, reason, output, exit_code, runtime, private_port, exposed = [] }: StartFailure,
  failed: FailedStart,
): string {
  const { omitted, secretAdvice, volumes } = failed
  const limitHint = cause === 'exit' ? reachedLimitHintFor(output) : undefined
  const sureHint = limitHint ?? hostRefusalHintFor(output) ?? brokenRootHintFor(reason)
  if (sureHint !== undefined) return sureHint
  if (private_port !== undefined) return tcpHint
  if (cause === 'no-response' && exposed.length === 1)
    return `if it is a database or speaks no HTTP, pass --tcp ${exposed[0]}; ${slowHint}`
  if (cause === 'unhealthy' && reason.includes('cannot be executed')) return missingCheckHint
  if (runtime === containerRuntime && missingProgram.test(output)) return missingProgramHint
  if (runtime === containerRuntime) {
    if (reason.startsWith('fnd cannot reach the container')) return firewallHint
    if (foreignProgram.test(output))
      return "build the image for the server's processor; a script needs a #! line"
    if (exit_code === 0) return runOnceHint
    if (/health command|HEALTHCHECK/.test(reason)) return healthCommandHint
    const modeHint = failed.isSurelyService ? '' : "; for one of Fn's images, pass --mode function"
    const exitHint = variablesHint(failed) + modeHint
    return pidOneHintFor(output) ?? (cause === 'exit' ? exitHint : containerHints[cause])
  }
  const hint = cause === 'exit' ? variablesHint(failed) : causeHints[cause]
  if (/^(?:out-of-memory|disk-full|no-runtime|other-port)$/.test(cause)) return hint
  const words = output.split(/[\s'"`:,()]+/)
  const wanted = omitted.find(path => words.some(word => `/${word}`.endsWith(`/${path}`)))
  if (wanted !== undefined) {
    const include = `add it with --include ${shellWord(wanted)}`
    if (!/(?:^|\/)\.env/.test(wanted)) return `${wanted} was left out: ${include}`
    const store = secretAdvice.replace(' NAME', () => ` --env-file ${shellWord(wanted)}`)
    return `${wanted} was left out; store its variables with: ${store}; if it has no secrets, ${include}`
  }
  const known =
    writeHint(output, volumes) ?? outputHints.find(([pattern]) => pattern.test(output))?.[1]
  if (known !== undefined || exit_code !== 0) return known ?? hint
  return 'the command must stay in the foreground and serve; for a handler, pass --mode function'
}

function writeHint(output: string, volumes: readonly string[]): string | undefined {
  const dir = missingVolumeIn(output)
  if (dir === undefined) return undefined
  return `it can write only to its project, $HOME and $TMPDIR; add a directory with ${volumeFlagsWith(volumes, dir)}`
}
