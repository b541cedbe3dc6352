/** The two ways to start a one-off command: in a new sandbox or container, or in a running one. */
import { FndError } from '../../base/errors.ts'
import { shellQuote } from '../../base/text.ts'
import type { ServiceContainer } from '../../exec/docker/enter/service-container.ts'
import type { Reservation } from '../../exec/memory/node-memory.ts'
import type { OutputReceiver } from '../../exec/process/child.ts'
import { Stdio } from '../../exec/process/stdio.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { EnterRequest, ExecRequest } from '../../wire/exec.ts'
import type { ContainersDeps } from '../enter/containers.ts'
import { runInside } from '../enter/run.ts'
import { withPipefail } from '../pipefail.ts'
import type { StartedCommand } from '../types.ts'

export interface LaunchContext {
  readonly signal: AbortSignal
  readonly onOutput: OutputReceiver
  /** Gets a line for the caller. */
  readonly onWait: (line: string) => void
  /** Disposed of when the command has ended. */
  readonly resources: DisposableStack
  /** Called when the first process has exited, and output must no longer wait for the caller. */
  readonly onExiting: () => void
}

/** Rejects with `FndError` or a system error. */
export type Launch = (context: LaunchContext) => Promise<StartedCommand>

const memoryWaitMs = 600_000
const shellWords = ['/bin/sh', '-c', 'command -v bash >/dev/null && exec bash; exec /bin/sh']

/** For `fnd exec`. It waits for memory unless it has a `reservation`. */
export function launchNew(
  { exec }: Pick<ContainersDeps, 'exec'>,
  route: FnRoute,
  { command, terminal }: ExecRequest,
  reservation: Reservation | undefined,
): Launch {
  return async ({ signal, onOutput, onWait, resources, onExiting }) => {
    resources.use(reservation)
    const stdio = resources.use(new Stdio(terminal))
    const process = await exec.starter.startCommand(
      {
        spec: exec.specs.of(route),
        purpose: 'exec',
        process: 'exec',
        id: exec.newId(),
        signal,
        reservation,
        memoryWait: { timeoutMs: memoryWaitMs, onWait },
      },
      {
        env: envOf(terminal),
        oneOff: { line: lineOf(command), words: command, terminal, stdio },
        onOutput,
      },
    )
    stdio.closeChildFd()
    const { sandboxed } = process
    return {
      input: sandboxed.input ?? stdio,
      ended: sandboxed.child.exited.then(async () => {
        // The little that is left in the pipes would be discarded if it waited for a slow reader.
        onExiting()
        const { stopReason } = sandboxed
        return { exit: await process.exited, stopReason }
      }),
      stop(graceMs) {
        // An interactive shell ignores SIGTERM.
        if (terminal !== undefined) sandboxed.child.kill('SIGHUP')
        return process.stop(graceMs)
      },
    }
  }
}

/** For `fnd enter`. */
export function launchInside(
  deps: ContainersDeps,
  target: ServiceContainer,
  { command = [], terminal, user, workdir }: EnterRequest,
): Launch {
  const isLine = isShellLine(command)
  const given = isLine ? ['/bin/sh', '-c', lineOf(command, withPipefail)] : command
  return async ({ signal, onOutput, onWait }) => {
    if (!target.isReady) onWait('fnd: the service in this container is not ready\n')
    try {
      return await runInside(deps, target, {
        words: command.length === 0 ? shellWords : given,
        env: envOf(terminal),
        user,
        workdir,
        terminal,
        hasInput: true,
        awaitsBackground: false,
        signal,
        onOutput,
        onPaused: () => onWait('fnd: waiting for the container, which is paused for a snapshot\n'),
      })
    } catch (cause) {
      const isMissing = cause instanceof FndError && cause.code === 'enter-no-program'
      if (!isMissing || !(isLine || command.length === 0)) throw cause
      const name = `${target.spec.appName}/${target.spec.fnName}`
      const detail = `the image has no /bin/sh; name a program and its arguments, as in: fnd enter ${name} -- <program> --help`
      throw new FndError('enter-failed', { detail })
    }
  }
}

function envOf(terminal: ExecRequest['terminal']): Record<string, string> {
  return terminal === undefined ? {} : { TERM: terminal.type ?? 'xterm' }
}

/** A single argument with a space is a shell command line, as with ssh. */
function isShellLine(command: readonly string[]): boolean {
  return command.length === 1 && /\s/.test(command.join(''))
}

function lineOf(command: readonly string[], adapt = (line: string): string => line): string {
  if (!isShellLine(command)) return ['exec', ...command.map(shellQuote)].join(' ')
  const line = command.join('')
  // Ctrl-C in a console would end the shell around it. A list of commands should end.
  return /[;&|\n]/.test(line) ? adapt(line) : `trap : INT; ${line}`
}
