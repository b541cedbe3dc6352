/** Sends standard input and the window size to a one-off command, and so keeps it running. */
import { constants } from 'node:os'
import { CliError } from '../../../base/cli-error.ts'
import { systemClock } from '../../../base/time/clock.ts'
import { withTimeout } from '../../../base/time/wait.ts'
import type { ExecInput } from '../../../wire/exec.ts'
import type { FndClient } from '../../client.ts'

type CommandIds = Readonly<Record<'fn_id' | 'exec_id', string>>

/** In base64 this stays below the 1 MiB that proxies accept by default. */
const requestBytesMax = 512 * 1024
const keepAliveMs = 5000
const requestMsMax = 30_000
const retryMs = 500
/** Any other failure may pass, or means that the command has ended, which its output reports. */
const refusalStatuses = [400, 401, 403, 413]
const endingSignals = ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM'] as const

export function windowSize(): { rows: number; columns: number } {
  return { rows: process.stdout.rows || 24, columns: process.stdout.columns || 80 }
}

export class Input implements Disposable {
  readonly #client: FndClient
  readonly #hasTerminal: boolean
  /** Aborted with the server's refusal, or at disposal. */
  readonly #over = new AbortController()
  readonly refused = this.#over.signal
  #command: CommandIds | undefined
  #unsent = Buffer.alloc(0)
  #offset = 0
  #hasEnded = false
  #changed = Promise.withResolvers<void>()

  constructor(client: FndClient, hasTerminal: boolean) {
    this.#client = client
    this.#hasTerminal = hasTerminal
  }

  sendTo(command: CommandIds): void {
    this.#command = command
    if (this.#hasTerminal) this.#takeTerminal()
    const end = () => {
      this.#hasEnded = true
      this.#changed.resolve()
    }
    process.stdin.on('end', end).on('data', (chunk: Buffer) => {
      this.#unsent = Buffer.concat([this.#unsent, chunk])
      if (this.#unsent.length >= requestBytesMax) process.stdin.pause()
      this.#changed.resolve()
    })
    process.stdin.on('error', cause => {
      this.#over.abort(new CliError('failed', `cannot read standard input: ${cause.message}`))
    })
    void this.#run()
  }

  /** Why the server refuses input, if it does. A revoked token only breaks the output. */
  async refusal(): Promise<CliError | undefined> {
    await this.#send({ offset: this.#offset })
    return this.#over.signal.reason
  }

  [Symbol.dispose](): void {
    this.#over.abort()
    this.#restoreTerminal()
  }

  /** In raw mode, keys such as Ctrl-C reach the remote terminal as they are. */
  #takeTerminal(): void {
    // The handlers come first, or a signal could end the process while `stty` changes the terminal.
    for (const signal of endingSignals) {
      process.once(signal, () => {
        this.#restoreTerminal()
        process.exit(128 + constants.signals[signal])
      })
    }
    process.stdin.setRawMode(true)
    // Bun's raw mode still turns a line feed into a new line, which garbles full-screen programs.
    if (Bun.which('stty') !== null) Bun.spawnSync(['stty', '-opost'], { stdin: 'inherit' })
    process.stdout.on('resize', () => this.#changed.resolve())
  }

  #restoreTerminal(): void {
    if (this.#hasTerminal) process.stdin.setRawMode(false)
  }

  async #run(): Promise<void> {
    while (!this.#over.signal.aborted) {
      this.#changed = Promise.withResolvers()
      const data = this.#unsent.subarray(0, requestBytesMax)
      const offset = await this.#send({
        offset: this.#offset,
        data: data.toBase64(),
        end: this.#hasEnded && data.length === this.#unsent.length,
        ...(this.#hasTerminal && { terminal: windowSize() }),
      })
      if (offset === undefined) {
        await Bun.sleep(retryMs)
        continue
      }
      this.#unsent = this.#unsent.subarray(offset - this.#offset)
      this.#offset = offset
      if (this.#unsent.length < requestBytesMax) process.stdin.resume()
      if (this.#unsent.length === 0)
        await withTimeout(systemClock, this.#changed.promise, keepAliveMs)
    }
  }

  /** Returns how much input the server has accepted, or undefined if the request failed. */
  async #send(input: ExecInput): Promise<number | undefined> {
    if (this.#command === undefined) return undefined
    try {
      const response = await this.#client.open('POST /fnd/v1/fns/:fn_id/exec/:exec_id/input', {
        ...this.#command,
        body: input,
        signal: AbortSignal.timeout(requestMsMax),
      })
      if (response.ok) return (await response.json()).offset
      const failure = await this.#client.failure(response)
      if (refusalStatuses.includes(response.status)) this.#over.abort(failure)
    } catch {
      // The request is repeated, for as long as the output shows that the server is there.
    }
    return undefined
  }
}
